//! The reason and the remedy for each code, as the API serves them.

use super::replica::{Replica, is_blocked, update_wait};
use super::rollout::Progress;
use crate::node_loss::{self, Delay};
use crate::orchestrator::{Slot, depends, runs};
use crate::scheduler::{fit, load_of};
use crate::{data, task, volumes};
use shoal_api_types::swarm::{
    ReplicaCode as Code, ReplicaPhase, ReplicaStatus, Rollout, RolloutState, RunState,
};
use shoal_raft_objects::{Availability, Node, NodeState, Service, ServiceSpec, Task, TaskState, Time};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the verdict, and a status for each of `slots`.
pub(crate) fn describe(
    state: &State,
    service: &Service,
    slots: &[Slot],
    now: Time,
) -> (Rollout, Vec<(Replica, ReplicaStatus)>) {
    let mut inactive = BTreeMap::new();
    let mut rollout = Progress::of_state(state, service).rollout;
    let (mut replicas, mut blocked) = (Vec::new(), None);
    for slot in slots {
        let Some(replica) = Replica::judge(state, service, slot, now) else {
            continue;
        };
        let (task, reason) = (&replica.task, reason(state, service, slot, &replica));
        // A replica may be returning with an earlier version, which fits other nodes.
        let inactive = inactive.entry(task.spec_version).or_insert_with(|| {
            let own = (task.spec_version != service.spec_version).then(|| task::version_of(service, task));
            inactive_nodes(state, own.as_ref().unwrap_or(service))
        });
        let ended = slot.tasks.iter().rfind(|other| !task::is_wanted(other));
        let failed = ended.filter(|ended| task::ended_by_itself(ended) && ended.status.err != reason);
        let status = ReplicaStatus {
            name: replica_name(state, task),
            task_id: task.id.to_string(),
            state: task.status.state.name().into(),
            phase: replica.phase,
            code: replica.code,
            reason,
            last_error: failed.map(|failed| failed.status.err.clone()).unwrap_or_default(),
            remedy: remedy(state, service, &replica, inactive).unwrap_or_default(),
        };
        // A held task that ran the present spec delays nothing.
        let is_done =
            || task.status.state == TaskState::Running && update_wait(state, service, slot).is_none();
        if blocked.is_none() && is_blocked(replica.code) && !is_done() {
            blocked = Some(status.clone());
        }
        replicas.push((replica, status));
    }
    match (rollout.state, blocked) {
        (RolloutState::Progressing | RolloutState::Updating, Some(status))
            if is_impossible(state, service) =>
        {
            (rollout.code, rollout.reason, rollout.remedy) =
                (Some(status.code), status.reason, rollback(service));
        }
        (RolloutState::Updating | RolloutState::RollingBack | RolloutState::Progressing, Some(status)) => {
            (rollout.code, rollout.reason, rollout.remedy) =
                (Some(status.code), status.reason, status.remedy);
        }
        // The update has failed for lack of a node, not because of its spec.
        (RolloutState::Paused | RolloutState::RollbackPaused, Some(status)) if !status.remedy.is_empty() => {
            rollout.remedy = status.remedy;
        }
        (RolloutState::Paused, _) if service.previous_spec.is_some() => {
            rollout.remedy = rollback(service);
        }
        (RolloutState::Failed, _) if rollout.failed > 0 => {
            let is_rejected = |(replica, _): &(Replica, _)| replica.task.status.state == TaskState::Rejected;
            let previous = service.previous_spec.as_ref();
            let is_new = previous.is_some_and(|spec| spec.task_template != service.spec.task_template);
            // Another attempt would be rejected too.
            let goes_back = is_new && !rollout.rolled_back && replicas.iter().any(is_rejected);
            rollout.remedy = match goes_back && !service.spec.mode.is_job() {
                true => rollback(service),
                false => retry(service),
            };
        }
        _ => {}
    }
    if rollout.remedy.is_empty() {
        rollout.remedy = dependency_remedy(state, service).unwrap_or_default();
    }
    (rollout, replicas)
}

fn dependency_remedy(state: &State, service: &Service) -> Option<String> {
    let name = depends::failed_dependency(state, service)?;
    let failed = state.service_named(&name)?;
    let needs_run = failed.spec.mode.is_job()
        && runs::current(state, failed)
            .is_some_and(|run| !matches!(run.state, RunState::Running | RunState::Completed));
    Some(match needs_run {
        true => retry(failed),
        false => format!("shoal service explain {name}"),
    })
}

