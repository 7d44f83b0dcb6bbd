//! One set on disk: exclusive access, its state, and the repeatable application of a committed round.

use crate::data::{archive_error, open};
use crate::error::{Error, Result, io};
use crate::table::{VolumeTable, error};
use parking_lot::{Condvar, Mutex};
use serde::{Deserialize, Serialize};
use shoal_node_drivers_archive as archive;
use shoal_node_os::file;
use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) const PREFIX: &str = ".standby-";
const STATE: &str = ".state.json";
const STATE_BYTES_MAX: usize = 16 << 20;
const ID_BYTES_MAX: usize = 200;
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct State {
    /// Counts the commits.
    pub round: u64,
    pub point: Option<Point>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Point {
    pub metadata: String,
    pub volumes: BTreeMap<String, WholeCopy>,
    /// The volume of each pass in the round's journal.
    pub passes: Vec<String>,
    pub is_activated: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct WholeCopy {
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    pub version: u64,
}

impl State {
    /// Without a point if the file is damaged or somebody has deleted a copy. The next round then repairs the set.
    pub fn read(directory: &Path) -> Result<State> {
        let path = directory.join(STATE);
        let read = || file::read(&path, STATE_BYTES_MAX as u64).map_err(io("read", path.display()));
        let text = read()?;
        let state = text.as_ref().and_then(|text| serde_json::from_slice(text).ok());
        let state: State = state.unwrap_or_default();
        let point = state.point.iter().filter(|point| !point.is_activated);
        for name in point.flat_map(|point| point.volumes.keys()) {
            if !exists(&directory.join(name))? {
                // A commit or an activation may have removed it meanwhile.
                return match read()? == text {
                    true => Ok(State {
                        round: state.round,
                        point: None,
                    }),
                    false => State::read(directory),
                };
            }
        }
        Ok(state)
    }

    pub fn has_whole(&self, name: &str) -> bool {
        self.point
            .as_ref()
            .is_some_and(|point| point.volumes.contains_key(name))
    }

    pub fn is_activated(&self) -> bool {
        self.point.as_ref().is_some_and(|point| point.is_activated)
    }
}

/// By set: its [`Turn::partial`], or `None` during a turn.
#[derive(Default)]
pub(crate) struct Turns {
    sets: Mutex<BTreeMap<String, Option<BTreeMap<String, u64>>>>,
    ended: Condvar,
}

/// Exclusive access to a set.
pub(super) struct Turn {
    table: VolumeTable,
    id: String,
    /// The versions of partial copies, where known. They are not durable, since the copies are not.
    pub partial: BTreeMap<String, u64>,
}

impl Turn {
    pub fn take(table: &VolumeTable, id: &str) -> Result<Turn> {
        let turns = &table.standby_turns;
        let mut sets = turns.sets.lock();
        turns
            .ended
            .wait_while_for(&mut sets, |sets| sets.get(id) == Some(&None), TURN_TIMEOUT);
        match sets.insert(id.to_owned(), None) {
            Some(None) => Err(Error::unavailable(
                "the standby copy is still busy with an earlier request",
            )),
            partial => Ok(Turn {
                table: table.clone(),
                id: id.to_owned(),
                partial: partial.flatten().unwrap_or_default(),
            }),
        }
    }

    pub fn delete_set(mut self) -> Result<()> {
        self.partial.clear();
        let directory = directory(&self.table, &self.id)?;
        self.table.driver().remove_outside(&directory).map_err(error)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let turns = &self.table.standby_turns;
        match self.partial.is_empty() {
            true => turns.sets.lock().remove(&self.id),
            false => turns
                .sets
                .lock()
                .insert(self.id.clone(), Some(std::mem::take(&mut self.partial))),
        };
        turns.ended.notify_all();
    }
}

/// A set whose committed round is applied.
pub(super) struct Set {
    pub turn: Turn,
    pub directory: PathBuf,
    pub state: State,
}

impl Set {
    pub fn open(table: &VolumeTable, id: &str) -> Result<Set> {
        Set::recovered(Turn::take(table, id)?)
    }

    pub fn recovered(turn: Turn) -> Result<Set> {
        let directory = directory(&turn.table, &turn.id)?;
        let mut set = Set {
            state: State::read(&directory)?,
            directory,
            turn,
        };
        remove(&set.journal(set.state.round + 1))?;
        let journal = set.journal(set.state.round);
        if exists(&journal)? {
            set.apply(&journal)
                .map_err(|e| e.context("apply the last round to the standby copy"))?;
            remove(&journal)?;
        }
        Ok(set)
    }

    /// Creates the set if it is missing. One that was activated begins anew.
    pub fn open_for_copying(table: &VolumeTable, id: &str) -> Result<Set> {
        let mut set = Set::open(table, id)?;
        if set.state.is_activated() {
            // An activation that was given up must not replace volumes later.
            set.publish(&[])?;
        }
        // A stored point that lacks a copy must not become valid again when that copy is created.
        if set.state.point.is_none() || set.state.is_activated() {
            create(&set.directory)?;
            set.save(set.state.round, None)?;
        }
        Ok(set)
    }

    pub fn table(&self) -> &VolumeTable {
        &self.turn.table
    }

    pub fn journal(&self, round: u64) -> PathBuf {
        self.directory.join(format!(".round-{round}"))
    }

    pub fn save(&mut self, round: u64, point: Option<Point>) -> Result<()> {
        let (path, state) = (self.directory.join(STATE), State { round, point });
        let text = serde_json::to_vec(&state).map_err(Error::internal)?;
        if text.len() > STATE_BYTES_MAX {
            return Err(Error::invalid(
                "the names and labels of the volumes exceed 16 MiB",
            ));
        }
        file::replace(&path, &text, 0o600).map_err(io("write", path.display()))?;
        self.state = state;
        Ok(())
    }

    fn apply(&mut self, journal: &Path) -> Result<()> {
        let Some(point) = self.state.point.clone() else {
            return Ok(());
        };
        // A daemon may have been killed before it synced the commit, or the removal of a pass.
        sync(&self.directory)?;
        for (index, name) in point.passes.iter().enumerate() {
            let pass = journal.join(index.to_string());
            if !exists(&pass)? {
                continue;
            }
            let pins = pass.with_extension("pins");
            create(&pins)?;
            sync(journal)?;
            match archive::replay(
                open(&self.directory.join(name))?.as_fd(),
                open(&pins)?.as_fd(),
                open(&pass)?,
            ) {
                Err(error @ (archive::Error::NotFound(_) | archive::Error::Refused(_))) => {
                    tracing::warn!(volume = name, %error, "a standby copy is damaged, and cannot be promoted until its next round");
                    return self.save(self.state.round, None);
                }
                replayed => replayed.map_err(archive_error)?,
            }
            file::remove(&pass).map_err(io("remove", pass.display()))?;
        }
        sync(journal)?;
        for name in names_in(&self.directory).map_err(io("list", self.directory.display()))? {
            if !name.starts_with('.') && !point.volumes.contains_key(&name) {
                self.table()
                    .driver()
                    .remove_outside(&self.directory.join(name))
                    .map_err(error)?;
            }
        }
        Ok(())
    }
}

pub(super) fn directory(table: &VolumeTable, id: &str) -> Result<PathBuf> {
    match id.is_empty() || id.len() > ID_BYTES_MAX || id.contains(['/', '\0']) {
        true => Err(Error::invalid(format!("invalid id of a standby copy: {id:?}"))),
        false => Ok(table.driver().root().join(format!("{PREFIX}{id}"))),
    }
}

pub(super) fn names_in(directory: &Path) -> std::io::Result<Vec<String>> {
    match std::fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        entries => entries?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect(),
    }
}

pub(super) fn exists(path: &Path) -> Result<bool> {
    path.try_exists().map_err(io("examine", path.display()))
}

pub(super) fn create(directory: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.map_err(io("create", directory.display()))
}

pub(super) fn sync(directory: &Path) -> Result<()> {
    file::sync_directory(directory).map_err(io("sync", directory.display()))
}

pub(super) fn remove(directory: &Path) -> Result<()> {
    file::remove_directory(directory).map_err(io("remove", directory.display()))
}
