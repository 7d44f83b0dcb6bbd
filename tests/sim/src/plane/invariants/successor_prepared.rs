//! An update, a constraint, a rebalance, a move or a drain stops a serving task only when its successor is prepared, or needs its
//! place. A drain stops waiting at its deadline.

use super::{Verdict, changed};
use shoal_node_core_cluster::{is_desired, is_wanted, moves};
use shoal_raft_objects::{
    Availability, FeatureLevel, MovePhase, NodeId, NodeState, StopReason, Task, TaskState, Time,
};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::time::Duration;

/// The manual's deadlines of a drain: if no node takes the successor, and otherwise.
const UNPLACED_TIMEOUT: Duration = Duration::from_secs(10);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Judges by the log alone, which shows neither the leader's view nor when a drain began. [`Decisions`] has no such gaps.
pub fn check(before: &State, after: &State) -> Verdict {
    judge(before, after, |old, next| {
        // A report that was still being replicated was not in the view of the decision.
        after.clock().since(old.meta.entered) <= Duration::from_secs(1)
            || next
                .iter()
                .any(|next| is_drained(old) || next.status.state >= TaskState::Ready || needs_place(next))
    })
}

/// Judges each decision by the view in which it was made.
#[derive(Default)]
pub struct Decisions {
    view: State,
    drained_since: BTreeMap<NodeId, Time>,
}

impl Decisions {
    pub fn begin(&mut self, view: &State, now: Time) {
        for node in view.nodes().iter() {
            if node.spec.availability == Availability::Drain {
                self.drained_since.entry(node.id.clone()).or_insert(now);
            } else {
                self.drained_since.remove(&node.id);
            }
        }
        self.view = view.clone();
    }

    /// `after` is the state after one of the decision's proposals.
    pub fn check(&self, after: &State, now: Time) -> Verdict {
        judge(&self.view, after, |old, next| {
            let since = self.drained_since.get(&old.node_id).filter(|_| is_drained(old));
            next.iter().any(|next| {
                let is_refused = next.status.state < TaskState::Assigned && !next.status.err.is_empty();
                let timeout = if is_refused {
                    UNPLACED_TIMEOUT
                } else {
                    DRAIN_TIMEOUT
                };
                (TaskState::Ready..=TaskState::Running).contains(&next.status.state)
                    || needs_place(next)
                    || since.is_some_and(|since| now.since(*since) >= timeout)
            })
        })
    }
}

/// `may_stop` gets each task that was stopped while it served, and the other tasks of its replica.
fn judge(before: &State, after: &State, may_stop: impl Fn(&Task, &[&Task]) -> bool) -> Verdict {
    for (old, new) in changed(before, after) {
        let Some(old) = old.filter(|old| is_wanted(old) && old.status.state == TaskState::Running) else {
            continue;
        };
        let is_up = |state: &State| {
            let node = state.node(&new.node_id);
            node.is_some_and(|node| node.status.state != NodeState::Down)
        };
        if is_desired(new)
            || !needs_successor(before, new)
            || [before, after].into_iter().any(|state| !is_up(state))
            || !before.managers_support(FeatureLevel::V8)
        {
            continue;
        }
        let others = before.tasks_of_service(&new.service_id).filter(|other| {
            other.id != new.id && other.slot == new.slot && (new.slot != 0 || other.node_id == new.node_id)
        });
        let others: Vec<_> = others
            .map(|other| &**other)
            .filter(|other| is_desired(other))
            .collect();
        let stopped = Task {
            stop_reason: new.stop_reason,
            ..old.clone()
        };
        if !may_stop(&stopped, &others) {
            return Err(format!(
                "{} was stopped ({:?}) before its successor was prepared",
                new.name(),
                new.stop_reason
            ));
        }
    }
    Ok(())
}

fn needs_successor(state: &State, task: &Task) -> bool {
    let leaving = moves::all(state).iter();
    let mut leaving =
        leaving.filter(|moving| moving.source == task.node_id && moving.phase <= MovePhase::Syncing);
    let replica = (&task.service_id, task.slot);
    // The other members of a group are fenced for the last pass of its move.
    let is_fenced = leaving.clone().any(|moving| {
        moving.phase >= MovePhase::Copying
            && moving
                .companions
                .iter()
                .any(|own| (&own.service, own.slot) == replica)
    });
    match task.stop_reason {
        Some(StopReason::Updated | StopReason::Rebalanced | StopReason::NodeCondition) => true,
        // These are how a global service is scaled down.
        Some(StopReason::Constraints | StopReason::NodeDrained) => {
            task.slot != 0 && task.job_iteration.is_none() && !is_fenced
        }
        Some(StopReason::Moved) => leaving.any(|moving| (&moving.service, moving.slot) == replica),
        _ => false,
    }
}

fn is_drained(task: &Task) -> bool {
    task.stop_reason == Some(StopReason::NodeDrained)
}

/// Addresses are given before the placement, and the ports of other services are not counted as free.
fn needs_place(task: &Task) -> bool {
    (task.status.state == TaskState::New && !task.status.err.is_empty())
        || task.status.err.contains("port already in use")
}
