//! The volumes of one data root.

mod in_place;
mod outside;
mod renaming;
mod staging;

pub use staging::{Mark, Staged};

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::ErrorKind;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shoal_node_os::{file, tree};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::copy_up::copy_up;
use crate::error::{Error, Result};
use crate::options::Mount;
use crate::{mounting, name, options};

/// Raised when an older version could not read what this one writes.
const FORMAT: u32 = 1;
/// Directories being made or deleted begin with it; no volume's name begins with a dot.
const UNFINISHED: &str = ".half-";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    pub name: String,
    /// RFC 3339.
    pub created_at: String,
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    /// What containers see: `…/volumes/<name>/_data`.
    pub mountpoint: PathBuf,
    /// False for a volume of an earlier build, which services may be using with other options than it has.
    pub checks_options: bool,
    pub sent: Sent,
    pub mark: Option<Mark>,
    /// Empty unless it was renamed.
    pub former_name: String,
    /// Empty until [`Volumes::identify`] assigns it.
    pub id: String,
    /// It got its name with its data, or as the target of a move.
    pub filled: bool,
    /// No task has had it. False for a volume of an earlier build, and for one that came with its data.
    pub standalone: bool,
}

/// The maps that the client sent when it created the volume. Docker shows such a map as `{}` if it is empty, others as `null`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sent {
    pub labels: bool,
    pub options: bool,
}

/// What stands in `volume.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    format: u32,
    created_at: String,
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
    checks_options: bool,
    sent: Sent,
    #[serde(skip_serializing_if = "Option::is_none")]
    mark: Option<Mark>,
    #[serde(skip_serializing_if = "String::is_empty")]
    former_name: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    id: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    filled: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    standalone: bool,
}

impl From<Volume> for Record {
    fn from(volume: Volume) -> Self {
        Record {
            format: FORMAT,
            created_at: volume.created_at,
            labels: volume.labels,
            options: volume.options,
            checks_options: volume.checks_options,
            sent: volume.sent,
            mark: volume.mark,
            former_name: volume.former_name,
            id: volume.id,
            filled: volume.filled,
            standalone: volume.standalone,
        }
    }
}

impl Record {
    fn new(labels: BTreeMap<String, String>, options: BTreeMap<String, String>, sent: Sent) -> Self {
        let now = OffsetDateTime::now_utc()
            .replace_nanosecond(0)
            .unwrap_or(OffsetDateTime::UNIX_EPOCH);
        let created_at = now.format(&Rfc3339).unwrap_or_default();
        Record {
            format: FORMAT,
            created_at,
            labels,
            options,
            checks_options: true,
            sent,
            ..Record::default()
        }
    }

    fn filled(labels: BTreeMap<String, String>, options: BTreeMap<String, String>) -> Self {
        Record {
            filled: true,
            ..Record::new(labels, options, Sent::default())
        }
    }
}

/// A cheap handle.
#[derive(Debug, Clone)]
pub struct Volumes {
    root: Arc<PathBuf>,
    known: Arc<Mutex<BTreeMap<String, Volume>>>,
    /// One copy at a time: two containers that start together must not both find the volume empty.
    copying: Arc<Mutex<()>>,
    quota: Option<Quota>,
}

/// Holds a directory to a size, where the file system can.
#[derive(Clone)]
pub struct Quota(pub Arc<dyn Fn(&Path, u64) -> std::io::Result<()> + Send + Sync>);

impl std::fmt::Debug for Quota {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Quota")
    }
}

impl Volumes {
    /// Opens the directory of all volumes (`<data root>/volumes`), deleting what was being made or removed when the
    /// daemon ended.
    pub fn open(root: &Path) -> Result<Volumes> {
        let root = root.to_owned();
        // Docker's mode: passable, not listable.
        let made = DirBuilder::new().recursive(true).mode(0o701).create(&root);
        made.map_err(|e| Error::storage("create directory", &root, e))?;
        let volumes = Volumes {
            root: Arc::new(root),
            known: Arc::default(),
            copying: Arc::default(),
            quota: None,
        };
        volumes.finish_publishing()?;
        let failed = |e| Error::storage("list", &volumes.root, e);
        for entry in fs::read_dir(&*volumes.root).map_err(failed)? {
            let name = entry.map_err(failed)?.file_name().to_string_lossy().into_owned();
            if name.starts_with(UNFINISHED) {
                delete_later(volumes.root.join(name));
            } else if name::check(&name).is_ok()
                && let Some(volume) = volumes.read(&name)?
            {
                volumes.known.lock().insert(name, volume);
            }
        }
        Ok(volumes)
    }

