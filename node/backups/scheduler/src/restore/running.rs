//! The restores that this daemon is running: one at a time for each stack.

use crate::now;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{RestorePlan, Subject};
use std::collections::BTreeMap;
use tokio::sync::watch;

const CANCELLED: &str = "the restore was cancelled";

#[derive(Clone, Default)]
pub(crate) struct Restores(watch::Sender<Table>);

#[derive(Default)]
struct Table {
    last_id: i64,
    entries: BTreeMap<i64, Entry>,
}

struct Entry {
    keys: Vec<String>,
    stage: Stage,
    is_cancelled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// For another restore with one of its keys.
    Waiting,
    Preparing,
    /// It may have stopped services or changed data.
    Changing,
}

/// Ends when it is dropped. A plan whose id is not running is finished by the leader.
pub(crate) struct Running {
    /// Without keys, the id for a plan: about its start, in Unix seconds.
    pub id: i64,
    all: Restores,
}

pub(super) fn key(subject: &Subject) -> String {
    match subject.stack.as_str() {
        "" => subject.owner.clone(),
        stack => stack.to_owned(),
    }
}

impl Entry {
    fn has_any(&self, keys: &[String]) -> bool {
        self.keys.iter().any(|key| keys.contains(key))
    }
}

impl Table {
    /// Those that have their turn for one of the keys.
    fn holders<'a>(&'a self, keys: &'a [String]) -> impl Iterator<Item = &'a Entry> {
        let all = self.entries.values();
        all.filter(move |entry| entry.stage != Stage::Waiting && entry.has_any(keys))
    }

    fn insert(&mut self, id: i64, keys: Vec<String>, stage: Stage) {
        let entry = Entry {
            keys,
            stage,
            is_cancelled: false,
        };
        self.entries.insert(id, entry);
        self.last_id = self.last_id.max(id);
    }
}

impl Restores {
    /// Reserves the id for a new plan.
    pub fn begin_plan(&self) -> Running {
        let mut id = 0;
        self.0.send_modify(|table| {
            id = now().seconds.max(table.last_id + 1);
            table.insert(id, Vec::new(), Stage::Changing);
        });
        self.running(id)
    }

    /// Continues the plan `id`, unless it or a restore with one of these keys is running.
    pub(super) fn try_resume(&self, id: i64, keys: &[String]) -> Option<Running> {
        let is_begun = self.0.send_if_modified(|table| {
            let is_free = !table.entries.contains_key(&id) && table.holders(keys).next().is_none();
            if is_free {
                table.insert(id, keys.to_vec(), Stage::Changing);
            }
            is_free
        });
        is_begun.then(|| self.running(id))
    }

    /// Lists a request, so that it can be cancelled while it waits for its turn.
    pub(super) fn enqueue(&self, keys: Vec<String>) -> Running {
        let mut id = 0;
        self.0.send_modify(|table| {
            id = table.entries.keys().next().map_or(0, |lowest| *lowest.min(&0)) - 1;
            table.insert(id, keys, Stage::Waiting);
        });
        self.running(id)
    }

    fn running(&self, id: i64) -> Running {
        Running {
            id,
            all: self.clone(),
        }
    }

    /// Asks the restores with one of these keys to end. Returns how far the furthest has come.
    pub(super) fn cancel(&self, keys: &[String]) -> Option<Stage> {
        let mut furthest = None;
        self.0.send_modify(|table| {
            for entry in table.entries.values_mut().filter(|entry| entry.has_any(keys)) {
                entry.is_cancelled = true;
                furthest = furthest.max(Some(entry.stage));
            }
        });
        furthest
    }

    /// Fails if a user has given up the running restore that has the data of this plan.
    pub(super) fn check_plan(&self, plan: &RestorePlan) -> Result<()> {
        let keys = Vec::from_iter(plan.steps.iter().map(|step| key(&step.subject)));
        let is_cancelled = self.0.borrow().holders(&keys).any(|entry| entry.is_cancelled);
        match is_cancelled {
            true => Err(Error::conflict(CANCELLED)),
            false => Ok(()),
        }
    }
}

impl Running {
    pub(super) fn try_take_turn(&self) -> bool {
        self.all.0.send_if_modified(|table| {
            let own = table.entries.get(&self.id);
            let is_free = own.is_some_and(|own| table.holders(&own.keys).next().is_none());
            if is_free && let Some(own) = table.entries.get_mut(&self.id) {
                own.stage = Stage::Preparing;
            }
            is_free
        })
    }

    /// Waits until no other restore with one of its keys is running.
    pub(super) async fn take_turn(&self) {
        let mut changes = self.all.0.subscribe();
        while !self.try_take_turn() {
            let _ = changes.changed().await;
        }
    }

    /// Fails if it was cancelled, or is abandoned and has changed nothing yet. Otherwise it has reached at least `stage`.
    /// Both are one step, so that a cancellation knows whether it was in time.
    pub(super) fn proceed(&self, stage: Stage, is_abandoned: bool) -> Result<()> {
        let mut result = Ok(());
        self.all.0.send_if_modified(|table| {
            match table.entries.get_mut(&self.id) {
                Some(own) if own.is_cancelled => result = Err(Error::conflict(CANCELLED)),
                Some(own) if is_abandoned && own.stage != Stage::Changing => {
                    result = Err(Error::conflict("its client has left"));
                }
                Some(own) => own.stage = own.stage.max(stage),
                None => {}
            }
            // Nobody waits for this.
            false
        });
        result
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.all.0.send_modify(|table| {
            table.entries.remove(&self.id);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(name: &str) -> Vec<String> {
        vec![name.to_owned()]
    }

    fn preparing(all: &Restores, name: &str) -> Running {
        let running = all.enqueue(keys(name));
        assert!(running.try_take_turn());
        running
    }

    #[test]
    fn a_cancelled_restore_changes_nothing_even_if_it_was_waiting() {
        let all = Restores::default();
        let (first, other) = (preparing(&all, "shop"), preparing(&all, "blog"));
        let second = all.enqueue(keys("shop"));
        assert!(!second.try_take_turn());
        assert_eq!(all.cancel(&keys("shop")), Some(Stage::Preparing));
        assert!(first.proceed(Stage::Changing, false).is_err());
        assert!(second.proceed(Stage::Changing, false).is_err());
        assert!(other.proceed(Stage::Changing, false).is_ok());
        drop((first, second));
        assert_eq!(all.cancel(&keys("shop")), None);
        assert!(preparing(&all, "shop").proceed(Stage::Changing, false).is_ok());
    }

    #[test]
    fn a_restore_needs_its_client_only_until_its_first_change() {
        let all = Restores::default();
        let running = preparing(&all, "shop");
        assert!(running.proceed(Stage::Changing, true).is_err());
        assert!(running.proceed(Stage::Changing, false).is_ok());
        assert!(running.proceed(Stage::Changing, true).is_ok());
        assert_eq!(all.cancel(&keys("shop")), Some(Stage::Changing));
        assert!(running.proceed(Stage::Changing, false).is_err());
    }
}
