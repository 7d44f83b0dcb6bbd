//! Sets data aside for a restore, promotion, reset or move, and lists, reads and removes what was kept.

use super::inner::{holder, place_in};
use super::spot::{self, Spot};
use super::{hash, seconds};
use crate::data::{Tar, archive_error, open};
use crate::error::{Error, Result, blocking, io};
use crate::table::{LOCAL, VolumeTable, error};
use crate::{browse, pipe};
use serde::de::DeserializeOwned;
use shoal_api_types::backup::KeptCopy;
use shoal_api_types::event::STACK;
use shoal_node_drivers_archive as archive;
use shoal_node_drivers_volumes::Mark;
use shoal_node_os::file;
use std::collections::BTreeSet;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use tokio_util::sync::CancellationToken;

const UNTIL: &str = ".until";
/// Leaves room for the time, and for the prefix that a volume's directory gets when it is removed.
const STEM_CHARS_MAX: usize = 220;
const RECORD_BYTES_MAX: u64 = 16 << 20;

impl VolumeTable {
    /// The kept volumes, sorted by name. Reads no disk.
    pub fn retired(&self) -> Vec<String> {
        let names = self.driver().list().into_iter().map(|volume| volume.name);
        names.filter(|name| self.is_retired(name)).collect()
    }

    pub(crate) fn is_retired(&self, name: &str) -> bool {
        name.contains(UNTIL) && self.mark(name).is_some_and(|mark| mark.is_retired())
    }

    /// Oldest first.
    pub fn retired_as(&self, name: &str) -> Vec<String> {
        let (mut retired, stem) = (self.retired(), stem(name));
        retired.retain(|kept| kept.starts_with(&stem));
        retired
    }

    pub(crate) fn retirement_name(name: &str, until: i64) -> String {
        format!("{}{until}", stem(name))
    }

    /// The first time from `until` on that no kept copy of `names` has.
    pub(crate) fn free_time(&self, names: &[String], mut until: i64) -> i64 {
        let is_taken = |name: &String, until| {
            self.get(&Self::retirement_name(name, until)).is_ok() || self.note(name, until).exists()
        };
        while names.iter().any(|name| is_taken(name, until)) {
            until += 1;
        }
        until
    }

    /// Oldest first.
    pub fn kept(&self) -> Result<Vec<KeptCopy>> {
        let all = self.kept_with_parts()?;
        let is_whole = |copy: &&KeptCopy| all.iter().all(|other| place_in(other, copy).is_none());
        Ok(all.iter().filter(is_whole).cloned().collect())
    }

    /// The `.shoal-kept` directories that have kept versions, without symbolic links. Reads none of their disks.
    pub fn kept_shelves(&self) -> Result<BTreeSet<PathBuf>> {
        let all: Vec<KeptCopy> = records(&self.notes_directory())?;
        let shelves = all.iter().filter_map(|copy| Path::new(&copy.location).parent());
        Ok(shelves
            .filter(|shelf| shelf.ends_with(shoal_api_types::backup::KEPT_DIRECTORY))
            .map(Path::to_owned)
            .collect())
    }

    fn kept_with_parts(&self) -> Result<Vec<KeptCopy>> {
        let mut all: Vec<KeptCopy> = records(&self.notes_directory())?;
        all.retain(|copy| spot::exists(&self.files_of(copy)).unwrap_or(true));
        for location in self.retired() {
            if let Some((name, until)) = location.rsplit_once(UNTIL)
                && let Ok(until) = until.parse()
                && all.iter().all(|copy| copy.location != location)
            {
                all.push(KeptCopy {
                    name: name.to_owned(),
                    until,
                    location,
                    ..KeptCopy::default()
                });
            }
        }
        for copy in &mut all {
            let labels = self
                .get(&copy.location)
                .map(|volume| volume.labels)
                .unwrap_or_default();
            let stack = labels.get(STACK).or(labels.get("com.docker.compose.project"));
            copy.stack = stack.cloned().unwrap_or_default();
        }
        all.sort_by(|a, b| (a.until, &a.name).cmp(&(b.until, &b.name)));
        Ok(all)
    }

