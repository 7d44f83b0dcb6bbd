//! Downloads, checkouts and uploads on the disk. An entry never changes: a newer version of the source replaces it.
//!
//! ```text
//! DIR/<id>/about.json   what it is and when it was used
//!          data/        what steps read
//! ```

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::fs::{FileType, OFlags, fsync};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use shoal_node_os::descriptor::{kind, reopen};
use shoal_node_os::{file, tree};

use crate::clock::now_unix;
use crate::error::{Error, Result};
use crate::files::{Folder, walk};

const ABOUT: &str = "about.json";
const ABOUT_BYTES_MAX: u64 = 256 << 10;
/// These bounds also hold where the build cache has no limit. Entries in use and the newest one are exempt.
const ENTRIES_MAX: usize = 512;
const BYTES_MAX: u64 = 10 << 30;
/// The kernel has written most files back by then, so the sync is cheap.
const SYNC_AFTER: Duration = Duration::from_secs(35);
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub(crate) struct Sources {
    directory: PathBuf,
    boot: String,
    /// By key.
    table: Mutex<HashMap<String, Arc<KeptSource>>>,
}

/// What is recorded of a source. It has no credentials.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct About {
    /// See [`key`].
    pub key: String,
    /// The record type in `docker buildx du`.
    pub kind: String,
    pub description: String,
    /// `sha256:…` of a file, or the id of a commit.
    pub digest: String,
    /// What the server called this version: an ETag, or a git ref and its object. Empty if unknown.
    pub version: String,
    /// Of a file: Last-Modified in Unix seconds, and Content-Length.
    pub modified: Option<u64>,
    pub length: Option<u64>,
    pub bytes: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Usage {
    /// Unix seconds.
    pub created: i64,
    pub last_used: i64,
    pub uses: u64,
    /// The boot in which the files were written, until they are synced. After another boot they may be damaged.
    unsynced_in: Option<String>,
    #[serde(skip)]
    removed: bool,
}

/// The files stay for as long as this lives, even if the entry is replaced meanwhile.
pub(crate) struct KeptSource {
    pub id: String,
    pub about: About,
    directory: PathBuf,
    usage: Mutex<Usage>,
}

/// Identifies a source. Hashed, because the query of a URL may hold a token.
pub(super) fn key(parts: &[&str]) -> String {
    hex::encode(Sha256::digest(parts.join("\0")))
}

