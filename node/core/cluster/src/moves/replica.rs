//! The tasks of a replica that moves, and the obstacles to its move.

use super::cargo::cargo;
use super::companions;
use crate::constraint;
use crate::data::Member;
use crate::orchestrator::{is_dirty, update};
use crate::task::{by_age, is_assigned, is_over, is_wanted};
use crate::volumes::VolumeName;
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{Availability, Node, ReplicaMove, Task, TaskSpec, TaskState};
use shoal_raft_store::State;
use std::path::Path;
use std::sync::Arc;

/// The tasks of the replica that leads a move; none if no replica does.
pub(super) struct Replica {
    /// The tasks that the move has created on the target. At most one is wanted.
    pub standbys: Vec<Arc<Task>>,
    pub others: Vec<Arc<Task>>,
}

impl Replica {
    pub fn of(state: &State, moving: &ReplicaMove) -> Self {
        let tasks = state.tasks_of_slot(&moving.service, moving.slot);
        let tasks = tasks.filter(|_| moving.slot != 0).cloned();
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

    /// Why the move cannot go on as planned.
    pub fn obstacle(&self, state: &State, moving: &ReplicaMove) -> Option<String> {
        let leader = state.service(&moving.service);
        match leader {
            None if moving.slot != 0 => return Some("the service was removed".into()),
            Some(service) if service.stopped => return Some("the service was stopped".into()),
            Some(service) if service.spec.mode.kind() == (ModeKind::Replicated { replicas: 0 }) => {
                return Some("the service was scaled to 0".into());
            }
            _ => {}
        }
        let (Some(source), Some(target)) = (state.node(&moving.source), state.node(&moving.target)) else {
            return Some("one of the two nodes was removed".into());
        };
        let leader = leader.map(|service| Member::of(state, service, moving.slot, source));
        let members: Vec<Member> = leader.into_iter().chain(members(state, moving, source)).collect();
        let placed =
            companions::tasks(state, moving).filter(|task| is_assigned(task) && task.job_iteration.is_none());
        let wanted: Vec<_> = self
            .tasks()
            .chain(placed)
            .filter(|task| is_wanted(task))
            .collect();
        for service in members.iter().map(|member| &member.service) {
            // Then only the move can complete the update.
            let excludes_source = !constraint::satisfies(source, &service.spec.task_template);
            let is_outdated = |task: &&Arc<Task>| {
                task.service_id == service.id
                    && !(excludes_source && task.node_id == source.id)
                    && is_dirty(service, task, state.node(&task.node_id).map(|node| &**node))
            };
            if service.is_image_pending() || wanted.iter().any(is_outdated) {
                let name = &service.spec.name;
                return Some(match service.id == moving.service {
                    _ if update::is_paused(service) => format!(
                        "the update of {name} is paused: correct it with `shoal service update`, or run \
                         `shoal service rollback {name}`, and then move again"
                    ),
                    true => "the service is being updated".into(),
                    false => format!("service {name} is being updated"),
                });
            }
        }
        let [copied, uncopied] = cargo(state, &members.iter().collect::<Vec<_>>(), source, target);
        let unplanned = uncopied.iter().filter(|volume| !moving.uncopied.contains(volume));
        if let Some(volume) = copied
            .iter()
            .chain(unplanned)
            .find(|volume| !moving.volumes.contains(volume))
        {
            return Some(format!(
                "volume {} came into use meanwhile: repeat the command",
                volume.source
            ));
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
            || !members
                .iter()
                .all(|member| constraint::satisfies(target, &member.next.spec))
        {
            return Some(format!("{} no longer accepts the task", target.display_name()));
        }
        other_user(state, moving, source)
    }
}

/// The companions whose services still exist.
pub(super) fn members(state: &State, moving: &ReplicaMove, source: &Node) -> Vec<Member> {
    let members = moving.companions.iter().filter_map(|companion| {
        Some(Member::of(
            state,
            state.service(&companion.service)?,
            companion.slot,
            source,
        ))
    });
    members.collect()
}

/// Names a replica or job outside the group that would lose its data with the move.
fn other_user(state: &State, moving: &ReplicaMove, source: &Node) -> Option<String> {
    let mut neighbours = state.tasks_of_node(&source.id).filter(|task| {
        (&task.service_id, task.slot) != (&moving.service, moving.slot) && !companions::includes(moving, task)
    });
    neighbours.find_map(|task| {
        let shared = |spec: &TaskSpec| {
            let names = VolumeName::all(task, spec);
            let mut moved = moving.volumes.iter().map(|volume| &volume.source);
            let binds = |path: &str| {
                path.starts_with('/')
                    && spec
                        .mounts()
                        .any(|mount| Path::new(&mount.source).starts_with(path))
            };
            moved.find(|volume| binds(volume) || names.iter().any(|name| name.on(source) == **volume))
        };
        if is_wanted(task) && !is_over(task) {
            return Some(format!(
                "volume {} is also used by task {}",
                shared(&task.spec)?,
                task.name()
            ));
        }
        // Such as a job between two runs.
        let other = state
            .service(&task.service_id)
            .filter(|other| !moving.force && !super::includes_service(moving, &other.id))?;
        let volume = shared(&other.spec.task_template)?;
        let advice = "use --force, and constrain that service to the new node";
        Some(format!(
            "volume {volume} is also used by service {}, whose next task would get an empty one: {advice}",
            other.spec.name
        ))
    })
}
