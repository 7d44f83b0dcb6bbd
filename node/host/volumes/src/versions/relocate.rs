//! Copies the kept version of a folder that is a mount point to the disk of the volumes, where no container sees it, and back.

use super::fill::above;
use super::journal::{Item, Journal, Restoring};
use super::spot;
use crate::data::{archive_error, open};
use crate::error::{Error, Result, io};
use crate::space::{check_spare_at, within_spare_at};
use crate::table::{VolumeTable, error};
use shoal_api_types::backup::KeptCopy;
use shoal_node_drivers_archive as archive;
use shoal_node_os::file;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A kept version never expires, so it may take only one part in so many of the node's spare space.
const SPARE_DIVISOR: u64 = 2;
const SINGLE_FILE: &str = "file";

impl Restoring {
    /// Copies the kept versions that are to become live to their folders' disks. The data's users have stopped.
    pub(super) fn fetch_returning(&self) -> Result<()> {
        let mut journal = self.journal()?;
        // The files for an inner disk may be below another copy's top, where a container can have put a link.
        for item in journal.items.iter().filter(|item| item.returning.is_some()) {
            item.spot
                .iter()
                .try_for_each(|spot| spot.check_shape(&item.new))?;
        }
        for index in 0..journal.items.len() {
            let item = journal.items[index].clone();
            let Some(spot) = item.spot.as_ref().filter(|_| is_away(&item)) else {
                continue;
            };
            self.table.check_untouched(&item)?;
            spot::delete(&item.work)
                .and_then(|()| spot.make_shelf())
                .and_then(|()| spot::make_private(&item.work))
                .map_err(io("create", item.work.display()))?;
            let is_absent = !spot::exists(&item.new).map_err(io("examine", item.new.display()))?;
            let is_other = |kept: &KeptCopy| kept.name != item.name;
            // The disk was empty, or the version is older than its mount point.
            let is_empty =
                is_absent && item.part_of.is_some() && item.returning.as_ref().is_some_and(is_other);
            journal.items[index].new = match is_empty {
                true => self
                    .table
                    .make_empty(&item, &item.work)
                    .map(|()| item.work.clone())?,
                false => copy(&item.new, &item.work)?,
            };
            self.save(&mut journal)?;
        }
        Ok(())
    }

    /// Follows the renames of a switch, and may be repeated. A copy that cannot leave stays valid where it is.
    pub(super) fn move_kept_away(&self, journal: &Journal) {
        for item in &journal.items {
            if let Err(error) = self.table.move_off_mount(item) {
                tracing::warn!(volume = item.name, %error, "could not move a kept version out of its mount point");
            }
        }
    }
}

impl VolumeTable {
    fn move_off_mount(&self, item: &Item) -> Result<()> {
        let Some(spot) = item.spot.as_ref().filter(|spot| spot.is_exposed) else {
            return Ok(());
        };
        let Ok(kept) = self.kept_copy(&item.name, item.until) else {
            return Ok(());
        };
        let entry = Path::new(&kept.location).file_name().unwrap_or_default();
        let (inside, outside) = (spot.shelf.join(entry), self.notes_directory().join(entry));
        if self.files_of(&kept) == inside {
            check_spare_at(self.directory(), bytes_of(&inside).saturating_mul(SPARE_DIVISOR))?;
            // The next start deletes it, if the daemon dies meanwhile.
            let staged = self.driver().stage("kept", BTreeMap::new()).map_err(error)?;
            let copied = copy(&inside, &staged.path())?;
            spot::delete(&outside)
                .and_then(|()| file::rename(&copied, &outside))
                .map_err(io("create", outside.display()))?;
            self.set_location(&kept, &outside)?;
        }
        spot::delete(&inside).map_err(io("remove", inside.display()))
    }
}

/// Refuses a kept version that would not fit on its folder's disk, before anything is stopped for it.
pub(super) fn check_return(item: &Item) -> Result<()> {
    match is_away(item) {
        true => check_spare_at(above(&item.work), bytes_of(&item.new)),
        false => Ok(()),
    }
}

/// Whether the item's new data is a kept copy that no rename can make live.
fn is_away(item: &Item) -> bool {
    let is_elsewhere = |spot: &spot::Spot| !item.new.starts_with(&spot.shelf);
    item.returning.is_some() && item.spot.as_ref().is_some_and(is_elsewhere)
}

/// Copies a tree or a file durably into the empty directory `target`. Returns the copy: `target`, or its only entry.
fn copy(source: &Path, target: &Path) -> Result<PathBuf> {
    if !source.is_symlink() && source.is_dir() {
        return copy_directory(source, target).map(|()| target.to_owned());
    }
    // An archive's top is a directory.
    let wrapper = PathBuf::from(format!("{}.linked", source.display()));
    let copied = file::remove_directory(&wrapper)
        .and_then(|()| spot::make_private(&wrapper))
        .and_then(|()| fs::hard_link(source, wrapper.join(SINGLE_FILE)))
        .map_err(io("link", source.display()))
        .and_then(|()| copy_directory(&wrapper, target));
    file::remove_directory(&wrapper).map_err(io("remove", wrapper.display()))?;
    copied.map(|()| target.join(SINGLE_FILE))
}

/// Durably, with all attributes, and within the spare space of the target's disk.
pub(super) fn copy_directory(source: &Path, target: &Path) -> Result<()> {
    let (top, into) = (open(source)?, open(target)?);
    std::thread::scope(|scope| {
        let (reader, writer) = std::io::pipe().map_err(io("create", "a pipe"))?;
        let write = move || archive::backup(top.as_fd(), BTreeMap::new(), writer).map(drop);
        let thread = std::thread::Builder::new().name("archive".into());
        let writer = thread
            .spawn_scoped(scope, write)
            .map_err(io("start a thread", "for an archive"))?;
        archive::restore(into.as_fd(), within_spare_at(above(target), reader)).map_err(archive_error)?;
        writer
            .join()
            .map_err(|_| Error::system("the copy has failed"))?
            .map_err(archive_error)
    })
}

/// About the disk space of a tree or a file, without the kept versions in it.
pub(super) fn bytes_of(path: &Path) -> u64 {
    match path.symlink_metadata() {
        Ok(found) if found.is_dir() => File::open(path).map_or(0, |top| archive::data_bytes(top.as_fd())),
        found => found.map_or(0, |found| found.len().min(found.blocks() * 512)),
    }
}
