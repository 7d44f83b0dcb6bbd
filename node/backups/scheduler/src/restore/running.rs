//! The restores that this daemon is running: one at a time for each stack.

use crate::now;
use shoal_api_types::backup::Subject;
use std::collections::BTreeMap;
use tokio::sync::watch;

#[derive(Clone, Default)]
pub(crate) struct Restores(watch::Sender<Table>);

#[derive(Default)]
struct Table {
    last_id: i64,
    keys: BTreeMap<i64, Vec<String>>,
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
        self.all.0.send_modify(|table| drop(table.keys.remove(&self.id)));
    }
}
