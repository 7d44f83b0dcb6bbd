//! What a node has done of a restore, so that it can finish or undo it after a crash.

use super::kept::{records, save};
use super::seconds;
use super::spot::{self, Spot};
use crate::error::{Error, Result, io};
use crate::space::is_full;
use crate::table::{VolumeTable, error};
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::{KeptCopy, Replace};
use shoal_node_os::file;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// How long a journal waits for its leader, which may be filling other nodes. A finished one protects its volumes as long.
const IDLE_SECONDS_MAX: i64 = 24 * 3600;
/// The same while containers are stopped for it.
const STOPPED_SECONDS_MAX: i64 = 120;

#[derive(Clone, Copy, Default, PartialEq, PartialOrd, Serialize, Deserialize)]
pub(super) enum Phase {
    #[default]
    Filling,
    /// From here until `Done`, no container starts with the data.
    Locked,
    /// Live data was deleted. Only another restore or the user ends this.
    Discarded,
    /// It can only be finished.
    Switching,
    Done,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Journal {
    pub id: i64,
    pub phase: Phase,
    pub saved_at: i64,
    pub items: Vec<Item>,
    /// It may stop plain containers.
    pub stops: bool,
    /// Those that it has yet to start again.
    pub stopped: BTreeSet<String>,
    /// A later restore has taken some of its items.
    pub is_superseded: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Item {
    pub name: String,
    pub path: String,
    pub spot: Option<Spot>,
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    pub replace: Replace,
    pub is_outdated: bool,
    /// The time of the version that it keeps, from the switch on.
    pub until: i64,
    /// The directory that is filled.
    pub work: PathBuf,
    /// Becomes the live data: `work`, an entry of it, or the files of `returning`.
    pub new: PathBuf,
    pub returning: Option<KeptCopy>,
    pub excluded: Vec<PathBuf>,
    /// It is filled once its users have stopped.
    pub is_deferred: bool,
    pub is_filled: bool,
    /// The space that a verified snapshot needs.
    pub bytes: u64,
    /// The old files have left the spot.
    pub is_cleared: bool,
    /// It is a disk inside the item of this name, at this relative path.
    pub part_of: Option<(String, PathBuf)>,
}

impl Item {
    /// The name that the restore was asked for.
    pub fn whole(&self) -> &String {
        self.part_of.as_ref().map_or(&self.name, |(name, _)| name)
    }

    pub fn inner(&self) -> &[PathBuf] {
        self.spot.as_ref().map_or(&[], |spot| &spot.inner)
    }
}

impl Journal {
    pub fn names(&self) -> Vec<String> {
        self.items.iter().map(|item| item.name.clone()).collect()
    }

    fn needs_attention(&self) -> bool {
        let idle = seconds() - self.saved_at;
        match self.phase {
            Phase::Discarded => false,
            Phase::Switching => true,
            Phase::Done => !self.stopped.is_empty() || idle > IDLE_SECONDS_MAX,
            _ if self.id < 0 || self.is_superseded => true,
            _ if self.items.iter().any(|item| !item.is_filled && !item.is_deferred) => true,
            _ if self.stopped.is_empty() => idle > IDLE_SECONDS_MAX,
            _ => idle > STOPPED_SECONDS_MAX,
        }
    }
}

/// Exclusive access to one restore.
pub struct Restoring {
    pub(super) table: VolumeTable,
    pub(super) id: i64,
}

impl Drop for Restoring {
    fn drop(&mut self) {
        self.table.locks.restoring.lock().remove(&self.id);
    }
}

impl VolumeTable {
    /// A restore without an id has no leader, and is finished or undone through this handle. Does not block.
    pub fn restoring(&self, id: Option<i64>) -> Result<Restoring> {
        let id = id.unwrap_or_else(|| -1 - i64::from(rand::random::<u32>()));
        let is_free = self.locks.restoring.lock().insert(id);
        match is_free {
            true => Ok(Restoring {
                table: self.clone(),
                id,
            }),
            false => Err(Error::unavailable(
                "the node is still busy with an earlier step of this restore",
            )),
        }
    }

    /// The restores that were interrupted or forgotten, for [`Restoring::settle`].
    pub fn abandoned_restores(&self) -> Result<Vec<Restoring>> {
        let due = self.journals()?.into_iter().filter(Journal::needs_attention);
        let idle = due.filter_map(|journal| self.restoring(Some(journal.id)).ok());
        Ok(idle
            .filter(|idle| idle.journal().is_ok_and(|journal| journal.needs_attention()))
            .collect())
    }

    /// Unlocks the data of the unfinished restores of `names`, whatever has become of it. Returns whether there were any.
    pub fn cancel_restores(&self, names: &[String]) -> Result<bool> {
        let mut all = self.journals()?;
        all.retain(|journal| {
            journal.phase != Phase::Done && journal.items.iter().any(|item| names.contains(&item.name))
        });
        for journal in &all {
            let restoring = self.restoring(Some(journal.id))?;
            restoring.delete_copies(&journal.items)?;
            restoring.forget()?;
        }
        Ok(!all.is_empty())
    }

    /// The data of the unfinished and recent restores. Its user may not exist yet, and would get an empty volume after a prune.
    pub(crate) fn recently_restored(&self) -> Result<BTreeSet<String>> {
        let mut all = self.journals()?;
        // A later volume of the same name is not the restore's.
        let is_filled = |name: &str| self.driver().get(name).is_ok_and(|volume| volume.filled);
        for journal in all.iter_mut().filter(|journal| journal.phase == Phase::Done) {
            journal.items.retain(|item| is_filled(&item.name));
        }
        Ok(all.iter().flat_map(Journal::names).collect())
    }

    /// Locks the data of unfinished restores, and no other.
    pub(crate) fn lock_restored(&self) -> Result<()> {
        let _turn = self.locks.journals.lock();
        let mut all = self.journals()?;
        all.retain(|journal| !matches!(journal.phase, Phase::Filling | Phase::Done));
        *self.locks.replacing.lock() = all.iter().flat_map(Journal::names).collect();
        Ok(())
    }

    /// Whether an unfinished restore is making the copy live, or is setting it aside.
    pub(super) fn is_in_restore(&self, copy: &KeptCopy) -> Result<bool> {
        let has = |journal: &Journal| {
            journal.items.iter().any(|item| {
                (item.name == copy.name && item.until == copy.until)
                    || item
                        .returning
                        .as_ref()
                        .is_some_and(|other| other.location == copy.location)
            })
        };
        let all = self.journals()?;
        Ok(all
            .iter()
            .any(|journal| journal.phase != Phase::Done && has(journal)))
    }

    pub(super) fn journals(&self) -> Result<Vec<Journal>> {
        // In this order, because a journal leaves the spare directory after it was saved in the other.
        let spare = self.spare_journals.as_ref().map(|directory| records(directory));
        let mut all: Vec<Journal> = spare.transpose()?.unwrap_or_default();
        let mut durable: Vec<Journal> = records(&self.journals_directory())?;
        durable.retain(|journal| all.iter().all(|newer| newer.id != journal.id));
        all.append(&mut durable);
        Ok(all)
    }

    pub(super) fn journals_directory(&self) -> PathBuf {
        self.directory().join(".restores")
    }
}

impl Restoring {
    /// Finishes a switch that has begun, and otherwise deletes the new copies. Returns the containers to start.
    pub fn settle(&self) -> Result<BTreeSet<String>> {
        let mut journal = self.journal()?;
        match journal.phase {
            Phase::Switching => self.switch()?,
            Phase::Done if journal.stopped.is_empty() && journal.needs_attention() => self.forget()?,
            Phase::Done => {}
            Phase::Discarded => return Ok(BTreeSet::new()),
            Phase::Filling | Phase::Locked => {
                journal.items.iter_mut().for_each(|item| item.is_filled = false);
                // A full disk must not prevent the deletion.
                let _ = self.save(&mut journal);
                self.delete_copies(&journal.items)?;
                self.forget()?;
            }
        }
        Ok(journal.stopped)
    }

    /// Follows the start of the containers that [`Self::settle`] has returned.
    pub fn close(&self) -> Result<()> {
        let mut journal = self.journal()?;
        match journal.phase {
            Phase::Done if !journal.stopped.is_empty() => {
                journal.stopped.clear();
                self.save(&mut journal)
            }
            _ => Ok(()),
        }
    }

    /// Whether the live data is no longer as it was.
    pub fn has_changed_data(&self) -> Result<bool> {
        Ok(self.journal()?.phase >= Phase::Discarded)
    }

    /// Empty if none is stored.
    pub(super) fn journal(&self) -> Result<Journal> {
        let found = self
            .table
            .journals()?
            .into_iter()
            .find(|journal| journal.id == self.id);
        Ok(found.unwrap_or_default())
    }

    pub(super) fn save(&self, journal: &mut Journal) -> Result<()> {
        (journal.id, journal.saved_at) = (self.id, seconds());
        // Only the deletion of the live data makes room for it. A switch has to outlast a power cut.
        let may_wait = journal.phase <= Phase::Discarded
            && journal.items.iter().any(|item| item.replace == Replace::Discard);
        match (save(&self.file(), &*journal), self.spare_file()) {
            (Err(error), Some(spare)) if may_wait && is_full(&error) => save(&spare, &*journal)?,
            (saved, spare) => saved.and_then(|()| remove(spare))?,
        }
        self.table.lock_restored()
    }

    pub(super) fn forget(&self) -> Result<()> {
        remove([self.file()].into_iter().chain(self.spare_file()))?;
        self.table.lock_restored()
    }

    pub(super) fn delete_copies(&self, items: &[Item]) -> Result<()> {
        items.iter().try_for_each(|item| match &item.spot {
            Some(_) => spot::delete(&item.work).map_err(io("remove", item.work.display())),
            None => self.table.driver().remove_outside(&item.work).map_err(error),
        })
    }

    fn file(&self) -> PathBuf {
        self.table.journals_directory().join(format!("{}.json", self.id))
    }

    fn spare_file(&self) -> Option<PathBuf> {
        Some(
            self.table
                .spare_journals
                .as_ref()?
                .join(format!("{}.json", self.id)),
        )
    }
}

fn remove(files: impl IntoIterator<Item = PathBuf>) -> Result<()> {
    let mut files = files.into_iter();
    files.try_for_each(|path| file::remove(&path).map_err(io("remove", path.display())))
}
