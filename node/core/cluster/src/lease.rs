//! The managers' side of at-most-once tasks.
//!
//! A shim kills a leased task unless its node renews the lease. A manager grants a renewal from a linearizable read, and never
//! to a node that is down. So every granted renewal was sent before the leader saw the node down in the committed state, and
//! one lease after that moment the task is dead. A new leader counts from zero.
//!
//! A standby renews leases too, so [`standby`] decides when those have ended.

use crate::draft::Draft;
use crate::node_loss::relatives;
use crate::standby;
use crate::task::{is_on_lost_node, occupies};
use shoal_raft_objects::{NodeId, Task, TaskId, TaskState, Time};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Time for the kill to take effect.
const KILL_MARGIN: Duration = Duration::from_secs(2);
/// Clocks may differ in rate by one part in this many.
const DRIFT: u32 = 50;

/// Whether `node` may keep running `task`. `state` must come from a linearizable read that began after the request arrived.
pub fn may_renew(state: &State, node: &NodeId, task: &TaskId) -> bool {
    state.task(task).is_some_and(|task| {
        task.node_id == *node
            && occupies(task)
            && !is_on_lost_node(state, task)
            && !standby::tasks::is_fenced(state, task)
    })
}

/// The longest that `time` on one clock can be on another.
pub(crate) fn with_drift(time: Duration) -> Duration {
    time.saturating_add(time / DRIFT)
}

/// The shortest that `time` on one clock can be on another.
pub(crate) fn without_drift(time: Duration) -> Duration {
    time - time / DRIFT
}

/// The time after its last renewal by which a task has certainly stopped.
pub(crate) fn with_margin(lease: Duration) -> Duration {
    with_drift(lease) + KILL_MARGIN
}

/// Since when this leader knows that a node's renewals are refused: by the managers, and with `true` by its standbys too.
#[derive(Clone, Default, Debug)]
pub(crate) struct Refusals(BTreeMap<(NodeId, bool), Time>);

impl Refusals {
    /// The node is up, or may be so soon.
    pub fn end(&mut self, node: &NodeId) {
        for by_standbys in [false, true] {
            self.0.remove(&(node.clone(), by_standbys));
        }
    }

    pub fn forget_unused(&mut self, state: &State) {
        self.0
            .retain(|(node, _), _| state.tasks_of_node(node).next().is_some());
    }

    /// The time at which the task is certainly dead; `None` while its node can renew.
    pub fn expiry(&mut self, draft: &Draft<'_>, task: &Task, lease: Duration) -> Option<Time> {
        if standby::tasks::is_superseded(draft.committed(), task) {
            return Some(draft.now);
        }
        let is_guarded = standby::tasks::is_guarded(draft.committed(), task);
        let key = (task.node_id.clone(), is_guarded);
        if is_guarded && !standby::take_over::is_cut_off(draft.committed(), &task.node_id) {
            self.0.remove(&key);
            return None;
        }
        (is_on_lost_node(draft.committed(), task) && is_on_lost_node(draft.state(), task)).then(|| {
            let since = self.0.entry(key).or_insert(draft.now);
            since.after(with_margin(lease))
        })
    }
}

/// A task that must have ended before `task` starts, however long that takes, because one of the two has a lease.
pub(crate) fn rival<'a>(state: &'a State, task: &'a Task) -> Option<&'a Arc<Task>> {
    relatives(state, task).find(|other| {
        other.id != task.id
            && (task.lease.is_some() || other.lease.is_some())
            && other.desired > TaskState::Ready
            && occupies(other)
            && !standby::tasks::is_superseded(state, other)
    })
}