    pub(super) fn kept_copy(&self, name: &str, until: i64) -> Result<KeptCopy> {
        let found = self
            .kept_with_parts()?
            .into_iter()
            .find(|copy| copy.name == name && copy.until == until);
        found.ok_or_else(|| Error::not_found(format!("{name} has no such kept version: see `shoal data ls`")))
    }

    /// Sets volumes and host paths aside as one version. Skips those that are missing or arriving.
    pub fn keep(&self, names: &[String], until: i64, reason: &str) -> Result<()> {
        let _turn = self.changing.blocking_lock();
        self.keep_locked(names, self.free_time(names, until), reason)
    }

    /// Needs the lock `changing`. The volumes stay locked even if a running container prevents the rest.
    pub(crate) fn keep_locked(&self, names: &[String], until: i64, reason: &str) -> Result<()> {
        let mut present = Vec::new();
        for name in names {
            // A volume must be locked, wherever its files are.
            let spot = name
                .starts_with('/')
                .then(|| self.check_one_disk(name).and_then(|()| self.spot(name, "")));
            match spot.transpose()?.flatten() {
                Some(spot) if spot.has_files().map_err(io("examine", name))? => {
                    present.push((name, Some(spot)))
                }
                None if self.stored(name).is_ok() && !matches!(self.mark(name), Some(Mark::Incoming(_))) => {
                    self.set_mark(name, Some(Mark::retired()))?;
                    present.push((name, None));
                }
                _ => {}
            }
        }
        present.iter().try_for_each(|(name, _)| self.check_unused(name))?;
        for (name, spot) in present {
            let copy = KeptCopy {
                name: name.clone(),
                until,
                reason: reason.to_owned(),
                ..KeptCopy::default()
            };
            if self.has_own_disk(name) {
                // A dead disk must not hold up a failover.
                if let Err(error) = self.vacate(copy) {
                    tracing::warn!(volume = name, %error, "could not set the files of a volume aside; it stays locked");
                }
                continue;
            }
            self.set_aside(copy, spot.as_ref())?;
            if spot.is_none() {
                self.emit("destroy", name, LOCAL);
            }
        }
        Ok(())
    }

    /// The note comes first, so that no crash hides a kept folder.
    pub(super) fn set_aside(&self, mut copy: KeptCopy, spot: Option<&Spot>) -> Result<()> {
        copy.location = match spot {
            Some(spot) => {
                let base = spot.live.file_name().unwrap_or_default().to_string_lossy();
                let entry = format!("{base:.40}-{:.8}{UNTIL}{}", hash(&copy.name), copy.until);
                spot.shelf.join(entry).display().to_string()
            }
            None => Self::retirement_name(&copy.name, copy.until),
        };
        let (name, kept) = (&copy.name, &copy.location);
        // A promotion writes no note, because it has to work on a full disk.
        if spot.is_some() || !copy.reason.is_empty() {
            match save(&self.note(name, copy.until), &copy) {
                // A volume is listed without one too.
                Err(error) if spot.is_none() && crate::space::is_full(&error) => {}
                saved => saved?,
            }
        }
        match spot {
            Some(spot) => spot
                .move_to(Path::new(kept))
                .map_err(io("set aside", spot.live.display()))?,
            None => {
                let mut labels = self.get(name)?.labels;
                // Compose would take it for the live volume.
                labels.remove("com.docker.compose.volume");
                self.set_mark(name, Some(Mark::retired()))?;
                self.driver().rename(name, kept, labels).map_err(error)?;
                self.emit("create", kept, LOCAL);
                self.locks.changed.send_replace(());
            }
        }
        tracing::warn!(volume = name, kept_as = kept, "kept data that was replaced");
        Ok(())
    }

