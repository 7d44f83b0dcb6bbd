//! No two tasks write to one volume, unless they declare that they share it.
//!
//! A strict service holds its volume as long as a replica's last task is on that node, also between two runs. So two services that
//! both hold one were admitted together, perhaps by an earlier release, and neither waits for the other.

use super::copies::is_external;
use super::{Affinity, Replica, VolumeName, may_have_data, records};
use crate::orchestrator::replica_tasks;
use crate::task::{by_age, is_assigned, occupies};
use shoal_api_types::labels::{Shared, VOLUME_SHARED};
use shoal_raft_objects::{Node, NodeId, Task, TaskState};
use shoal_raft_store::State;

/// Another task that writes to a volume.
pub(super) struct Rival<'a> {
    pub task: &'a Task,
    pub volume: String,
}

/// Whether the task must not run beside another task of its own replica.
pub(crate) fn is_exclusive(state: &State, task: &Task) -> bool {
    Replica::of(state, task).exclusive_volume(&task.node_id).is_some()
}

/// The reason why `task` must not be assigned to `node` yet. Every task waits for those of a removed service to stop.
pub(crate) fn obstacle(state: &State, task: &Task, node: &NodeId) -> Option<String> {
    let replica = Replica::of(state, task);
    // A global service has no records by which an earlier release's sharing could be told from new.
    let is_protected = replica.is_strict() && (task.slot != 0 || replica.options.group.is_some());
    let is_removed = |id| state.service(id).is_none();
    if !is_protected && (task.spec.mounts().next().is_none() || !state.services_with_tasks().any(is_removed))
    {
        return None;
    }
    let rival = replica.rival(node, |other| {
        is_protected || state.service(&other.service_id).is_none()
    })?;
    let place = state.node(node).map_or("", |node| node.display_name());
    let (volume, other) = (&rival.volume, &rival.task.service.name);
    Some(match state.service(&rival.task.service_id) {
        Some(_) if rival.task.desired != TaskState::Remove => format!("{place}: {}", replica.refusal(&rival)),
        _ => format!("{place}: a removed task of {other} has not stopped writing to volume {volume}"),
    })
}

/// The obstacle on `node` that does not end by itself, so that a strict task with a choice should take another node.
pub(crate) fn conflict(state: &State, task: &Task, node: &Node) -> Option<String> {
    task.spec.mounts().next()?;
    let replica = Some(Replica::of(state, task)).filter(Replica::is_strict)?;
    let rival = replica.rival(&node.id, |other| {
        other.desired != TaskState::Remove && state.service(&other.service_id).is_some()
    })?;
    Some(format!("{}: {}", node.display_name(), replica.refusal(&rival)))
}

/// Whether the task has its volumes, or may have left its replica's data in them.
fn was_admitted(task: &Task) -> bool {
    let has_container = task.status.container.is_some();
    match task.status.state {
        // A task that is shut down while it waits has this state too.
        TaskState::Shutdown => has_container,
        // It never started. Its successor tries another node, unless the data was there already.
        TaskState::Rejected => has_container || !task.existing_volumes.is_empty(),
        _ => is_assigned(task),
    }
}

impl<'a> Replica<'a> {
    /// A volume on `node` that only one of the replica's tasks may have at a time.
    pub(super) fn exclusive_volume(&self, node: &NodeId) -> Option<VolumeName> {
        if self.options.shared != Shared::No {
            return None;
        }
        let state = self.state;
        let is_unused = |name: &VolumeName| {
            name.generated
                && records::get(state, &name.at(state, node), node).is_some_and(|record| record.empty)
        };
        let all = if self.is_strict() {
            self.names()
        } else {
            Vec::new()
        };
        let mut names = all.into_iter().chain(self.sole_names());
        names.find(|name| name.writes && !is_external(state, name, node) && !is_unused(name))
    }