pub(crate) fn replica_name(state: &State, task: &Task) -> String {
    match state.node(&task.node_id).filter(|_| task.slot == 0) {
        Some(node) => format!("{}.{}", task.service.name, node.display_name()),
        None => format!("{}.{}", task.service.name, task.slot),
    }
}

fn reason(state: &State, service: &Service, slot: &Slot, replica: &Replica) -> String {
    let task = &replica.task;
    match replica.code {
        Code::Running | Code::Completed => String::new(),
        Code::Held | Code::Lost => node_loss::note(state, task).unwrap_or_else(|| "its node is down".into()),
        Code::UpdateWaiting => update_wait(state, service, slot).map_or_else(String::new, |(_, why)| why),
        _ if replica.phase == ReplicaPhase::Failed => "the restart policy allows no further attempt".into(),
        _ if replica.phase == ReplicaPhase::Running => "it runs again after repeated failures".into(),
        Code::Pending if task.status.state == TaskState::Pending => {
            let why = task::waits_for(state, task);
            match volumes::pins::advice(state, service) {
                Some(advice) => format!("{why}; {advice}"),
                None => why,
            }
        }
        _ => task::waits_for(state, task),
    }
}

/// No remedy leaves data behind, or starts a second task of a replica that must run only once.
fn remedy(state: &State, service: &Service, replica: &Replica, inactive: &[&Arc<Node>]) -> Option<String> {
    let task = &replica.task;
    let set = |availability: &str, node: &Node| {
        format!(
            "shoal node update --availability {availability} {}",
            node.display_name()
        )
    };
    match replica.code {
        _ if replica.phase == ReplicaPhase::Failed => Some(retry(service)),
        Code::DataMissing => data::missing(state, task, None)?.command,
        Code::Pending if !inactive.is_empty() && task.status.state == TaskState::Pending => {
            let binding = volumes::binding(state, task);
            let node = inactive.iter().find(|node| {
                (task.node_id.is_empty() || task.node_id == node.id)
                    && binding.as_ref().is_none_or(|binding| binding.allows(node))
            })?;
            Some(set("active", node))
        }
        Code::Held => {
            let may_leave = matches!(node_loss::delay(state, task), Some(Delay::Hold(_)))
                && task.slot != 0
                && volumes::binding(state, task).is_none();
            Some(set("drain", state.node(&task.node_id).filter(|_| may_leave)?))
        }
        Code::Restarting | Code::CrashLoop | Code::PortUnreachable => {
            Some(format!("shoal service logs --tail 50 {}", service.spec.name))
        }
        _ => None,
    }
}

fn rollback(service: &Service) -> String {
    format!("shoal service rollback {}", service.spec.name)
}

/// Whether no node could take the present spec even if it were up and empty, but one could take the previous. A replica that had no
/// task to keep gets such a spec without an update that could fail.
fn is_impossible(state: &State, service: &Service) -> bool {
    let fits = |spec: &ServiceSpec| {
        let version = Service {
            spec: spec.clone(),
            ..service.clone()
        };
        let next = task::prototype(state, &version);
        state.nodes().iter().any(|node| {
            let mut idle = Node::clone(node);
            (idle.spec.availability, idle.status.state) = (Availability::Active, NodeState::Ready);
            idle.description.conditions = Default::default();
            fit::objections(&next, &idle, &Default::default()).is_empty()
        })
    };
    !fits(&service.spec) && service.previous_spec.as_ref().is_some_and(fits)
}

fn retry(service: &Service) -> String {
    match service.spec.mode.is_job() {
        true => format!("shoal service run {}", service.spec.name),
        false => format!("shoal service update --force {}", service.spec.name),
    }
}

/// The nodes that would take a task of the service if they were not paused or drained.
fn inactive_nodes<'a>(state: &'a State, service: &Service) -> Vec<&'a Arc<Node>> {
    let next = task::prototype(state, service);
    let nodes = state.nodes().iter();
    let inactive = nodes.filter(|node| node.spec.availability != Availability::Active);
    let fitting = inactive.filter(|node| {
        let mut active = Node::clone(node);
        active.spec.availability = Availability::Active;
        fit::objections(&next, &active, &load_of(state, &node.id)).is_empty()
    });
    fitting.collect()
}