    /// From now on volumes may be asked for with a size.
    pub fn with_quota(mut self, quota: Option<Quota>) -> Volumes {
        self.quota = quota;
        self
    }

    /// Makes a volume, durable when it returns; one of that name that exists is given as it is.
    pub fn create(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        options: BTreeMap<String, String>,
        sent: Sent,
    ) -> Result<Volume> {
        name::check(name)?;
        let mut known = self.known.lock();
        if let Some(volume) = known.get(name) {
            return Ok(volume.clone());
        }
        options::check(name, &options, self.quota.is_some())?;
        let record = Record {
            standalone: true,
            ..Record::new(labels, options, sent)
        };
        let draft = self.root.join(format!("{UNFINISHED}new-{name}"));
        let made = self.make(&draft, &record).and_then(|()| {
            let path = self.root.join(name);
            file::rename(&draft, &path).map_err(|e| Error::storage("create volume", &path, e))
        });
        if let Err(error) = made {
            let _ = file::remove_directory(&draft);
            return Err(error);
        }
        let volume = self.volume(name, record);
        known.insert(name.to_owned(), volume.clone());
        Ok(volume)
    }

    pub fn get(&self, name: &str) -> Result<Volume> {
        self.known
            .lock()
            .get(name)
            .cloned()
            .ok_or_else(|| Error::NotFound(name.to_owned()))
    }

    /// By name.
    pub fn list(&self) -> Vec<Volume> {
        self.known.lock().values().cloned().collect()
    }

    /// Where a volume's files are.
    pub fn path(&self, name: &str) -> Result<PathBuf> {
        self.get(name).map(|volume| volume.mountpoint)
    }

    /// Removes a volume, durably; its files are deleted in the background. Whether it is in use is for the
    /// caller to know.
    pub fn remove(&self, name: &str) -> Result<()> {
        self.unlist(name).map(delete_later)
    }

    /// As [`Self::remove`], but returns only when the files are deleted. Returns the directory with those that could not be.
    pub fn remove_now(&self, name: &str) -> Result<Option<PathBuf>> {
        let trash = self.unlist(name)?;
        delete(&trash);
        Ok(trash.exists().then_some(trash))
    }

