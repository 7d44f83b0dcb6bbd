//! Makes the new copies of a restore live: all or none, also after a crash.

use super::fill::device_of;
use super::inner::INNER_DISK;
use super::journal::{Item, Journal, Phase, Restoring};
use super::seconds;
use super::spot;
use crate::containers::Container;
use crate::error::{Error, Result, io};
use crate::space::check_for_switch;
use crate::table::{LOCAL, error};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{KeptCopy, Replace};
use shoal_api_types::labels::PROJECT_FILES;
use shoal_node_core_host::project_files::TOP;
use std::path::Path;

/// For what [`Replace::Expire`] keeps.
const KEPT_SECONDS: i64 = 7 * 24 * 3600;

impl Restoring {
    /// The running plain containers that the restore has to stop.
    pub fn users(&self) -> Result<Vec<Container>> {
        let journal = self.journal()?;
        let names = journal
            .names()
            .into_iter()
            .filter(|_| journal.stops && journal.phase < Phase::Switching);
        let mut users: Vec<_> = names
            .flat_map(|name| self.table.running_with(&name, |_| true))
            .filter(|user| !user.is_task)
            .collect();
        users.sort_by(|a, b| a.name.cmp(&b.name));
        users.dedup_by(|a, b| a.name == b.name);
        Ok(users)
    }

    /// Keeps containers from starting with the data, and records those that the caller is about to stop.
    pub fn lock(&self, stopping: Vec<String>) -> Result<()> {
        let mut journal = self.journal()?;
        if journal.items.is_empty() || journal.is_superseded {
            return Err(gone());
        }
        if journal.phase == Phase::Filling {
            journal.phase = Phase::Locked;
        }
        journal.stopped.extend(stopping);
        self.save(&mut journal)
    }

    /// Follows [`Self::lock`], and may be repeated.
    pub fn switch(&self) -> Result<()> {
        let table = &self.table;
        if self.journal()?.phase < Phase::Switching {
            self.fetch_returning()?;
        }
        let turn = table.changing.blocking_lock();
        let mut journal = self.journal()?;
        if journal.phase == Phase::Done {
            return Ok(());
        }
        if journal.phase != Phase::Switching {
            journal.items.iter().try_for_each(|item| self.check(item))?;
            // Halfway, a full disk would leave the services stopped. After a discard they have nothing to return to.
            if journal.items.iter().all(|item| item.replace != Replace::Discard) {
                check_for_switch(table.driver().root(), journal.items.len())?;
            }
            let (names, time) = (journal.names(), if self.id < 0 { seconds() } else { self.id });
            // The version with the restore's time is the way back, and must have only what was live.
            let earlier = (1..time)
                .rev()
                .find(|earlier| table.free_time(&names, *earlier) == *earlier);
            let until = table.free_time(&names, time);
            for item in &mut journal.items {
                item.until = earlier.filter(|_| item.is_outdated).unwrap_or(until);
            }
            journal.phase = Phase::Switching;
            self.save(&mut journal)?;
        }
        for index in 0..journal.items.len() {
            self.switch_item(&mut journal, index)?;
        }
        self.delete_copies(&journal.items)?;
        // Copying takes long, and must not delay other containers.
        drop(turn);
        self.move_kept_away(&journal);
        journal.phase = Phase::Done;
        self.save(&mut journal)?;
        table.locks.changed.send_replace(());
        Ok(())
    }

    /// The names of the restored data, and what was kept of it.
    pub fn outcome(&self) -> Result<(Vec<String>, Vec<KeptCopy>)> {
        let (journal, mut kept) = (self.journal()?, self.table.kept()?);
        kept.retain(|copy| {
            journal
                .items
                .iter()
                .any(|item| item.name == copy.name && item.until == copy.until)
        });
        let wholes = journal.items.into_iter().filter(|item| item.part_of.is_none());
        Ok((wholes.map(|item| item.name).collect(), kept))
    }

