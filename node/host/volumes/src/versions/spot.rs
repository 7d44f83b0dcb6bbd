//! The place of data that is no whole volume, and the renames that empty and fill it.

use crate::error::{Error, Result, io};
use crate::origin::inner_mounts;
use crate::table::VolumeTable;
use crate::version::BACKUPS_ATTRIBUTE;
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::KEPT_DIRECTORY;
use shoal_node_core_host::binds;
use shoal_node_core_host::data::is_system_path;
use shoal_node_os::{file, xattrs};
use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, fchown};
use std::path::{Component, Path, PathBuf};

/// They stay where they are when a mount point's contents move.
pub(crate) const FIXTURES: [&str; 2] = [KEPT_DIRECTORY, "lost+found"];

/// The suffixes of the files that SQLite applies to whatever database has the name.
pub const SQLITE_JOURNALS: [&str; 2] = ["-wal", "-journal"];
/// Bounds the comparison of live files with a new copy. Each entry counts as a block too.
const COMPARED_BYTES_MAX: u64 = 16 << 20;

/// A host folder or file, a volume on a disk of its own, or a path in a folder or volume.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Spot {
    /// Without symbolic links above it.
    pub live: PathBuf,
    /// The directory for its other versions.
    pub shelf: PathBuf,
    /// The shelf is at the top of a mount in the folder, so containers can reach it.
    pub is_exposed: bool,
    /// The relative paths that stay in place: the mount points below it, or the excluded directories around those.
    #[serde(default)]
    pub inner: Vec<PathBuf>,
}

impl VolumeTable {
    /// `None` for a whole volume, unless it has a disk of its own: that is restored like a folder.
    pub(super) fn spot(&self, name: &str, path: &str) -> Result<Option<Spot>> {
        let mounts = file::read_text("/proc/self/mountinfo").map_err(io("read", "the mount table"))?;
        let is_folder = name.starts_with('/');
        let is_outside = is_folder || self.has_own_disk_in(name, &mounts);
        if !is_outside && path.is_empty() {
            return Ok(None);
        }
        let refuse = |why: &str| Err(Error::conflict(format!("{} {why}", shown(name, path))));
        let is_plain =
            |part: Component<'_>| matches!(part, Component::Normal(part) if part != KEPT_DIRECTORY);
        if !Path::new(name)
            .components()
            .skip(1)
            .chain(Path::new(path).components())
            .all(is_plain)
        {
            return refuse("is not a plain path");
        }
        if !is_folder && self.stored(name)?.options.contains_key("size") {
            return refuse("is in a volume with a size limit: fetch it with -o");
        }
        let top = if is_folder {
            PathBuf::from(name)
        } else {
            self.path(name)
        };
        let top = resolve(&top).map_err(io("find", name))?;
        let data_root = resolve(self.directory().parent().unwrap_or(self.directory()))
            .map_err(io("find", "the data root"))?;
        let text = top.to_string_lossy();
        if is_folder && (is_system_path(name) || is_system_path(&text) || data_root.starts_with(&top)) {
            return refuse("belongs to the host's system, or contains the data root");
        }
        let live: PathBuf = top.join(path).components().collect();
        let parent = live.parent().unwrap_or(&live);
        let is_unreal = |directory: &&Path| directory.canonicalize().ok().as_deref() != Some(*directory);
        if let Some(outermost) = parent.ancestors().take_while(is_unreal).last()
            && !path.is_empty()
        {
            let rest = outermost.strip_prefix(&top).unwrap_or(Path::new(""));
            let directory = shown(name, &rest.to_string_lossy());
            return refuse(&format!(
                "is in {directory}, which is missing or a symbolic link: restore that directory"
            ));
        }
        let has_journal = |suffix: &&str| {
            fs::metadata(format!("{}{suffix}", live.display()))
                .is_ok_and(|found| found.is_file() && found.len() > 0)
        };
        if !path.is_empty()
            && let Some(suffix) = SQLITE_JOURNALS.into_iter().find(has_journal)
        {
            return refuse(&format!(
                "is a database, and the live {path}{suffix} would damage another version of it: name their directory instead"
            ));
        }
        let mount_of =
            |path: &Path| binds::mounted_at(&mounts, &path.to_string_lossy()).map(|mount| mount.point);
        let disk = PathBuf::from(mount_of(&live).unwrap_or_default());
        let is_exposed = is_outside && disk.starts_with(&top);
        let is_below = |point: &String| Path::new(point).starts_with(&live) && Path::new(point) != live;
        let points = binds::mounts(&mounts).map(|mount| mount.point);
        let below: BTreeSet<_> = points.filter(is_below).collect();
        let is_on_inner = mount_of(&live) != mount_of(&top);
        let disks = inner_mounts(&mounts, &text);
        let is_disk = |point: &String| is_folder && disks.contains(point) && Path::new(point).is_dir();
        let own = mount_of(&live).filter(|_| is_on_inner);
        if let Some(point) = below.iter().chain(&own).find(|point| !is_disk(point)) {
            return refuse(&format!(
                "has a mount at {point} that is no disk in a host folder: restore the paths outside that one by one, or use --as"
            ));
        }
        if is_exposed && !disk.is_dir() {
            return refuse("is a mounted file: use --as");
        }
        let shelf = match (is_outside, is_exposed) {
            (false, _) => self.notes_directory(),
            (true, true) => disk.join(KEPT_DIRECTORY),
            (true, false) => top.with_file_name(KEPT_DIRECTORY),
        };
        let inner = below
            .iter()
            .filter_map(|point| Path::new(point).strip_prefix(&live).ok());
        Ok(Some(Spot {
            inner: inner.map(Path::to_owned).collect(),
            live,
            shelf,
            is_exposed,
        }))
    }
}

