//! The leader's work on the nodes for replicas that move. `core/cluster/moves` decides; this does the work of each stored phase
//! and stores the outcome. A new leader repeats the work of the current phase.

mod node;
mod work;

use crate::manager::Manager;
use shoal_node_core_cluster::moves;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

/// Moves that copy at a time. The last pass, during which a replica is down, never waits.
const COPIES_MAX: usize = 2;

/// Runs until it is dropped, which ends all work.
pub(crate) async fn run(manager: &Arc<Manager>) {
    let (_, mut watcher) = manager.ledger.consensus().watch();
    let turns = Arc::new(Semaphore::new(COPIES_MAX));
    let mut working = BTreeMap::new();
    loop {
        let (view, _) = watcher.drain();
        let mut outdated = std::mem::take(&mut working);
        for moving in moves::all(&view)
            .iter()
            .filter(|moving| moves::has_work(&view, moving))
        {
            let key = (moving.id.clone(), moving.epoch);
            let start = || {
                AbortOnDropHandle::new(tokio::spawn(work::run(
                    manager.clone(),
                    moving.clone(),
                    turns.clone(),
                )))
            };
            let worker = outdated.remove(&key).unwrap_or_else(start);
            working.insert(key, worker);
        }
        drop((outdated, view));
        tokio::select! {
            () = manager.stop.cancelled() => return,
            changed = watcher.changed() => if !changed { return },
        }
    }
}
