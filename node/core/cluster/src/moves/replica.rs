//! The tasks and volumes of a replica that moves.

use crate::constraint;
use crate::orchestrator::is_dirty;
use crate::scheduler::volume_names::VolumeName;
use crate::task::{by_age, is_assigned, is_over, is_wanted};
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{
    Availability, MovedVolume, Node, ReplicaMove, Task, TaskSpec, TaskState, VolumeStorage,
};
use shoal_raft_store::State;
use std::sync::Arc;

pub(super) struct Replica {
    /// The tasks that the move has created on the target. At most one is wanted.
    pub standbys: Vec<Arc<Task>>,
    pub others: Vec<Arc<Task>>,
}

impl Replica {
    pub fn of(state: &State, moving: &ReplicaMove) -> Self {
        let tasks = state.tasks_of_slot(&moving.service, moving.slot).cloned();
        let (standbys, others) = tasks.partition(|task| task.move_id == moving.id);
        Self { standbys, others }
    }

    pub fn standby(&self) -> Option<&Arc<Task>> {
        self.standbys.iter().find(|task| is_wanted(task))
    }

    pub fn is_standby_ready(&self) -> bool {
        self.standby()
            .is_some_and(|task| task.status.state == TaskState::Ready)
    }

    /// The newest task that has run shows where the volumes are, so the standby must be newer than all others.
    pub fn overtaken_standby(&self) -> Option<&Arc<Task>> {
        self.standby()
            .filter(|standby| self.others.iter().any(|task| by_age(task, standby).is_gt()))
    }

    pub fn wanted_others(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.others.iter().filter(|task| is_wanted(task))
    }

    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.others.iter().chain(&self.standbys)
    }

    /// Why the replica cannot move as planned.
    pub fn obstacle(&self, state: &State, moving: &ReplicaMove) -> Option<String> {
        let Some(service) = state.service(&moving.service) else {
            return Some("the service was removed".into());
        };
        if service.spec.mode.kind() == (ModeKind::Replicated { replicas: 0 }) {
            return Some("the service was scaled to 0".into());
        }
        let (Some(source), Some(target)) = (state.node(&moving.source), state.node(&moving.target)) else {
            return Some("one of the two nodes was removed".into());
        };
        let is_outdated = |task: &Arc<Task>| {
            is_dirty(service, task, state.node(&task.node_id).map(|node| &**node))
                || volumes(task, source, target) != moving.volumes
        };
        if service.is_image_pending() || self.tasks().filter(|task| is_wanted(task)).any(is_outdated) {
            return Some("the service is being updated".into());
        }
        if self
            .wanted_others()
            .any(|task| is_assigned(task) && task.node_id != source.id)
        {
            return Some(format!(
                "it has a task on another node than {}",
                source.display_name()
            ));
        }
        if target.spec.availability != Availability::Active
            || !constraint::satisfies(target, &service.spec.task_template)
        {
            return Some(format!("{} no longer accepts the task", target.display_name()));
        }
        other_user(state, moving, source)
    }
}

/// Names a replica or job that would lose its data with the move.
fn other_user(state: &State, moving: &ReplicaMove, source: &Node) -> Option<String> {
    let mut neighbours = state
        .tasks_of_node(&source.id)
        .filter(|task| (&task.service_id, task.slot) != (&moving.service, moving.slot));
    neighbours.find_map(|task| {
    let shared = |spec: &TaskSpec| {
        let names = VolumeName::all(task, spec);
        let mut moved = moving.volumes.iter().map(|volume| &volume.source);
        moved.find(|volume| names.iter().any(|name| name.on(source) == **volume))
    };
    if is_wanted(task) && !is_over(task) {
        return Some(format!("volume {} is also used by task {}", shared(&task.spec)?, task.name()));
    }
    // Such as a job between two runs.
    let other = state.service(&task.service_id).filter(|other| other.id != moving.service && !moving.force)?;
    Some(format!(
        "volume {} is also used by service {}, whose next task would get an empty one: use --force, and constrain that service to the new node",
        shared(&other.spec.task_template)?, other.spec.name
    ))
})
}

/// The volumes of `task` whose data is stored on `source`.
pub(super) fn volumes(task: &Task, source: &Node, target: &Node) -> Vec<MovedVolume> {
    let named = |name: VolumeName| MovedVolume {
        source: name.on(source).into_owned(),
        target: name.on(target).into_owned(),
    };
    let mut volumes: Vec<_> = VolumeName::all(task, &task.spec).into_iter().map(named).collect();
    volumes.retain(|volume| !source.holds_volume(&volume.source, VolumeStorage::External));
    volumes.sort();
    volumes.dedup();
    volumes
}