impl Spot {
    /// It is a mount point or has one, so it cannot be renamed, and its entries move.
    fn is_fixed(&self) -> bool {
        self.shelf.parent() == Some(self.live.as_path()) || !self.inner.is_empty()
    }

    /// An excluded directory with a mount point in it cannot leave and come back, so all of it stays.
    pub fn sparing(mut self, excluded: &[PathBuf]) -> Self {
        for point in &mut self.inner {
            if let Some(path) = excluded.iter().filter(|path| point.starts_with(path)).min() {
                point.clone_from(path);
            }
        }
        self
    }

    /// Fails if the disk of an exposed shelf is absent, as after a reboot: a write would land where its mount covers it.
    pub fn check_mounted(&self) -> Result<()> {
        let Some(disk) = self.shelf.parent().filter(|_| self.is_exposed) else {
            return Ok(());
        };
        let mounts = file::read_text("/proc/self/mountinfo").map_err(io("read", "the mount table"))?;
        match binds::mounts(&mounts).any(|mount| Path::new(&mount.point) == disk) {
            true => Ok(()),
            false => Err(Error::conflict(format!(
                "the new copy of {} is missing: mount the disk of {}",
                self.live.display(),
                disk.display()
            ))),
        }
    }

    /// Fails if `new` has a file or a link in the place of a directory that cannot move.
    pub fn check_shape(&self, new: &Path) -> Result<()> {
        let top = self.is_fixed().then_some(Path::new(""));
        for path in self.inner.iter().flat_map(|point| point.ancestors()).chain(top) {
            let [own, live] = [new, &self.live].map(|top| PathBuf::from_iter(top.join(path).components()));
            if own.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
                return Err(Error::conflict(format!(
                    "{} is no directory in this version, but has a disk mounted now: use --as",
                    live.display()
                )));
            }
        }
        Ok(())
    }

    /// Apart from those on inner disks.
    pub fn has_files(&self) -> io::Result<bool> {
        match self.live.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Ok(_) if self.is_fixed() => has_entries(&self.live, &self.inner),
            Ok(found) if found.is_dir() => Ok(fs::read_dir(&self.live)?.next().is_some()),
            found => found.map(|_| true),
        }
    }

    /// Whether `new` has all the live files, as with a project's checkout. Without `new`, whether they are few enough to tell.
    pub fn is_part_of(&self, new: Option<&Path>) -> io::Result<bool> {
        let (mut open, mut bytes) = (vec![(self.live.clone(), new.map(Path::to_owned))], 0u64);
        while let Some((live, new)) = open.pop() {
            let own = live.symlink_metadata()?;
            bytes = bytes.saturating_add(own.len().max(4096));
            if bytes > COMPARED_BYTES_MAX || self.is_exposed {
                return Ok(false);
            }
            if let Some(new) = &new {
                let other = new.symlink_metadata()?;
                if own.file_type() != other.file_type()
                    || (own.is_file() && (own.len() != other.len() || fs::read(&live)? != fs::read(new)?))
                    || live.read_link().ok() != new.read_link().ok()
                {
                    return Ok(false);
                }
            }
            for entry in own
                .is_dir()
                .then(|| fs::read_dir(&live))
                .transpose()?
                .into_iter()
                .flatten()
            {
                let name = entry?.file_name();
                open.push((live.join(&name), new.as_ref().map(|new| new.join(&name))));
            }
        }
        Ok(true)
    }

    pub fn make_shelf(&self) -> io::Result<()> {
        fs::create_dir_all(self.shelf.parent().unwrap_or(&self.shelf))?;
        make_private(&self.shelf)
    }

    /// May be repeated until something is installed.
    pub fn move_to(&self, kept: &Path) -> io::Result<()> {
        self.make_shelf()?;
        if !self.is_fixed() {
            return file::rename(&self.live, kept);
        }
        make_private(kept)?;
        move_entries(&self.live, kept, &self.inner)
    }

    /// Not for a spot with inner disks.
    pub fn delete(&self) -> io::Result<()> {
        match self.is_fixed() {
            true => entries(&self.live)?.iter().try_for_each(|entry| delete(entry)),
            false => delete(&self.live),
        }
    }

    /// May be repeated while `new` exists.
    pub fn install(&self, new: &Path) -> io::Result<()> {
        if self.is_fixed() {
            make_private(new)?;
            move_entries(new, &self.live, &self.inner)?;
            return delete(new);
        }
        // Docker creates an empty directory for a bind mount whose file is missing.
        let _ = fs::remove_dir(&self.live);
        file::rename(new, &self.live)
    }
}