    /// The first task on `node` that `counts` and that may not write together with this replica.
    pub(super) fn rival(&self, node: &NodeId, counts: impl Fn(&Task) -> bool) -> Option<Rival<'a>> {
        let (state, task) = (self.state, self.task);
        let mut written = self.names();
        written.retain(|name| name.writes && !is_external(state, name, node));
        written.first()?;
        let apart = written.iter().all(|name| name.per_replica);
        let others = state.tasks_of_node(node).filter(|other| {
            // `replacement::order` orders the tasks of one replica.
            let is_harmless = other.service_id == task.service_id && (other.slot == task.slot || apart);
            is_assigned(other) && may_have_data(other) && !is_harmless && counts(other)
        });
        others.map(|other| Replica::of(state, other)).find_map(|other| {
            let theirs = other.written(other.task);
            let mut common = written.iter().filter(|name| name.is_among(&theirs));
            let name = common.find(|name| other.holds(name) && !self.may_share(&other, name))?;
            Some(Rival {
                task: other.task,
                volume: name.at(state, node),
            })
        })
    }

    pub(super) fn refusal(&self, rival: &Rival<'_>) -> String {
        let (volume, other) = (&rival.volume, &rival.task.service.name);
        match rival.task.service_id == self.task.service_id {
            true => format!(
                "replica {} writes to volume {volume}: if replicas can share it, label the service {VOLUME_SHARED}=replicas",
                rival.task.slot
            ),
            false => format!(
                "service {other} writes to volume {volume}: remove that service, or if they can share it, label one of them {VOLUME_SHARED}=true"
            ),
        }
    }

    /// What a task of this service writes to, with its host paths also outside of a group.
    fn written(&self, task: &Task) -> Vec<VolumeName> {
        let mut names = VolumeName::all(task, &task.spec);
        names.extend(self.paths(&task.spec).chain(self.generated()));
        names.retain(|name| name.writes);
        names
    }

    /// Whether the task writes to `name`, or its successor will.
    fn holds(&self, name: &VolumeName) -> bool {
        let will_write = |spec: &shoal_raft_objects::ServiceSpec| {
            let mut names = VolumeName::all(self.task, &spec.task_template);
            names.extend(self.paths(&spec.task_template));
            names
                .iter()
                .any(|own| own.writes && own.is_among(std::slice::from_ref(name)))
        };
        occupies(self.task)
            || (self.is_strict() && self.spec.is_some_and(will_write) && self.is_last(self.task, name))
    }

    /// Whether `task` is the last of its replica that was admitted, and the replica has not given up `name` since.
    fn is_last(&self, task: &Task, name: &VolumeName) -> bool {
        // Even if the later task never starts, another writer may have taken the volume meanwhile.
        let gives_up = |later: &Task| {
            !occupies(task) && !name.is_among(&self.written(later)) && self.had_other_writer(task, name)
        };
        let mut all = replica_tasks(self.state, task);
        was_admitted(task)
            && task.desired != TaskState::Remove
            && !all.any(|other| {
                other.desired != TaskState::Remove
                    && by_age(other, task).is_gt()
                    && (was_admitted(other) || gives_up(other))
            })
    }

    fn had_other_writer(&self, task: &Task, name: &VolumeName) -> bool {
        self.state.tasks_of_node(&task.node_id).any(|other| {
            (&other.service_id, other.slot) != (&task.service_id, task.slot)
                && was_admitted(other)
                && name.is_among(&Replica::of(self.state, other).written(other))
        })
    }

    fn may_share(&self, other: &Replica<'_>, name: &VolumeName) -> bool {
        if other.spec.is_none() {
            return false;
        }
        let (own, theirs) = (&self.options, &other.options);
        let same_service = other.task.service_id == self.task.service_id;
        let is_declared = match (same_service, self.stack() == other.stack()) {
            // The tasks of a job may take turns.
            (true, _) => own.shared != Shared::No || (self.is_job() && !occupies(other.task)),
            _ if own.shared == Shared::All || theirs.shared == Shared::All => true,
            _ if own.group.is_some() && own.group == theirs.group => true,
            (_, true) => theirs.affinity == Affinity::None && !self.stack().is_empty(),
            // The guard refuses a new writer of a host path. Those that it admitted, or that are older, must not wait.
            (_, false) => name.is_path(),
        };
        is_declared || self.has_shared(other, name, same_service)
    }

    /// Whether both have had `name` on one node, and this service's replica has not given it up since.
    fn has_shared(&self, other: &Replica<'_>, name: &VolumeName, same_service: bool) -> bool {
        let state = self.state;
        let own = state.tasks_of_service(&self.task.service_id);
        let mut own = own.filter(|task| !same_service || task.slot == self.task.slot);
        own.any(|task| {
            name.is_among(&self.written(task))
                && self.is_last(task, name)
                && !crate::data::has_left(state, self.task, &name.at(state, &task.node_id), &task.node_id)
                && replica_tasks(state, other.task).any(|theirs| {
                    was_admitted(theirs)
                        && theirs.node_id == task.node_id
                        && name.is_among(&other.written(theirs))
                })
        })
    }
}
