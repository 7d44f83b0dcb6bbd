//! What has happened to each service since this manager started. The state forgets it when it drops old tasks.

use parking_lot::Mutex;
use shoal_raft_consensus::State;
use shoal_raft_objects::{Event, Object, ServiceId, StopReason, Task, TaskState, Time};
use std::collections::HashMap;

#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub(crate) struct Counted {
    /// Tasks that the restart policy replaced.
    pub restarts: u64,
    /// Tasks that a fault of their node ended.
    pub lost: u64,
    /// When a task of the job last completed.
    pub last_success: Option<Time>,
}

/// Every manager keeps one, so that the counts go on under a new leader.
#[derive(Default)]
pub(crate) struct Tally(Mutex<HashMap<ServiceId, Counted>>);

impl Tally {
    /// `view` is the state after the event, or a later one.
    pub fn observe(&self, view: &State, event: &Event) {
        match (event, event.object()) {
            (Event::Deleted(_), Object::Service(service)) => drop(self.0.lock().remove(&service.id)),
            (Event::Created(_), Object::Task(task)) if is_restart(view, task) => {
                self.change(view, task, |counted| counted.restarts += 1);
            }
            (Event::Updated { .. }, Object::Task(task)) if success(task).is_some() => {
                self.change(view, task, |counted| {
                    counted.last_success = counted.last_success.max(success(task));
                });
            }
            (
                Event::Updated {
                    old: Object::Task(old),
                    ..
                },
                Object::Task(task),
            ) if is_lost(task) && !is_lost(old) => {
                self.change(view, task, |counted| counted.lost += 1);
            }
            _ => {}
        }
    }

    /// Forgets the services whose removal was among events that were missed.
    pub fn prune(&self, view: &State) {
        self.0.lock().retain(|id, _| view.service(id).is_some());
    }

    pub fn of(&self, service: &ServiceId) -> Counted {
        self.0.lock().get(service).copied().unwrap_or_default()
    }

    fn change(&self, view: &State, task: &Task, change: impl FnOnce(&mut Counted)) {
        if view.service(&task.service_id).is_some() {
            change(self.0.lock().entry(task.service_id.clone()).or_default());
        }
    }
}

/// When the task of a job completed.
pub(crate) fn success(task: &Task) -> Option<Time> {
    let is_success = task.job_iteration.is_some() && task.status.state == TaskState::Complete;
    is_success.then_some(task.status.timestamp)
}

/// Whether a fault of its node ended the task. That uses up no attempt, so [`is_restart`] does not count its replacement.
fn is_lost(task: &Task) -> bool {
    task.status.node_fault || task.stop_reason.is_some_and(StopReason::is_fault)
}

/// Whether the restart policy made this task. One that replaces a task of a lost or drained node inherits its count.
fn is_restart(view: &State, task: &Task) -> bool {
    let has_same_count = |other: &Task| {
        (&other.service_id, other.restarts, other.restarts_since)
            == (&task.service_id, task.restarts, task.restarts_since)
            && other.meta.created_at < task.meta.created_at
    };
    task.restarts > 0
        && match task.slot {
            0 => !view
                .tasks_of_node(&task.node_id)
                .any(|other| has_same_count(other)),
            slot => !view
                .tasks_of_slot(&task.service_id, slot)
                .any(|other| has_same_count(other)),
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_consensus::Outcome;
    use shoal_raft_objects::{Proposal, Service, Write};

    #[test]
    fn a_move_to_another_node_is_no_restart() {
        let mut service = Service {
            id: "s".into(),
            ..Service::default()
        };
        service.spec.name = "web".into();
        let task = |id: &str, restarts| {
            let task = Task {
                id: id.into(),
                service_id: "s".into(),
                slot: 1,
                restarts,
                ..Task::default()
            };
            Write::Create(task.into())
        };
        let first = Write::Create(service.into());
        let writes = [
            first,
            task("first", 0),
            task("restarted", 1),
            task("moved", 1),
            task("again", 2),
        ];
        let (mut state, tally) = (State::default(), Tally::default());
        for (index, write) in (1..).zip(writes) {
            let proposal = Proposal {
                at: Time(index),
                clock: Time(index),
                writes: vec![write],
            };
            let Outcome::Applied(events) = state.apply(index as u64, &proposal) else {
                panic!("write {index} was refused");
            };
            events.iter().for_each(|event| tally.observe(&state, event));
        }
        assert_eq!(tally.of(&"s".into()).restarts, 2);
        tally.prune(&State::default());
        assert_eq!(tally.of(&"s".into()), Counted::default());
    }
}