impl Sources {
    /// Removes entries that are incomplete, or were not synced before the host went down.
    pub fn open(directory: PathBuf) -> io::Result<Arc<Sources>> {
        fs::create_dir_all(&directory)?;
        let boot = fs::read_to_string(BOOT_ID).unwrap_or_else(|_| rand::random::<u64>().to_string());
        let mut table = HashMap::new();
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            let text = file::read(&entry.path().join(ABOUT), ABOUT_BYTES_MAX).unwrap_or_default();
            let record = text.and_then(|text| serde_json::from_slice::<(About, Usage)>(&text).ok());
            let record = record.filter(|(about, usage)| {
                usage.unsynced_in.as_ref().is_none_or(|then| *then == boot) && !table.contains_key(&about.key)
            });
            let Some((about, usage)) = record else {
                if let Err(error) = file::remove_directory(&entry.path()) {
                    tracing::warn!(path = %entry.path().display(), %error, "could not remove a build source");
                }
                continue;
            };
            let source = KeptSource {
                id: entry.file_name().to_string_lossy().into_owned(),
                about,
                directory: entry.path(),
                usage: Mutex::new(usage),
            };
            table.insert(source.about.key.clone(), Arc::new(source));
        }
        Ok(Arc::new(Sources {
            directory,
            boot,
            table: Mutex::new(table),
        }))
    }

    pub(super) fn find(&self, key: &str) -> Option<Arc<KeptSource>> {
        self.table.lock().get(key).cloned()
    }

    /// Keeps `data`, in place of an earlier entry with the same key.
    pub(super) async fn add(self: &Arc<Self>, about: About, data: Folder) -> Result<Arc<KeptSource>> {
        let this = self.clone();
        let source = crate::blocking(move || {
            let stored = this.store(about, data.path());
            stored.map_err(|e| Error::io(format!("store a source in {}", this.directory.display()), e))
        });
        let source = source.await?;
        let weak = Arc::downgrade(&source);
        shoal_node_spawn::spawn(async move {
            tokio::time::sleep(SYNC_AFTER).await;
            shoal_node_spawn::spawn_blocking(move || {
                // No strong reference meanwhile, which would keep the source from being pruned.
                let Some(directory) = weak.upgrade().map(|source| source.directory.clone()) else {
                    return;
                };
                match (sync_tree(&directory), weak.upgrade()) {
                    (Ok(()), Some(source)) => source.update(|usage| usage.unsynced_in = None),
                    (Err(error), Some(source)) => {
                        tracing::warn!(id = source.id, %error, "could not sync a build source to disk")
                    }
                    (_, None) => {}
                }
            });
        });
        Ok(source)
    }

    fn store(&self, mut about: About, data: &Path) -> io::Result<Arc<KeptSource>> {
        about.bytes = tree::size(File::open(data)?)?;
        let id = format!("{:020x}", rand::random::<u128>() >> 48);
        let source = Arc::new(KeptSource {
            directory: self.directory.join(&id),
            id,
            about,
            usage: Mutex::new(Usage {
                created: now_unix(),
                unsynced_in: Some(self.boot.clone()),
                // Until it is complete, so that a failure leaves nothing.
                removed: true,
                ..Usage::default()
            }),
        });
        fs::create_dir(&source.directory)?;
        fs::rename(data, source.data())?;
        source.usage.lock().removed = false;
        source.mark_used();
        let mut table = self.table.lock();
        let mut gone = Vec::from_iter(table.insert(source.about.key.clone(), source.clone()));
        let mut bytes: u64 = table.values().map(|kept| kept.about.bytes).sum();
        while table.len() > ENTRIES_MAX || bytes > BYTES_MAX {
            let unused = table.values().filter(|kept| Arc::strong_count(kept) == 1);
            let oldest = unused.min_by_key(|kept| kept.usage.lock().last_used);
            let oldest = oldest.map(|kept| kept.about.key.clone());
            let Some(oldest) = oldest.and_then(|key| table.remove(&key)) else {
                break;
            };
            bytes -= oldest.about.bytes;
            gone.push(oldest);
        }
        drop(table);
        gone.into_iter().for_each(discard);
        Ok(source)
    }

    /// Each entry's id and record, and whether a build uses it.
    pub fn list(&self) -> Vec<(String, About, Usage, bool)> {
        let table = self.table.lock();
        let entries = table.values().map(|kept| {
            let (usage, in_use) = (kept.usage.lock().clone(), Arc::strong_count(kept) > 1);
            (kept.id.clone(), kept.about.clone(), usage, in_use)
        });
        entries.collect()
    }

    /// Removes an entry that no build uses, and returns whether it did. Blocks.
    pub fn remove(&self, id: &str) -> bool {
        self.take(id).map(discard).is_some()
    }

    /// Like `remove`, but first moves a part of the entry's data to `to`, where it may be changed.
    pub(super) fn salvage(&self, source: Arc<KeptSource>, part: &str, to: &Path) -> bool {
        let id = source.id.clone();
        drop(source);
        let Some(source) = self.take(&id) else {
            return false;
        };
        source.usage.lock().removed = true;
        // Its record must not return after a power cut.
        let moved = fs::remove_file(source.directory.join(ABOUT))
            .and_then(|()| file::sync_directory(&source.directory))
            .and_then(|()| fs::rename(source.data().join(part), to));
        moved.is_ok()
    }

    fn take(&self, id: &str) -> Option<Arc<KeptSource>> {
        let mut table = self.table.lock();
        let found = table
            .values()
            .find(|kept| kept.id == id && Arc::strong_count(kept) == 1);
        let key = found?.about.key.clone();
        table.remove(&key)
    }
}

