//! The new copies of a restore, up to the switch.

use super::hash;
use super::journal::{Item, Journal, Phase, Restoring};
use super::spot::{self, shown};
use crate::error::{Error, Result, io};
use crate::space::{check_working, spare_at};
use crate::table::{VolumeTable, error};
use shoal_api_backend::Class;
use shoal_api_types::backup::{KeptCopy, Replace};
use shoal_node_drivers_volumes::Volumes as Driver;
use shoal_node_os::file;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A volume or host path that a restore gives other contents.
#[derive(Clone, Default)]
pub struct Wanted {
    pub name: String,
    /// The part of it; empty for all.
    pub path: String,
    /// An existing volume keeps its own labels and options.
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    pub replace: Replace,
    /// Its present files are not the live data, which is on another node.
    pub is_outdated: bool,
    /// The new data is this entry of the directory that is filled.
    pub entry: Option<String>,
    /// The new data is the kept copy with this time, and nothing is filled.
    pub kept: Option<i64>,
    /// The relative paths that the version omits on purpose. They stay in the live data.
    pub excluded: Vec<PathBuf>,
    /// For [`Restoring::add_copy`]: the relative paths whose files are in other directories, from the top down.
    pub parts: Vec<(PathBuf, PathBuf)>,
}

/// A copy that is not filled yet.
#[derive(Clone)]
pub struct NewCopy {
    pub name: String,
    pub directory: PathBuf,
    /// It is for a disk inside the wanted data of this name, and gets this path of that as its entry.
    pub part_of: Option<(String, PathBuf)>,
    /// The relative paths that it must not get, because they are on other disks.
    pub inner: Vec<PathBuf>,
    /// It may only be filled after [`Restoring::lock`], once its users have stopped.
    pub is_deferred: bool,
}

impl NewCopy {
    /// The free space beyond the reserve of its file system.
    pub fn spare_bytes(&self) -> Result<u64> {
        // The directory itself would report a volume's size limit.
        spare_at(above(&self.directory))
    }

    /// Fails if its disk is read-only or returns I/O errors.
    pub fn check_disk(&self) -> Result<()> {
        check_working(above(&self.directory))
    }
}

impl Restoring {
    /// Adds all or none. Data that the restore has already, also as a part of a folder, is not added again.
    pub fn add(&self, wanted: Vec<Wanted>, stops: bool) -> Result<Vec<NewCopy>> {
        let mut journal = self.journal()?;
        if journal.phase >= Phase::Switching {
            // A leader whose clock is behind may reuse the id of a finished restore.
            let is_repeated = |wanted: &Wanted| {
                journal
                    .items
                    .iter()
                    .any(|item| contains(&item.name, &wanted.name))
            };
            return match wanted.iter().all(is_repeated) {
                true => Ok(Vec::new()),
                false => Err(Error::conflict(
                    "another restore has had the same id: repeat the command",
                )),
            };
        }
        let names: Vec<String> = wanted.iter().map(|wanted| wanted.name.clone()).collect();
        let mut covered = Vec::new();
        for wanted in wanted {
            if journal
                .items
                .iter()
                .any(|item| contains(&item.name, &wanted.name))
            {
                continue;
            }
            if !stops {
                self.table.check_unused(&wanted.name)?;
            }
            covered.extend(
                journal
                    .items
                    .extract_if(.., |item| contains(&wanted.name, &item.name)),
            );
            let item = self.item(wanted)?;
            let inner = self.inner_items(&item)?;
            journal.items.push(item);
            journal.items.extend(inner);
        }
        journal.stops = stops;
        self.supersede(&mut journal)?;
        self.save(&mut journal)?;
        self.delete_copies(&covered)?;
        let open = journal
            .items
            .into_iter()
            .filter(|item| !item.is_filled && names.contains(item.whole()));
        Ok(open
            .map(|item| NewCopy {
                inner: item.inner().to_vec(),
                part_of: item.part_of,
                name: item.name,
                directory: item.work,
                is_deferred: item.is_deferred,
            })
            .collect())
    }

    fn item(&self, mut wanted: Wanted) -> Result<Item> {
        let Some(until) = wanted.kept else {
            return self.item_from(wanted, None);
        };
        let copy = self.table.kept_copy(&wanted.name, until)?;
        wanted.excluded = self.table.excluded_from(&copy)?;
        let files = self.table.files_of(&copy);
        self.item_from(wanted, Some((copy, files)))
    }