    /// Takes its name from a volume, and returns its directory.
    fn unlist(&self, name: &str) -> Result<PathBuf> {
        let mut known = self.known.lock();
        if !known.contains_key(name) {
            return Err(Error::NotFound(name.to_owned()));
        }
        let path = self.root.join(name);
        if Mount::of(&known[name].options).is_some() {
            // What is mounted is not ours to delete.
            mounting::detach(&known[name].mountpoint).map_err(|e| Error::storage("unmount", &path, e))?;
        }
        let trash = self.trash(name);
        let removed = match file::rename(&path, &trash) {
            // Somebody deleted the directory.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
        // Renamed but not synced: it is gone, though it may come back with a power cut.
        if removed.is_ok() || !path.exists() {
            known.remove(name);
        }
        drop(known);
        removed.map_err(|e| Error::storage("remove volume", &path, e))?;
        Ok(trash)
    }

    /// Whether this volume is a file system that is mounted while it is used.
    pub fn is_mount(&self, name: &str) -> bool {
        self.get(name)
            .is_ok_and(|volume| Mount::of(&volume.options).is_some())
    }

    /// The host's directory, if the volume is a bind mount of one.
    pub fn bound_path(&self, name: &str) -> Option<String> {
        let mount = Mount::of(&self.get(name).ok()?.options)?;
        let is_bind = mount.flags.contains(rustix::mount::MountFlags::BIND);
        (is_bind && mount.device.starts_with('/')).then_some(mount.device)
    }

    /// Mounts what the volume's options describe; nothing to do for a plain one, or one that is mounted.
    pub fn mount(&self, name: &str) -> Result<()> {
        let volume = self.get(name)?;
        match Mount::of(&volume.options) {
            Some(mount) => mounting::attach(&mount, &volume.mountpoint).map_err(|why| Error::Mount {
                path: volume.mountpoint,
                why,
            }),
            None => Ok(()),
        }
    }

    /// Unmounts it again. Its users are counted by the caller.
    pub fn unmount(&self, name: &str) -> Result<()> {
        let volume = self.get(name)?;
        if Mount::of(&volume.options).is_none() {
            return Ok(());
        }
        mounting::detach(&volume.mountpoint).map_err(|e| Error::storage("unmount", &volume.mountpoint, e))
    }

    /// Fills a volume that is empty with what `source` (a directory of an image, by descriptor) holds, and gives
    /// it that directory's owner and mode. Returns whether it did; a volume with anything in it is left alone.
    pub fn copy_up(&self, source: BorrowedFd, name: &str) -> Result<bool> {
        let path = self.path(name)?;
        let _copying = self.copying.lock();
        copy_up(source, &path).map_err(|e| Error::storage("copy the image's files to", &path, e))
    }

    /// The same for a directory that is no volume of ours.
    pub fn copy_up_to(&self, source: BorrowedFd, path: &Path) -> Result<bool> {
        let _copying = self.copying.lock();
        copy_up(source, path).map_err(|e| Error::storage("copy the image's files to", path, e))
    }

    /// Bytes of a volume's files.
    pub fn usage(&self, name: &str) -> Result<u64> {
        let path = self.path(name)?;
        let measured = File::open(&path).and_then(|directory| Ok(tree::size(directory)?));
        measured.map_err(|e| Error::storage("measure", &path, e))
    }

    fn make(&self, draft: &Path, record: &Record) -> Result<()> {
        let failed = |e| Error::storage("create", draft, e);
        // What a failed attempt may have left.
        file::remove_directory(draft).map_err(failed)?;
        DirBuilder::new().mode(0o701).create(draft).map_err(failed)?;
        let data = draft.join("_data");
        DirBuilder::new().mode(0o755).create(&data).map_err(failed)?;
        // Whatever the umask.
        fs::set_permissions(&data, Permissions::from_mode(0o755)).map_err(failed)?;
        let size = record.options.get("size").and_then(|text| options::size(text));
        if let (Some(size), Some(quota)) = (size, &self.quota) {
            (quota.0)(&data, size).map_err(|e| Error::storage("limit the size of", &data, e))?;
        }
        let text = serde_json::to_vec_pretty(record)
            .map_err(std::io::Error::other)
            .map_err(failed)?;
        file::create(&draft.join("volume.json"), &text, 0o644).map_err(failed)
    }

    /// A volume on disk; `None` if the directory is not one. A volume without a record (made by hand, as Docker
    /// allows) has no labels.
    fn read(&self, name: &str) -> Result<Option<Volume>> {
        let directory = self.root.join(name);
        if !directory.join("_data").is_dir() {
            return Ok(None);
        }
        let path = directory.join("volume.json");
        let record = match fs::read(&path) {
            Ok(text) => serde_json::from_slice(&text).unwrap_or_else(|error| {
                tracing::warn!("could not load volume {name} from {}: {error}", path.display());
                Record::default()
            }),
            Err(error) if error.kind() == ErrorKind::NotFound => Record::default(),
            Err(error) => return Err(Error::storage("read", &path, error)),
        };
        if record.format > FORMAT {
            let error = std::io::Error::other(format!("format {} is newer than {FORMAT}", record.format));
            return Err(Error::storage("understand", &path, error));
        }
        Ok(Some(self.volume(name, record)))
    }

    fn volume(&self, name: &str, record: Record) -> Volume {
        Volume {
            name: name.to_owned(),
            created_at: record.created_at,
            labels: record.labels,
            options: record.options,
            checks_options: record.checks_options,
            sent: record.sent,
            mark: record.mark,
            former_name: record.former_name,
            id: record.id,
            filled: record.filled,
            standalone: record.standalone,
            mountpoint: self.root.join(name).join("_data"),
        }
    }

    /// A free name for what is to be deleted.
    fn trash(&self, name: &str) -> PathBuf {
        let free = (0u32..)
            .map(|n| self.root.join(format!("{UNFINISHED}gone-{n}-{name}")))
            .find(|path| !path.exists());
        free.unwrap_or_else(|| self.root.join(format!("{UNFINISHED}gone")))
    }
}

fn delete_later(path: PathBuf) {
    let thread = std::thread::Builder::new().name("volume-delete".into());
    let spawned = thread.spawn(move || delete(&path));
    if let Err(error) = spawned {
        tracing::warn!("could not start a thread to delete a volume: {error}");
    }
}

fn delete(path: &Path) {
    // What is mounted over a volume is not ours to delete.
    let data = path.join("_data");
    if mounting::is_mounted(&data).unwrap_or(false) && mounting::detach(&data).is_err()
        || mounting::is_mounted(&data).unwrap_or(false)
    {
        tracing::warn!("could not remove {}: it is still mounted", data.display());
        return;
    }
    if let Err(error) = file::remove_directory(path) {
        // Tried again at the next start.
        tracing::warn!("could not remove {}: {error}", path.display());
    }
}
