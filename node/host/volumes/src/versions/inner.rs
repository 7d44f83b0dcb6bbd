//! Folders with disks mounted inside.
//!
//! Each disk is an item of the folder's restore, and is treated like a folder that is a mount point. The folder's own entries move
//! around the mount points. A disk's kept copy is a part of the folder's, and is listed only without that.

use super::fill::Wanted;
use super::journal::{Item, Restoring};
use super::kept::records;
use super::spot::shown;
use crate::error::{Error, Result, io};
use crate::host_paths::mount_table;
use crate::table::VolumeTable;
use shoal_api_types::backup::{KeptCopy, Replace};
use shoal_node_core_host::binds;
use std::path::{Path, PathBuf};

/// The reason of a kept part.
pub(super) const INNER_DISK: &str = "inner disk";

impl Restoring {
    /// The items for the disks inside `outer`, apart from the excluded ones.
    pub(super) fn inner_items(&self, outer: &Item) -> Result<Vec<Item>> {
        let mut points = outer.inner().to_vec();
        points.retain(|point| !outer.excluded.contains(point));
        let parts = outer.returning.as_ref().map(|copy| self.table.parts_of(copy));
        let parts = parts.transpose()?.unwrap_or_default();
        let top = Path::new(&outer.name).join(&outer.path);
        for (point, part) in &parts {
            // Its files would land where the next mount covers them.
            if !points.contains(point) || self.table.kept_copy(&part.name, part.until).is_err() {
                return Err(Error::conflict(format!(
                    "a part of this version belongs to the disk of {}, and is kept as {}: mount that disk",
                    part.name, part.location
                )));
            }
        }
        self.table.check_inner_disks(outer)?;
        if outer.replace == Replace::Discard && !outer.inner().is_empty() {
            return Err(Error::conflict(format!(
                "--discard-live does not delete across the disks mounted in {}: omit it, or name a path on one disk",
                shown(&outer.name, &outer.path)
            )));
        }
        let item = |point: &PathBuf| {
            let excluded = outer
                .excluded
                .iter()
                .filter_map(|path| path.strip_prefix(point).ok());
            let wanted = Wanted {
                name: top.join(point).display().to_string(),
                replace: outer.replace,
                is_outdated: outer.is_outdated,
                entry: point.file_name().map(|name| name.display().to_string()),
                excluded: excluded.map(Path::to_owned).collect(),
                ..Wanted::default()
            };
            // A version without a part for this disk has its files, if any, in the nearest copy above.
            let returning = outer.returning.as_ref().map(|whole| {
                let (copy, rest) = holder(whole, &parts, point);
                (
                    copy.clone(),
                    self.table.files_of(copy).join(rest).components().collect(),
                )
            });
            Ok(Item {
                part_of: Some((outer.name.clone(), point.clone())),
                ..self.item_from(wanted, returning)?
            })
        };
        points.iter().map(item).collect()
    }
}

impl VolumeTable {
    /// The parts of a kept copy with their paths in it, also those whose disk is absent.
    pub(super) fn parts_of(&self, copy: &KeptCopy) -> Result<Vec<(PathBuf, KeptCopy)>> {
        let notes: Vec<KeptCopy> = records(&self.notes_directory())?;
        let placed = |part: KeptCopy| Some((place_in(copy, &part)?.to_owned(), part));
        let mut parts: Vec<_> = notes.into_iter().filter_map(placed).collect();
        parts.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(parts)
    }

    /// Without a disk that was in the folder, its files would land where the next mount covers them.
    fn check_inner_disks(&self, item: &Item) -> Result<()> {
        let Some(spot) = &item.spot else {
            return Ok(());
        };
        let mounts = mount_table().map_err(io("read", "the mount table"))?;
        let is_lost = |point: &String| {
            (spot.live.starts_with(point) || Path::new(point).starts_with(&spot.live))
                && binds::mounts(&mounts).all(|mount| mount.point != *point)
        };
        let known = self.origin(&item.name).unwrap_or_default();
        known.inner.into_iter().find(is_lost).map_or(Ok(()), |point| {
            Err(Error::conflict(format!(
                "{} needs the disk of {point}: mount that disk, or a working one in its place",
                shown(&item.name, &item.path)
            )))
        })
    }

    /// For what handles only one file system.
    pub(super) fn check_one_disk(&self, name: &str) -> Result<()> {
        match self.spot(name, "")?.and_then(|mut spot| spot.inner.pop()) {
            Some(point) => Err(Error::conflict(format!(
                "{name} has another file system mounted in it, at {}",
                point.display()
            ))),
            None => Ok(()),
        }
    }
}

/// The path of `part` in `whole`, if it is a part of that.
pub(super) fn place_in<'a>(whole: &KeptCopy, part: &'a KeptCopy) -> Option<&'a Path> {
    let top = Path::new(&whole.name).join(&whole.path);
    let rest = Path::new(&part.name).strip_prefix(top).ok()?;
    (part.reason == INNER_DISK && part.until == whole.until && rest != Path::new("")).then_some(rest)
}

/// The copy that has `path`, and the path in that copy. `parts` is sorted.
pub(super) fn holder<'a>(
    whole: &'a KeptCopy,
    parts: &'a [(PathBuf, KeptCopy)],
    path: &'a Path,
) -> (&'a KeptCopy, &'a Path) {
    let inside = |(point, part): &'a (PathBuf, KeptCopy)| Some((part, path.strip_prefix(point).ok()?));
    parts.iter().rev().find_map(inside).unwrap_or((whole, path))
}