    /// Returns what it has removed.
    pub fn remove_kept(&self, is_meant: impl Fn(&KeptCopy) -> bool) -> Result<Vec<KeptCopy>> {
        let mut all = self.kept()?;
        all.retain(is_meant);
        for copy in &all {
            let mut turn = Some(self.changing.blocking_lock());
            self.check_removable(copy)?;
            self.check_not_pending(&copy.location)?;
            // A part whose disk is absent keeps its note, and is listed by itself when the disk is back.
            let mut parts = self.kept_with_parts()?;
            parts.retain(|part| place_in(copy, part).is_some());
            parts.iter().try_for_each(|part| self.check_removable(part))?;
            // A folder's deletion takes long, and must not delay containers.
            turn.take_if(|_| copy.location.starts_with('/'));
            self.delete_kept(copy)?;
            parts.iter().try_for_each(|part| self.delete_kept(part))?;
            tracing::info!(
                volume = copy.name,
                kept_as = copy.location,
                "removed a kept version"
            );
        }
        Ok(all)
    }

    fn check_removable(&self, copy: &KeptCopy) -> Result<()> {
        let is_folder = copy.location.starts_with('/');
        let why = match is_folder
            .then(|| self.containers_inside(&copy.location).pop())
            .flatten()
        {
            Some(user) => format!("is mounted by the container {}: remove that first", user.name),
            None if self.is_in_restore(copy)? => "is part of an unfinished restore".to_owned(),
            None => return Ok(()),
        };
        Err(Error::conflict(format!(
            "version {} of {} {why}",
            copy.version(),
            copy.name
        )))
    }

    /// Removes the copies whose time is over, and if less than `needed` bytes are spare, all that have such a time.
    pub fn expire_kept(&self, needed: u64) -> Result<()> {
        let notes: Vec<KeptCopy> = records(&self.notes_directory())?;
        for copy in notes.iter().filter(|copy| !copy.location.starts_with('/')) {
            let _turn = self.changing.blocking_lock();
            // After `volume rm`.
            if self.get(&copy.location).is_err() {
                self.delete_kept(copy)?;
            }
        }
        // After a crash during its removal.
        for copy in notes
            .iter()
            .filter(|copy| copy.location.starts_with('/') && doomed(copy).exists())
        {
            self.delete_kept(copy)?;
        }
        if notes.iter().all(|copy| copy.expires.is_none()) {
            return Ok(());
        }
        let is_short = |copy: &KeptCopy| {
            self.files_of(copy)
                .parent()
                .is_some_and(|place| crate::space::spare_at(place).is_ok_and(|spare| spare <= needed))
        };
        self.remove_kept(|copy| {
            copy.expires
                .is_some_and(|time| time.seconds <= seconds() || is_short(copy))
                && self.check_removable(copy).is_ok()
                && notes.iter().all(|part| {
                    place_in(copy, part).is_none()
                        || (part.expires.is_some() && self.check_removable(part).is_ok())
                })
        })
        .map(drop)
    }

    pub(super) fn delete_kept(&self, copy: &KeptCopy) -> Result<()> {
        let (location, note) = (&copy.location, self.note(&copy.name, copy.until));
        let mut remains = None;
        if self.is_retired(location) {
            remains = self.driver().remove_now(location).map_err(error)?;
            self.emit("destroy", location, LOCAL);
            self.locks.changed.send_replace(());
        } else if location.starts_with('/') {
            // No half-deleted copy may be listed.
            let doomed = doomed(copy);
            if spot::exists(Path::new(location)).map_err(io("examine", location))? {
                file::rename(Path::new(location), &doomed).map_err(io("remove", location))?;
            }
            spot::delete(&doomed).map_err(io("remove", doomed.display()))?;
        }
        file::remove(&note).map_err(io("remove", note.display()))?;
        remains.map_or(Ok(()), |path| {
            Err(Error::conflict(format!(
                "could not delete all files of {location}, as if one is immutable or a mount point: the daemon's log has the cause; \
                 delete {} yourself",
                path.display()
            )))
        })
    }

