//! The restores that this daemon is running: one at a time for each stack.

use crate::now;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{RestorePlan, Subject};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::watch;

#[derive(Clone, Default)]
pub(crate) struct Restores(watch::Sender<Table>);

#[derive(Default)]
struct Table {
    last_id: i64,
    keys: BTreeMap<i64, Vec<String>>,
    /// Those that a user has given up.
    cancelled: BTreeSet<i64>,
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

impl Restores {
    /// Waits until none with one of these keys is running.
    pub async fn begin(&self, keys: Vec<String>) -> Running {
        let mut changes = self.0.subscribe();
        loop {
            if let Some(running) = self.try_begin(None, &keys) {
                return running;
            }
            let _ = changes.changed().await;
        }
    }

    /// Asks the running restores with one of these keys to end. Returns whether there are any.
    pub(super) fn cancel(&self, keys: &[String]) -> bool {
        self.0.send_if_modified(|table| {
            let meant = table
                .keys
                .iter()
                .filter(|(_, own)| own.iter().any(|key| keys.contains(key)));
            let ids: Vec<i64> = meant.map(|(id, _)| *id).collect();
            table.cancelled.extend(&ids);
            !ids.is_empty()
        })
    }

    /// Fails if a user has given up the running restore that has the data of this plan.
    pub(super) fn check_wanted(&self, plan: &RestorePlan) -> Result<()> {
        let table = self.0.borrow();
        let mut cancelled = table
            .cancelled
            .iter()
            .filter_map(|id| table.keys.get(id))
            .flatten();
        match cancelled.any(|own| plan.steps.iter().any(|step| key(&step.subject) == *own)) {
            true => Err(Error::conflict("it was cancelled")),
            false => Ok(()),
        }
    }

    pub(super) fn try_begin(&self, id: Option<i64>, keys: &[String]) -> Option<Running> {
        let mut begun = None;
        self.0.send_if_modified(|table| {
            let id = id.unwrap_or(match keys {
                [] => now().seconds.max(table.last_id + 1),
                _ => table.keys.keys().next().map_or(0, |lowest| *lowest.min(&0)) - 1,
            });
            if !table.keys.contains_key(&id) && !table.keys.values().flatten().any(|key| keys.contains(key)) {
                table.keys.insert(id, keys.to_vec());
                (table.last_id, begun) = (table.last_id.max(id), Some(id));
            }
            begun.is_some()
        });
        begun.map(|id| Running {
            id,
            all: self.clone(),
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.all.0.send_modify(|table| {
            table.keys.remove(&self.id);
            table.cancelled.remove(&self.id);
        });
    }
}
