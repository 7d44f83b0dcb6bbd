//! Volumes that are filled before they get their name, and the marks of volumes that move between nodes.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
use shoal_node_os::file;

use super::{Record, Sent, UNFINISHED, Volume, Volumes, delete_later};
use crate::error::{Error, Result};
use crate::name;

/// Lists the volumes that are being published together.
const INTENT: &str = ".publishing.json";
const INTENT_BYTES_MAX: u64 = 16 << 20;

/// A volume's part in the move with this id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mark {
    /// The copy, which may be incomplete.
    Incoming(String),
    /// The copy after it was unlocked.
    Arrived(String),
    /// The original, which may be outdated.
    Outgoing(String),
}

impl Mark {
    /// A promoted standby copy has replaced the volume. Earlier releases could not read a variant for this, and would unlock it.
    pub fn retired() -> Mark {
        Mark::Outgoing("retired".into())
    }

    pub fn is_retired(&self) -> bool {
        *self == Mark::retired()
    }

    /// No container may start with the volume.
    pub fn locks(&self) -> bool {
        !matches!(self, Mark::Arrived(_))
    }
}

/// A volume without a name yet. It is deleted when dropped, or at the daemon's next start.
pub struct Staged {
    name: String,
    directory: PathBuf,
    options: BTreeMap<String, String>,
}

impl Staged {
    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn path(&self) -> PathBuf {
        self.directory.join("_data")
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if self.directory.exists() {
            delete_later(self.directory.clone());
        }
    }
}

impl Volumes {
    /// Of `options`, only the size applies.
    pub fn stage(&self, name: &str, options: BTreeMap<String, String>) -> Result<Staged> {
        name::check(name)?;
        let options = crate::options::of_copy(name, options);
        crate::options::check(name, &options, self.quota.is_some())?;
        let staged = Staged {
            name: name.to_owned(),
            directory: self.unique_directory(),
            options,
        };
        self.make(
            &staged.directory,
            &Record::new(BTreeMap::new(), staged.options.clone(), Sent::default()),
        )?;
        Ok(staged)
    }

    /// Gives the volumes their names and labels durably: all or none, also after a crash. Volumes with these names are deleted.
    pub fn publish(
        &self,
        volumes: Vec<(Staged, BTreeMap<String, String>)>,
        mark: Option<Mark>,
    ) -> Result<()> {
        let (mut records, mut steps) = (Vec::new(), Vec::new());
        for (staged, labels) in &volumes {
            let record = Record {
                mark: mark.clone(),
                ..Record::filled(labels.clone(), staged.options.clone())
            };
            save(&staged.directory, &record)?;
            records.push(self.volume(&staged.name, record));
            steps.push(Publication::of(staged).map_err(|e| Error::storage("examine", &staged.directory, e))?);
        }
        let mut known = self.known.lock();
        for step in &mut steps {
            step.replaces = known.contains_key(&step.name);
        }
        let (intent, mut done) = (self.root.join(INTENT), 0);
        let mut publish = || {
            if steps.len() > 1 {
                file::replace(&intent, &serde_json::to_vec(&steps)?, 0o600)?;
            }
            for step in &steps {
                step.rename(&self.root, &step.staged, &step.name)?;
                done += 1;
            }
            file::sync_directory(&self.root)
        };
        let published = publish();
        while published.is_err()
            && let Some(step) = steps[..done].last()
            && step.rename(&self.root, &step.name, &step.staged).is_ok()
        {
            done -= 1;
        }
        known.extend(
            records
                .into_iter()
                .take(done)
                .map(|volume| (volume.name.clone(), volume)),
        );
        let ended = file::remove(&intent).and_then(|()| file::sync_directory(&self.root));
        published
            .and(ended)
            .map_err(|e| Error::storage("create a volume in", &self.root, e))
    }

    /// Finishes a publication that a crash has interrupted.
    pub(super) fn finish_publishing(&self) -> Result<()> {
        let intent = self.root.join(INTENT);
        let finish = || {
            let Some(text) = file::read(&intent, INTENT_BYTES_MAX)? else {
                return Ok(());
            };
            for step in serde_json::from_slice::<Vec<Publication>>(&text)? {
                if self
                    .root
                    .join(&step.staged)
                    .metadata()
                    .is_ok_and(|found| found.ino() == step.inode)
                {
                    step.rename(&self.root, &step.staged, &step.name)?;
                }
            }
            file::sync_directory(&self.root)?;
            file::remove(&intent)
        };
        finish().map_err(|e| Error::storage("finish the restore in", &intent, e))
    }

    /// A name for a directory that the next start deletes.
    pub(super) fn unique_directory(&self) -> PathBuf {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        // The previous daemon's directories may still be in deletion.
        let now = time::OffsetDateTime::now_utc().unix_timestamp_nanos();
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        self.root.join(format!("{UNFINISHED}staged-{now}-{count}"))
    }

    /// Durable when it returns.
    pub fn set_mark(&self, name: &str, mark: Option<Mark>) -> Result<()> {
        self.update(name, |volume| volume.mark = mark).map(drop)
    }

    /// Returns the volume, after giving it `id` durably if it has none.
    pub fn identify(&self, name: &str, id: String) -> Result<Volume> {
        self.update(name, |volume| {
            if volume.id.is_empty() {
                volume.id = id;
            }
        })
    }

    /// Durably clears [`Volume::standalone`].
    pub fn mark_used_by_task(&self, name: &str) -> Result<Volume> {
        self.update(name, |volume| volume.standalone = false)
    }

    fn update(&self, name: &str, change: impl FnOnce(&mut Volume)) -> Result<Volume> {
        let mut known = self.known.lock();
        let volume = known
            .get_mut(name)
            .ok_or_else(|| Error::NotFound(name.to_owned()))?;
        let mut changed = volume.clone();
        change(&mut changed);
        if changed != *volume {
            save(&self.root.join(name), &changed.clone().into())?;
            *volume = changed.clone();
        }
        Ok(changed)
    }
}

/// One entry of the file [`INTENT`].
#[derive(Serialize, Deserialize)]
struct Publication {
    name: String,
    staged: String,
    /// Of the staged directory. After an exchange, its name leads to the old volume.
    inode: u64,
    replaces: bool,
}

impl Publication {
    fn of(staged: &Staged) -> std::io::Result<Self> {
        let directory = staged.directory.file_name().unwrap_or_default();
        Ok(Self {
            name: staged.name.clone(),
            staged: directory.to_string_lossy().into_owned(),
            inode: staged.directory.metadata()?.ino(),
            replaces: false,
        })
    }

    fn rename(&self, root: &Path, from: &str, to: &str) -> std::io::Result<()> {
        let flags = match self.replaces {
            true => RenameFlags::EXCHANGE,
            false => RenameFlags::empty(),
        };
        Ok(renameat_with(CWD, root.join(from), CWD, root.join(to), flags)?)
    }
}

pub(super) fn save(directory: &Path, record: &Record) -> Result<()> {
    let path = directory.join("volume.json");
    let text = serde_json::to_vec_pretty(record).map_err(|e| Error::storage("write", &path, e))?;
    let saved = match file::replace(&path, &text, 0o644) {
        // A full disk is a common reason to move a volume away.
        Err(error) if error.kind() == std::io::ErrorKind::StorageFull => {
            file::rewrite_in_place(&path, text, b' ')
        }
        saved => saved,
    };
    saved.map_err(|e| Error::storage("write", &path, e))
}