    /// `returning` is a kept copy, and its files that become live.
    pub(super) fn item_from(&self, wanted: Wanted, returning: Option<(KeptCopy, PathBuf)>) -> Result<Item> {
        let (table, name) = (&self.table, &wanted.name);
        let (spot, base) = (
            table
                .spot(name, &wanted.path)?
                .map(|spot| spot.sparing(&wanted.excluded)),
            format!("{}-{}", self.id, hash(name)),
        );
        let work = match &spot {
            Some(spot) => spot.shelf.join(format!("new-{base}")),
            None => {
                Driver::check_name(name).map_err(error)?;
                table.journals_directory().join(base)
            }
        };
        check_working(above(&work))?;
        let (returning, files) = returning.unzip();
        let (labels, options) = match table.get(name) {
            Ok(old) => (old.labels, old.options),
            Err(_) => (wanted.labels, wanted.options),
        };
        let item = Item {
            new: match (files, &wanted.entry) {
                (Some(files), _) => files,
                (None, Some(entry)) => work.join(entry),
                (None, None) => work.clone(),
            },
            // A running container could redirect the writes into an exposed shelf.
            is_deferred: wanted.replace == Replace::Discard
                || (spot.as_ref().is_some_and(|spot| spot.is_exposed)
                    && !table.running_with(name, |_| true).is_empty()),
            is_filled: returning.is_some(),
            is_outdated: wanted.is_outdated,
            until: 0,
            bytes: 0,
            is_cleared: false,
            part_of: None,
            excluded: wanted.excluded,
            name: wanted.name,
            path: wanted.path,
            replace: wanted.replace,
            spot,
            labels,
            options,
            work,
            returning,
        };
        table.check_replaceable(&item)?;
        super::relocate::check_return(&item)?;
        if item.replace == Replace::Discard && !table.kept_inside(&item)?.is_empty() {
            return Err(Error::conflict(format!(
                "--discard-live would delete the kept versions inside {}: see `shoal data ls`, and remove them first",
                item.name
            )));
        }
        Ok(item)
    }

    /// Takes over from the unfinished restores of the same data, with their locks and stopped containers.
    fn supersede(&self, journal: &mut Journal) -> Result<()> {
        let names = journal.names();
        let overlaps = |item: &Item| names.iter().any(|name| contains(name, &item.name));
        for mut old in self.table.journals()? {
            if old.id == self.id || old.phase == Phase::Done || !old.items.iter().any(overlaps) {
                continue;
            }
            let other = self
                .table
                .restoring(Some(old.id))
                .ok()
                .filter(|_| old.phase != Phase::Switching);
            let other = other.ok_or_else(|| {
                Error::conflict("another restore of this data is under way: wait for it, or end it with `shoal data restore NAME --cancel`")
            })?;
            if old.phase > journal.phase {
                journal.phase = old.phase;
            }
            journal.stopped.extend(old.stopped.iter().cloned());
            self.save(journal)?;
            let taken: Vec<_> = old.items.extract_if(.., |item| overlaps(item)).collect();
            old.is_superseded = true;
            match old.items.is_empty() {
                true => other.forget()?,
                false => other.save(&mut old)?,
            }
            other.delete_copies(&taken)?;
        }
        Ok(())
    }

    /// Makes the copies' directories, empty. If one is to discard its live data, deletes that of the whole restore.
    pub fn prepare(&self, copies: &[NewCopy]) -> Result<()> {
        let (table, mut items) = (&self.table, self.journal()?.items);
        items.retain(|item| copies.iter().any(|copy| copy.name == item.name));
        for item in items.iter().filter(|item| item.is_deferred) {
            table.check_untouched(item)?;
        }
        if items.iter().any(|item| item.replace == Replace::Discard) {
            self.discard_live()?;
        }
        for item in items {
            let failed = || io("make room for", shown(&item.name, &item.path));
            spot::delete(&item.work).map_err(failed())?;
            match &item.spot {
                Some(spot) => spot
                    .make_shelf()
                    .and_then(|()| spot::make_private(&item.work))
                    .map_err(failed())?,
                None => table
                    .driver()
                    .create_outside(&item.name, item.options.clone(), &item.work)
                    .map_err(error)?,
            }
        }
        Ok(())
    }

    /// Makes the copy durable.
    pub fn filled(&self, copy: &NewCopy) -> Result<()> {
        let mut journal = self.journal()?;
        for item in journal.items.iter_mut().filter(|item| item.name == copy.name) {
            if !spot::exists(&item.new).map_err(io("examine", item.new.display()))? {
                if item.part_of.is_none() {
                    return Err(Error::not_found(format!(
                        "this version has no {}",
                        shown(&item.name, &item.path)
                    )));
                }
                self.table.make_empty(item, &item.new)?;
            }
            file::sync_file_system(&item.work).map_err(io("sync", item.work.display()))?;
            item.is_filled = true;
            if item.spot.is_some() {
                self.table.check_replaceable(item)?;
            }
        }
        self.save(&mut journal)
    }

    /// Makes a prepared copy an empty directory, with the owner and the mode of the live one.
    pub fn fill_empty(&self, copy: &NewCopy) -> Result<()> {
        for item in self.journal()?.items.iter().filter(|item| item.name == copy.name) {
            self.table.make_empty(item, &item.new)?;
        }
        self.filled(copy)
    }