    /// One file, or with an empty `path` all of the copy: a directory as an archive.
    pub async fn read_kept(&self, name: &str, until: i64, path: &str) -> Result<Tar> {
        let (table, name, path) = (self.clone(), name.to_owned(), path.to_owned());
        let (top, path) = blocking(move || {
            let copy = table.kept_copy(&name, until)?;
            let rest = Path::new(&path).strip_prefix(&copy.path);
            let rest = rest.map_err(|_| Error::not_found(format!("this version has only {}", copy.path)))?;
            let parts = table.parts_of(&copy)?;
            if let Some((_, part)) = parts.first().filter(|_| rest == Path::new("")) {
                return Err(Error::invalid(format!(
                    "this version has a part from the disk of {}: name a file, or copy all of it with --as",
                    part.name
                )));
            }
            let (holder, rest) = holder(&copy, &parts, rest);
            if holder.name != copy.name && rest == Path::new("") {
                return Err(Error::invalid(format!(
                    "could not read {path}: it is not a regular file"
                )));
            }
            let files = table.files_of(holder);
            match files.parent().zip(files.file_name()) {
                Some((parent, base)) if files.is_symlink() || !files.is_dir() => {
                    Ok((open(parent)?, base.display().to_string()))
                }
                _ => Ok((open(&files)?, rest.display().to_string())),
            }
        })
        .await?;
        if !path.is_empty() {
            return browse::read(top, &path, CancellationToken::new()).await;
        }
        pipe::produce(CancellationToken::new(), move |out| {
            archive::backup(top.as_fd(), Default::default(), out)
                .map(drop)
                .map_err(archive_error)
        })
    }

    pub(super) fn check_unused(&self, name: &str) -> Result<()> {
        self.running_with(name, |_| true).first().map_or(Ok(()), |user| {
            Err(Error::conflict(format!(
                "{} is in use by the running container {}",
                spot::shown(name, ""),
                user.name
            )))
        })
    }

    pub(super) fn files_of(&self, copy: &KeptCopy) -> PathBuf {
        match copy.location.starts_with('/') {
            true => PathBuf::from(&copy.location),
            false => self.path(&copy.location),
        }
    }

    pub(super) fn notes_directory(&self) -> PathBuf {
        self.directory().join(".kept")
    }

    pub(super) fn note(&self, name: &str, until: i64) -> PathBuf {
        self.notes_directory()
            .join(format!("{}.{until}.json", hash(name)))
    }
}

fn doomed(copy: &KeptCopy) -> PathBuf {
    format!("{}.removed", copy.location).into()
}

fn stem(name: &str) -> String {
    format!("{name:.STEM_CHARS_MAX$}{UNTIL}")
}

pub(super) fn save(path: &Path, record: &impl serde::Serialize) -> Result<()> {
    let text = serde_json::to_vec(record).map_err(Error::internal)?;
    spot::make_private(path.parent().unwrap_or(path))
        .and_then(|()| file::replace(path, &text, 0o600))
        .map_err(io("write", path.display()))
}

/// The JSON files of a directory that may not exist. A damaged one does not hide the others.
pub(super) fn records<T: DeserializeOwned>(directory: &Path) -> Result<Vec<T>> {
    let read = || -> std::io::Result<Vec<T>> {
        let mut all = Vec::new();
        if !spot::exists(directory)? {
            return Ok(all);
        }
        for entry in std::fs::read_dir(directory)? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "json")
                && let Some(text) = file::read(&path, RECORD_BYTES_MAX)?
            {
                match serde_json::from_slice(&text) {
                    Ok(record) => all.push(record),
                    Err(error) => {
                        tracing::warn!(path = %path.display(), %error, "could not parse a record of a version")
                    }
                }
            }
        }
        Ok(all)
    };
    read().map_err(io("read", directory.display()))
}
