//! The two sides of a promotion: copies become volumes, and the old owner's volumes are kept under other names.

use super::Standbys;
use super::set::{self, Set};
use crate::error::{Error, Result};
use crate::table::{LOCAL, VolumeTable, error};
use shoal_node_drivers_volumes::Mark;
use std::time::{SystemTime, UNIX_EPOCH};

const UNTIL: &str = ".until";
/// Leaves room for the time, and for the prefix that a volume's directory gets when it is removed.
const STEM_CHARS_MAX: usize = 220;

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
        let _turn = self.0.changing.blocking_lock();
        self.0.retire(names)?;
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
        let _turn = table.changing.blocking_lock();
        for (mut name, copy) in point.volumes.clone() {
            let (data, draft) = (
                self.directory.join(&name),
                self.directory.join(".activating").join(&name),
            );
            if !set::exists(&data)? && !set::exists(&draft)? {
                continue;
            }
            let mark = (!live.contains(&name)).then(Mark::retired);
            match table.mark(&name) {
                _ if mark.is_some() => name = table.retirement_name(&name),
                // The owner was lost during a move to this node.
                Some(Mark::Incoming(_)) => table.remove_locked(&name)?,
                _ => table.retire(std::slice::from_ref(&name))?,
            }
            table
                .driver()
                .adopt(&name, copy.labels, copy.options, mark, &data, &draft)
                .map_err(error)?;
            table.emit("create", &name, LOCAL);
            table.locks.changed.send_replace(());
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

impl VolumeTable {
    /// The volumes that promotions have set aside, sorted by name. Reads no disk.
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

    fn retirement_name(&self, name: &str) -> String {
        let mut seconds = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs();
        loop {
            let kept = format!("{}{seconds}", stem(name));
            match self.get(&kept) {
                Ok(_) => seconds += 1,
                Err(_) => return kept,
            }
        }
    }

    /// Needs the lock `changing`.
    fn retire(&self, names: &[String]) -> Result<()> {
        let is_present =
            |name: &&String| self.stored(name).is_ok() && !matches!(self.mark(name), Some(Mark::Incoming(_)));
        let names = Vec::from_iter(names.iter().filter(is_present));
        for name in &names {
            self.set_mark(name, Some(Mark::retired()))?;
        }
        names.iter().try_for_each(|name| self.check_idle(name))?;
        for name in names {
            let kept = self.retirement_name(name);
            self.rename(name, &kept, self.get(name)?.labels)?;
            tracing::warn!(
                volume = name,
                kept_as = kept,
                "a promoted standby copy replaces a volume"
            );
        }
        Ok(())
    }
}

fn stem(name: &str) -> String {
    format!("{name:.STEM_CHARS_MAX$}{UNTIL}")
}
