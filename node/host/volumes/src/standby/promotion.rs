//! The two sides of a promotion: copies become volumes, and the old owner's volumes are kept under other names.

use super::Standbys;
use super::set::{self, Set};
use crate::error::{Error, Result};
use crate::table::{LOCAL, VolumeTable, error};
use crate::versions::{Wanted, seconds};
use shoal_api_types::backup::Replace;
use shoal_node_drivers_volumes::Mark;
use std::path::Path;

impl Standbys {
    /// Publishes the copies of `names` as volumes. Volumes in their way and the set's other copies are retired, and returned with
    /// earlier ones of their names. It may be repeated until the set is discarded or copied to again.
    pub fn activate(&self, set: &str, names: &[String]) -> Result<Vec<String>> {
        let mut set = Set::open(&self.0, set)?;
        for name in names {
            if !set.state.has_whole(name) {
                return Err(Error::conflict(format!(
                    "this node has no complete standby copy of volume {name}"
                )));
            }
            if !set.state.is_activated() && self.0.get(name).is_ok() {
                self.0.stored(name)?;
                self.0.check_idle(name)?;
            }
        }
        set.publish(names)
    }

    /// Shows the files, labels and options of whole copies, while no round changes them.
    pub fn read<'a>(
        &self,
        set: &str,
        names: impl Iterator<Item = &'a String>,
        visit: impl Fn(&str, &Path, Wanted) -> Result<()>,
    ) -> Result<()> {
        let set = Set::open(&self.0, set)?;
        let point = set.state.point.as_ref().filter(|point| !point.is_activated);
        for name in names {
            let copy = point.and_then(|point| point.volumes.get(name)).cloned();
            let copy = copy.ok_or_else(|| {
                Error::conflict(format!("this node has no complete standby copy of volume {name}"))
            })?;
            visit(
                name,
                &set.directory.join(name),
                Wanted {
                    labels: copy.labels,
                    options: copy.options,
                    ..Wanted::default()
                },
            )?;
        }
        Ok(())
    }

    /// Discards a set, but keeps its whole copies as retired volumes, since they may be the only ones.
    pub fn set_aside(&self, set: &str) -> Result<Vec<String>> {
        let mut opened = Set::open(&self.0, set)?;
        let was_activated = opened.state.is_activated();
        let kept = opened.publish(&[])?;
        opened.turn.delete_set()?;
        Ok(if was_activated { Vec::new() } else { kept })
    }

    /// Locks the volumes, and renames them to `NAME.untilSECONDS` unless a container runs with one. Skips those that are missing
    /// or arriving. Returns all retired volumes of these names.
    pub fn retire(&self, names: &[String]) -> Result<Vec<String>> {
        self.0.keep(names, seconds(), "")?;
        names.iter().for_each(|name| self.0.trace_moved(name));
        Ok(names.iter().flat_map(|name| self.0.retired_as(name)).collect())
    }
}

impl Set {
    /// Turns the remaining whole copies into volumes: those in `live` under their names, and the others retired.
    pub(super) fn publish(&mut self, live: &[String]) -> Result<Vec<String>> {
        let Some(mut point) = self.state.point.clone() else {
            return Ok(Vec::new());
        };
        if !std::mem::replace(&mut point.is_activated, true) {
            self.save(self.state.round, Some(point.clone()))?;
        }
        let table = self.table();
        let (turn, mut for_own_disks) = (table.changing.blocking_lock(), Vec::new());
        let until = table.free_time(&Vec::from_iter(point.volumes.keys().cloned()), seconds());
        for (mut name, copy) in point.volumes.clone() {
            let (data, draft) = (
                self.directory.join(&name),
                self.directory.join(".activating").join(&name),
            );
            if !set::exists(&data)? && !set::exists(&draft)? {
                continue;
            }
            let mark = (!live.contains(&name)).then(Mark::retired);
            let has_own_disk = mark.is_none() && table.attach_disk(&name)?;
            match table.mark(&name) {
                _ if mark.is_some() => name = VolumeTable::retirement_name(&name, until),
                // The owner was lost during a move to this node.
                Some(Mark::Incoming(_)) => table.remove_locked(&name)?,
                _ => table.keep_locked(std::slice::from_ref(&name), until, "")?,
            }
            if has_own_disk {
                table.renew(&name, copy.labels, Some(Mark::retired()), false)?;
                let (directory, files) = match set::exists(&data)? {
                    true => (data.clone(), data),
                    false => (draft.clone(), draft.join("_data")),
                };
                for_own_disks.push((name, directory, files));
                continue;
            }
            table
                .driver()
                .adopt(&name, copy.labels, copy.options, mark, &data, &draft)
                .map_err(error)?;
            table.emit("create", &name, LOCAL);
            table.locks.changed.send_replace(());
        }
        drop(turn);
        for (name, directory, files) in for_own_disks {
            let wanted = Wanted {
                name,
                replace: Replace::Keep,
                ..Wanted::default()
            };
            table.restore_at_once(|restoring| restoring.add_copy(wanted, &files, false))?;
            table.driver().remove_outside(&directory).map_err(error)?;
        }
        // A daemon may have been killed between the last rename and its sync.
        set::sync(table.driver().root())?;
        Ok(point
            .volumes
            .keys()
            .flat_map(|name| table.retired_as(name))
            .collect())
    }
}