    /// Everything that could keep a switch from ending.
    fn check(&self, item: &Item) -> Result<()> {
        let (table, name) = (&self.table, &item.name);
        let new = item
            .new
            .symlink_metadata()
            .ok()
            .filter(|_| item.is_filled)
            .ok_or_else(gone)?;
        table.check_untouched(item)?;
        let is_blocked = match &item.spot {
            // Subvolumes of one btrfs differ too, so the directories above are compared.
            Some(spot) => {
                item.new.parent().and_then(device_of) != device_of(&spot.shelf)
                    || item.new.parent().is_some_and(Path::is_symlink)
            }
            None => {
                // It was kept while the volume had a disk of its own.
                let is_shelved = item
                    .returning
                    .as_ref()
                    .is_some_and(|copy| copy.location.starts_with('/'));
                !new.is_dir()
                    || (is_shelved && device_of(&item.new) != device_of(table.directory()))
                    || (table.get(name).is_err()
                        && table.directory().join(name).read_dir().map_or_else(
                            |error| error.kind() != std::io::ErrorKind::NotFound,
                            |mut entries| entries.next().is_some(),
                        ))
            }
        };
        if is_blocked {
            return Err(Error::conflict(format!(
                "{} cannot become {name}: a file is in the way, or it is on another file system",
                item.new.display()
            )));
        }
        let has_project = table
            .get(name)
            .is_ok_and(|old| old.labels.contains_key(PROJECT_FILES));
        if has_project && item.path.is_empty() && item.new.join(TOP).symlink_metadata().is_err() {
            return Err(Error::invalid(format!(
                "it holds a project's folder as {TOP:?}, which the archive lacks: pack the folder with \
                 `tar -C FOLDER --transform 's,^\\.,{TOP},S' -cf FILE .`"
            )));
        }
        Ok(())
    }

    fn switch_item(&self, journal: &mut Journal, index: usize) -> Result<()> {
        let (table, item) = (&self.table, journal.items[index].clone());
        let (name, draft) = (&item.name, item.work.with_extension("draft"));
        let exists = |path: &Path| spot::exists(path).map_err(io("examine", path.display()));
        item.spot.iter().try_for_each(spot::Spot::check_mounted)?;
        let _hidden = item.spot.is_none().then(|| table.locks.switching.lock());
        if exists(&item.new)? || exists(&draft)? {
            let was_there = table.get(name).is_ok();
            // The copies of its inner disks are found through its own.
            let mut is_occupied = false;
            for other in journal.items.iter().filter(|_| !item.is_cleared) {
                is_occupied |= (other.name == *name || other.whole() == name) && table.is_occupied(other)?;
            }
            if is_occupied {
                let copy = KeptCopy {
                    name: name.clone(),
                    path: item.path.clone(),
                    until: item.until,
                    reason: if item.part_of.is_some() {
                        INNER_DISK
                    } else if item.is_outdated {
                        KeptCopy::OUTDATED
                    } else {
                        "restore"
                    }
                    .into(),
                    expires: (item.replace == Replace::Expire)
                        .then(|| Timestamp::from_unix(seconds() + KEPT_SECONDS, 0)),
                    ..KeptCopy::default()
                };
                table.set_aside(copy, item.spot.as_ref())?;
            }
            if let Some(spot) = &item.spot {
                journal.items[index].is_cleared = true;
                self.save(journal)?;
                spot.install(&item.new)
                    .map_err(io("restore", spot.live.display()))?;
            } else {
                if table.get(name).is_ok() {
                    table.driver().remove(name).map_err(error)?;
                }
                let (labels, options) = (item.labels.clone(), item.options.clone());
                table
                    .driver()
                    .adopt(name, labels, options, None, &item.new, &draft)
                    .map_err(error)?;
                if !was_there {
                    table.emit("create", name, LOCAL);
                }
            }
        } else if let Some(spot) = &item.spot
            && !(item.is_cleared && exists(&spot.live)?)
        {
            return Err(Error::conflict(format!(
                "the new copy of {name} is missing: mount its disk"
            )));
        }
        if item.spot.is_some() && item.path.is_empty() && !name.starts_with('/') {
            table.renew(name, item.labels.clone(), None, true)?;
        }
        table.carry_over(&item, item.until)?;
        table.accept(name);
        item.returning.map_or(Ok(()), |copy| table.delete_kept(&copy))
    }
}

fn gone() -> Error {
    Error::not_found("the node no longer has the restore's new copies: repeat the command")
}