/// Syncs one source, and not the file system: that would also write the data of every container.
fn sync_tree(top: &Path) -> io::Result<()> {
    walk(File::open(top)?, |_, fd, stat| {
        if matches!(kind(stat), FileType::RegularFile | FileType::Directory) {
            fsync(reopen(fd, OFlags::RDONLY)?)?;
        }
        Ok(true)
    })?;
    file::sync_directory(top)
}

/// Deletes the files now, or when their last user is done. Blocks.
fn discard(source: Arc<KeptSource>) {
    source.usage.lock().removed = true;
    // Without its record the next start deletes the rest.
    let _ = fs::remove_file(source.directory.join(ABOUT));
    if Arc::strong_count(&source) == 1 {
        let _ = file::remove_directory(&source.directory);
    }
}

impl KeptSource {
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    pub fn digest(&self) -> &str {
        &self.about.digest
    }

    pub(super) fn mark_used(&self) {
        self.update(|usage| {
            usage.last_used = now_unix();
            usage.uses += 1;
        });
    }

    fn update(&self, change: impl FnOnce(&mut Usage)) {
        let mut usage = self.usage.lock();
        change(&mut usage);
        if usage.removed {
            return;
        }
        let text = serde_json::to_vec(&(&self.about, &*usage)).map_err(io::Error::from);
        let saved = text.and_then(|text| file::replace_unsynced(&self.directory.join(ABOUT), &text, 0o600));
        if let Err(error) = saved {
            tracing::warn!(id = self.id, %error, "could not save the record of a build source");
        }
    }
}

impl Drop for KeptSource {
    fn drop(&mut self) {
        if self.usage.get_mut().removed {
            drop(Folder::adopt(std::mem::take(&mut self.directory)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(sources: &Sources, key: &str, text: &str) -> Arc<KeptSource> {
        let data = sources.directory.with_file_name("new");
        fs::create_dir(&data).unwrap();
        fs::write(data.join("f"), text).unwrap();
        let about = About {
            key: key.into(),
            ..About::default()
        };
        sources.store(about, &data).unwrap()
    }

    #[test]
    fn a_replaced_source_stays_while_it_is_read() {
        let dir = tempfile::tempdir().unwrap();
        let sources = Sources::open(dir.path().join("sources")).unwrap();
        let old = store(&sources, "k", "old");
        let (new, path) = (store(&sources, "k", "new"), old.data().join("f"));
        assert_eq!(fs::read_to_string(&path).unwrap(), "old");
        drop(old);
        assert!(!path.exists());
        let id = new.id.clone();
        assert!(!sources.remove(&id), "it is in use");
        drop(new);
        assert!(sources.remove(&id) && fs::read_dir(&sources.directory).unwrap().count() == 0);
    }

    #[test]
    fn unsynced_sources_do_not_outlive_their_boot() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Sources::open(dir.path().join("sources")).unwrap();
        let sources = open();
        store(&sources, "this boot", "");
        store(&sources, "synced", "").update(|usage| usage.unsynced_in = None);
        store(&sources, "lost", "").update(|usage| usage.unsynced_in = Some("earlier".into()));
        let sources = open();
        let found = ["this boot", "synced", "lost"].map(|key| sources.find(key).is_some());
        assert_eq!(found, [true, true, false]);
    }

    #[test]
    fn the_number_of_sources_is_bounded() {
        let dir = tempfile::tempdir().unwrap();
        let sources = Sources::open(dir.path().join("sources")).unwrap();
        let used = store(&sources, "used", "");
        for number in 0..=ENTRIES_MAX {
            store(&sources, &number.to_string(), "");
        }
        assert_eq!(fs::read_dir(&sources.directory).unwrap().count(), ENTRIES_MAX);
        assert!(used.data().exists());
    }
}
