//! The leader's work on the nodes for replicas that move. `core/cluster/moves` decides; this does the work of each stored phase
//! and stores the outcome. A new leader repeats the work of the current phase.

mod node;
mod work;

use crate::manager::Manager;
use shoal_api_backend::Result;
use shoal_api_types::transfer::TransferAction;
use shoal_node_core_cluster::moves;
use shoal_raft_objects::{NodeId, ReplicaMove};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

/// Moves that copy at a time. The last pass, during which a replica is down, never waits.
const COPIES_MAX: usize = 2;

/// Fails as a move does if the container has files in an anonymous volume.
pub(crate) async fn check_container(manager: &Manager, node: &NodeId, container: String) -> Result<()> {
    // A node ends the earlier request of a move, so concurrent drains must not share an id.
    let moving = &ReplicaMove {
        id: shoal_raft_objects::IdSource::next_id(&mut crate::ids::Ids),
        ..ReplicaMove::default()
    };
    let volume = "";
    let source = node::NodeVolume {
        manager,
        moving,
        node,
        volume,
    };
    source
        .step(TransferAction::CheckContainer(container))
        .await
        .map(drop)
}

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
                AbortOnDropHandle::new(shoal_node_spawn::spawn(work::run(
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
