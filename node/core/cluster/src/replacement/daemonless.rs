//! A host whose daemon is stopped learns of no new task, so a successor could not reach the data that stays there.

use crate::node_loss::{Policy, is_serving};
use crate::orchestrator::replica_tasks;
use crate::{http, volumes};
use shoal_raft_objects::{Attachment, NodeState, Task};
use shoal_raft_store::State;

/// The reason why `task` must not yet take the place of a task that works.
pub(crate) fn hold(state: &State, task: &Task) -> Option<String> {
    let is_shared = |on: &Attachment| {
        task.networks.iter().any(|own| own.network == on.network)
            && state
                .network(&on.network)
                .is_some_and(|network| !network.spec.ingress)
    };
    let stays = |other: &Task| {
        other.lease.is_none()
            && (Policy::of_task(state, other) == Policy::Wait || volumes::is_exclusive(state, other))
    };
    replica_tasks(state, task).find(|old| is_serving(state, old) && !http::is_failing(state, old))?;
    let mut down = state
        .nodes()
        .iter()
        .filter(|node| node.status.state == NodeState::Down);
    down.find_map(|node| {
        let mut others = state
            .tasks_of_node(&node.id)
            .filter(|other| other.service_id != task.service_id);
        let other = others
            .find(|other| is_serving(state, other) && other.networks.iter().any(is_shared) && stays(other))?;
        Some(format!(
            "a new task could not reach {} while the daemon of {} is down: start it, or drain that node",
            other.service.name,
            node.display_name()
        ))
    })
}
