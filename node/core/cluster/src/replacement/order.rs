//! When a task may start after the earlier tasks of its replica.

use super::{is_staged, lost, outgoing, overlap};
use crate::lease;
use crate::node_loss::relatives;
use crate::orchestrator::nanos;
use crate::task::{is_desired, is_on_lost_node, is_wanted, occupies};
use shoal_raft_objects::{FeatureLevel, Node, StopReason, Task, TaskState, Time};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

/// How long a replacement waits for the task before it to stop, beyond the time that the task itself is given for that.
const STOP_MAX: Duration = Duration::from_secs(60);

/// Tasks that still run (or may) where `new` is to take their place.
fn in_the_way<'a>(state: &'a State, new: &'a Task) -> impl Iterator<Item = &'a Arc<Task>> {
    let is_awaited = |old: &Task| match is_on_lost_node(state, old) {
        true => lost::delays_successor(state, old),
        // It has not started, and a node with a hung disk may never report its end.
        false
            if old.stop_reason == Some(StopReason::NodeCondition)
                && old.status.state < TaskState::Running =>
        {
            false
        }
        false if overlap::overlaps_on_hung_disk(state, old) => false,
        false if is_desired(old) && lost::is_isolated(state, old) => false,
        false => !crate::standby::tasks::is_superseded(state, old),
    };
    relatives(state, new).filter(move |old| {
        !is_wanted(old) && occupies(old) && (old.node_id == new.node_id || is_awaited(old))
    })
}

/// Keeps `new` from starting while an earlier task of its replica is still to stop.
pub(crate) fn hold_back(state: &State, new: &mut Task) {
    if in_the_way(state, new).next().is_some() || outgoing(state, new).is_some() {
        new.desired = TaskState::Ready;
    }
}

/// The time at which a task that was held back may start; `None` while it waits without a deadline.
pub(crate) fn start_time(state: &State, task: &Task) -> Option<Time> {
    if is_staged(state, task) {
        return None;
    }
    // The scheduler checks this for a task without a node.
    if occupies(task) && lease::rival(state, task).is_some() {
        return None;
    }
    in_the_way(state, task).try_fold(task.start_after.unwrap_or_default(), |at, old| {
        let node = state
            .node(&old.node_id)
            .filter(|_| !is_on_lost_node(state, old))?;
        // However long it takes: the old task may still write.
        if crate::volumes::is_exclusive(state, old) {
            return None;
        }
        let grace = old.spec.container_spec.as_ref().and_then(|c| c.stop_grace_period);
        let has_hook = old.spec.hooks().is_some_and(|hooks| !hooks.pre_stop.is_empty());
        // Its hooks may take as long again.
        let grace = grace.map(|nanos| nanos.saturating_mul(1 + i64::from(has_hook)));
        // A node that was down learns of the stop when it returns.
        let ordered = old.meta.changed.max(node.status.since);
        Some(at.max(ordered.after(STOP_MAX + grace.map_or(Duration::ZERO, nanos))))
    })
}

/// The reason why `task` must not be assigned to `node` yet.
pub(crate) fn obstacle(state: &State, task: &Task, node: &Node) -> Option<String> {
    let knows_leases =
        node.description.feature_level() >= FeatureLevel::V4 && state.managers_support(FeatureLevel::V4);
    if task.lease.is_some() && !knows_leases {
        return Some("at-most-once needs a newer version of Shoal on every node".into());
    }
    // A task that is held back waits on its node.
    if task.desired == TaskState::Ready {
        return None;
    }
    // A node that was cut off returns with the old task still running, and two databases must not open the same files.
    let on_node = || {
        let mut tasks = relatives(state, task);
        tasks.find(|old| old.node_id == node.id && !is_wanted(old) && occupies(old))
    };
    let old = lease::rival(state, task).or_else(on_node)?;
    let place = state
        .node(&old.node_id)
        .map_or("a removed node", |node| node.display_name());
    Some(format!("{place}: the replica's last task has not stopped yet"))
}