    /// Adds a filled directory from the disk of the volumes. It is moved if possible.
    pub(crate) fn add_staged(&self, wanted: Wanted, staged: &Path) -> Result<()> {
        if self.table.spot(&wanted.name, "")?.is_some() {
            return self.add_copy(wanted, staged, false);
        }
        for copy in self.add(vec![wanted], false)? {
            file::rename(staged, &copy.directory).map_err(io("create", copy.directory.display()))?;
            self.filled(&copy)?;
        }
        Ok(())
    }

    /// Adds a copy of a directory on this node, and fills it.
    pub fn add_copy(&self, wanted: Wanted, source: &Path, stops: bool) -> Result<()> {
        if source.is_symlink() || !source.is_dir() {
            return Err(Error::invalid("this version is a single file: fetch it with -o"));
        }
        self.table.check_one_disk(&wanted.name)?;
        let parts = wanted.parts.clone();
        let copies = self.add(vec![wanted], stops)?;
        self.prepare(&copies)?;
        for copy in &copies {
            super::relocate::copy_directory(source, &copy.directory)?;
            for (point, files) in &parts {
                let mut place = copy.directory.clone();
                for name in point {
                    place.push(name);
                    spot::make_private(&place).map_err(io("create", place.display()))?;
                }
                super::relocate::copy_directory(files, &place)?;
            }
            self.filled(copy)?;
        }
        Ok(())
    }
}

impl VolumeTable {
    /// The files of a kept copy, and its labels and options.
    pub fn describe_kept(&self, name: &str, until: i64) -> Result<(PathBuf, Wanted)> {
        let copy = self.kept_copy(name, until)?;
        let (labels, options) = self
            .get(&copy.location)
            .map(|volume| (volume.labels, volume.options))
            .unwrap_or_default();
        let parts = self.parts_of(&copy)?.into_iter();
        Ok((
            self.files_of(&copy),
            Wanted {
                parts: parts.map(|(point, part)| (point, self.files_of(&part))).collect(),
                labels,
                options,
                ..Wanted::default()
            },
        ))
    }

    /// Gives `new`, which is the item's directory or an entry to create in it, the owner and the mode of the live one.
    pub(super) fn make_empty(&self, item: &Item, new: &Path) -> Result<()> {
        let imitate = || -> std::io::Result<()> {
            let old = self.live_files(item).symlink_metadata()?;
            if !old.is_dir() {
                return Err(std::io::ErrorKind::NotADirectory.into());
            }
            if new != item.work {
                spot::make_private(new)?;
            }
            std::os::unix::fs::chown(new, Some(old.uid()), Some(old.gid()))?;
            std::fs::set_permissions(new, old.permissions())
        };
        imitate().map_err(io("empty", shown(&item.name, &item.path)))
    }

    pub(super) fn is_occupied(&self, item: &Item) -> Result<bool> {
        match (&item.spot, self.stored(&item.name)) {
            (Some(spot), _) => spot.has_files().map_err(io("examine", spot.live.display())),
            (None, Err(error)) if error.class == Class::NotFound => Ok(false),
            (None, found) => {
                found?;
                let exists = spot::exists(&self.path(&item.name)).map_err(io("examine", &item.name))?;
                Ok(exists && self.has_files(&item.name)?)
            }
        }
    }

    fn check_replaceable(&self, item: &Item) -> Result<()> {
        self.check_complete(&item.name)?;
        let new = item.is_filled.then_some(item.new.as_path());
        if let Some((spot, new)) = item.spot.as_ref().zip(new) {
            spot.check_shape(new)?;
        }
        let loses_nothing = || {
            item.spot
                .as_ref()
                .is_some_and(|spot| spot.is_part_of(new).unwrap_or(false))
        };
        match self.is_occupied(item)? && item.replace == Replace::Refuse && !loses_nothing() {
            true => Err(Error::conflict(format!(
                "{} is not empty",
                shown(&item.name, &item.path)
            ))),
            false => Ok(()),
        }
    }

    /// The last check before live data changes. The class `Unavailable` means that a backup or a copy is reading it.
    pub(super) fn check_untouched(&self, item: &Item) -> Result<()> {
        self.check_unused(&item.name)?;
        self.check_replaceable(item)?;
        let now = self.spot(&item.name, &item.path)?;
        if now.map(|spot| spot.sparing(&item.excluded)) != item.spot {
            return Err(Error::conflict(format!(
                "{} was moved or mounted during the restore",
                item.name
            )));
        }
        self.check_not_pending(&item.name)
            .map_err(|error| Error::unavailable(error.message))
    }
}

fn contains(outer: &str, inner: &str) -> bool {
    Path::new(inner).starts_with(outer)
}

pub(super) fn existing(path: &Path) -> &Path {
    path.ancestors().find(|path| path.exists()).unwrap_or(path)
}

/// The nearest directory above `path` that exists.
pub(super) fn above(path: &Path) -> &Path {
    existing(path.parent().unwrap_or(path))
}

/// Of the nearest path that exists.
pub(super) fn device_of(path: &Path) -> Option<u64> {
    existing(path).metadata().ok().map(|found| found.dev())
}