pub(super) fn shown(name: &str, path: &str) -> String {
    match (name.starts_with('/'), path) {
        (true, "") => name.to_owned(),
        (false, "") => format!("volume {name}"),
        _ => format!("{name}/{path}"),
    }
}

pub(super) fn exists(path: &Path) -> io::Result<bool> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

/// Removes a tree or a file, and then its shelf if that is empty.
pub(super) fn delete(path: &Path) -> io::Result<()> {
    let shelf = path.parent().filter(|parent| parent.ends_with(KEPT_DIRECTORY));
    if shelf.is_some_and(Path::is_symlink) {
        return Err(ErrorKind::NotADirectory.into());
    }
    match path.symlink_metadata().is_ok_and(|found| found.is_dir()) {
        true => file::remove_directory(path)?,
        false => file::remove(path)?,
    }
    if let Some(shelf) = shelf {
        let _ = fs::remove_dir(shelf);
    }
    Ok(())
}

/// Accepts an existing directory, but no link to one.
pub(super) fn make_private(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(path) {
        Err(_) if path.symlink_metadata().is_ok_and(|found| found.is_dir()) => Ok(()),
        made => made.and_then(|()| file::sync_directory(path.parent().unwrap_or(path))),
    }
}

/// Follows the links in the part that exists.
pub(super) fn resolve(path: &Path) -> io::Result<PathBuf> {
    match (path.canonicalize(), path.parent().zip(path.file_name())) {
        (Err(error), Some((parent, name))) if error.kind() == ErrorKind::NotFound => match path.read_link() {
            Ok(target) => resolve(&parent.join(target)),
            Err(_) => Ok(resolve(parent)?.join(name)),
        },
        (resolved, _) => resolved,
    }
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let all = fs::read_dir(directory)?.map(|entry| Ok(entry?.path()));
    let mut all = all.collect::<io::Result<Vec<_>>>()?;
    all.retain(|entry| !FIXTURES.iter().any(|name| entry.ends_with(name)));
    Ok(all)
}

/// The paths of `staying` that lead through `entry`, relative to it. `None` if it stays itself.
fn staying_in(entry: &Path, staying: &[PathBuf]) -> Option<Vec<PathBuf>> {
    let name = entry.file_name().unwrap_or_default();
    let inside = staying.iter().filter_map(|path| path.strip_prefix(name).ok());
    inside
        .map(|rest| (rest != Path::new("")).then(|| rest.to_owned()))
        .collect()
}

/// Whether [`move_entries`] would move any.
fn has_entries(directory: &Path, staying: &[PathBuf]) -> io::Result<bool> {
    for entry in entries(directory)? {
        if let Some(inside) = staying_in(&entry, staying)
            && (inside.is_empty() || has_entries(&entry, &inside)?)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// With the directory's own owner, mode and attributes, and without the relative paths `staying`.
fn move_entries(from: &Path, to: &Path, staying: &[PathBuf]) -> io::Result<()> {
    let (source, target) = (File::open(from)?, File::open(to)?);
    let metadata = source.metadata()?;
    fchown(&target, Some(metadata.uid()), Some(metadata.gid()))?;
    let mut attributes = xattrs::all(&source)?;
    // With an earlier count, the mount point would look reverted.
    attributes.retain(|(name, _)| name != BACKUPS_ATTRIBUTE.as_bytes());
    xattrs::set(&target, &attributes)?;
    target.set_permissions(metadata.permissions())?;
    for entry in entries(from)? {
        let moved = to.join(entry.file_name().unwrap_or_default());
        match staying_in(&entry, staying) {
            None => {}
            Some(inside) if inside.is_empty() => fs::rename(&entry, moved)?,
            Some(inside) => {
                // Neither may be a link.
                make_private(&entry).and_then(|()| make_private(&moved))?;
                move_entries(&entry, &moved, &inside)?;
            }
        }
    }
    file::sync_directory(to).and_then(|()| file::sync_directory(from))
}
