//! A service's policy for a lost node, and its effect on a task whose node is down.

use crate::orchestrator::{replica_tasks, restart};
use crate::task::{by_age, is_desired, is_over, occupies};
use crate::validate::{Invalid, invalid};
use crate::volumes::is_ruled_out;
use shoal_api_types::durations;
use shoal_api_types::labels::{self, FAILOVER, LEASE_DEFAULT, StandbyOptions};
use shoal_node_core_schedule::cron;
use shoal_raft_objects::service::RestartCondition;
use shoal_raft_objects::{
    Availability, HoldReason, NodeId, NodeState, ServiceSpec, StopReason, Task, TaskState,
};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

pub const LABEL: &str = shoal_api_types::labels::NODE_LOSS;
const LEASE_LABEL: &str = shoal_api_types::labels::NODE_LOSS_LEASE;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Policy {
    /// Start a replacement, and stop the original once that runs.
    Replace,
    /// Keep each replica on its node until that is drained or removed.
    Wait,
    /// Start a replacement once the original's lease of this length has expired.
    AtMostOnce(Duration),
    /// Like `AtMostOnce`, but the lease only freezes the original, and the replacement needs a promoted standby copy.
    Failover(Duration),
}

impl Policy {
    /// A value that an earlier build stored unchecked counts as the default.
    pub fn of(spec: &ServiceSpec) -> Self {
        let options = StandbyOptions::of(&spec.labels).ok().flatten();
        match (
            spec.labels.get(LABEL).map(String::as_str),
            options.and_then(|options| options.auto),
        ) {
            (Some("wait"), _) => Self::Wait,
            (_, Some(auto)) => Self::Failover(auto.lease),
            (Some("at-most-once"), _) => Self::AtMostOnce(parse_lease(spec).unwrap_or(LEASE_DEFAULT)),
            _ => Self::Replace,
        }
    }

    /// As the service has it now, so that a new label releases a task that waits.
    pub(crate) fn of_task(state: &State, task: &Task) -> Self {
        let service = state.service(&task.service_id);
        service.map_or(Self::Replace, |service| Self::of(&service.spec))
    }

    pub(crate) fn freezes(self) -> bool {
        matches!(self, Self::Failover(_))
    }

    /// Whether a container that was started under `old` has to be replaced.
    pub fn needs_new_task(self, old: Self) -> bool {
        (self.lease(), self.freezes()) != (old.lease(), old.freezes())
    }

    pub fn lease(self) -> Option<Duration> {
        match self {
            Self::AtMostOnce(lease) | Self::Failover(lease) => Some(lease),
            Self::Replace | Self::Wait => None,
        }
    }
}

fn parse_lease(spec: &ServiceSpec) -> Result<Duration, Invalid> {
    labels::lease(&spec.labels).map_err(Invalid)
}

/// Refuses settings that contradict the policy.
pub fn check(spec: &ServiceSpec) -> Result<(), Invalid> {
    parse_lease(spec)?;
    let mut configs = [&spec.update_config, &spec.rollback_config].into_iter().flatten();
    match Policy::of(spec).lease() {
        // `validate::protection` has the conflicts of automatic failover.
        _ if Policy::of(spec).freezes() => Ok(()),
        None if spec.labels.get(FAILOVER).is_some_and(|mode| mode == "auto") => Ok(()),
        None if spec.labels.contains_key(LEASE_LABEL) => invalid(format!(
            "label {LEASE_LABEL} has no effect without {LABEL}=at-most-once or {FAILOVER}=auto: add such a label, or remove this one"
        )),
        Some(_) if configs.any(|config| config.order == "start-first") => invalid(format!(
            "label {LABEL}=at-most-once conflicts with start-first, which runs two tasks of a replica: set the update and rollback order to stop-first"
        )),
        Some(_) if spec.task_template.plugin_spec.is_some() => {
            invalid(format!("label {LABEL}=at-most-once does not apply to a plugin"))
        }
        _ => Ok(()),
    }
}

/// The tasks of a replica. Unless its service may run twice, these include removed ones: after scaling down and up, or
/// removing and creating the service, the same replica may have another slot or service id.
pub(crate) fn relatives<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Arc<Task>> {
    let is_exclusive = task.lease.is_some() || Policy::of_task(state, task) != Policy::Replace;
    let services = is_exclusive
        .then(|| state.services_with_tasks())
        .into_iter()
        .flatten();
    let removed = services
        .filter(|id| **id == task.service_id || state.service(id).is_none())
        .flat_map(|id| state.tasks_of_service(id))
        .filter(|other| other.service_id != task.service_id || other.desired == TaskState::Remove)
        .filter(|other| other.service.name == task.service.name)
        .filter(|other| task.slot != 0 || other.slot != 0 || other.node_id == task.node_id);
    replica_tasks(state, task).chain(removed)
}

/// The node that the policy `wait` keeps a new task on: where its replica last ran, or may have run.
pub(crate) fn home(state: &State, task: &Task) -> Option<NodeId> {
    if !task.node_id.is_empty() || Policy::of_task(state, task) != Policy::Wait {
        return None;
    }
    let earlier = relatives(state, task).filter(|other| {
        let may_run = occupies(other) && other.stop_reason != Some(StopReason::NodeCondition);
        other.slot == task.slot && (may_run || other.status.container.is_some())
    });
    let last = earlier.max_by(|a, b| by_age(a, b));
    let last = last
        .filter(|last| !crate::moves::is_given_up(state, last))
        .map(|last| &last.node_id);
    let node = state.node(last.or_else(|| crate::data::last_node(state, task))?)?;
    (!is_ruled_out(node, task)).then(|| node.id.clone())
}

/// The reason why no task takes the place of one on a node that is down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delay {
    Lease(Duration),
    Policy,
    /// A task that may not be repeated has neither failed nor completed.
    UnknownOutcome,
    Hold(HoldReason),
}

pub(crate) fn delay(state: &State, task: &Task) -> Option<Delay> {
    let node = state.node(&task.node_id)?;
    if node.status.state != NodeState::Down
        || node.spec.availability == Availability::Drain
        || task.status.state < TaskState::Assigned
        || task.stranded
        || crate::standby::tasks::is_superseded(state, task)
    {
        return None;
    }
    match (task.lease, Policy::of_task(state, task)) {
        (Some(lease), _) => (!is_over(task)).then_some(Delay::Lease(lease)),
        (None, Policy::Replace) if node.status.absence.is_some() && is_last_attempt(task) => {
            Some(Delay::UnknownOutcome)
        }
        // A task that has not started serves no requests, so a hold would only delay its replica.
        (None, Policy::Replace) => node
            .hold()
            .filter(|_| task.status.state >= TaskState::Starting && !is_over(task))
            .map(|hold| Delay::Hold(hold.reason)),
        // That includes a task from before at-most-once was set: nothing would stop it.
        (None, _) => Some(Delay::Policy),
    }
}

/// A scheduled job is left out: a dead host must not block its later runs.
fn is_last_attempt(task: &Task) -> bool {
    let policy = task.spec.restart_policy.as_ref();
    let runs_once = policy.is_some_and(|policy| matches!(policy.condition(), RestartCondition::None));
    (task.job_iteration.is_some() || (runs_once && task.desired > TaskState::Ready))
        && task.slot != 0
        && is_desired(task)
        && !is_over(task)
        && !restart::allowed(task)
        && !task.service.labels.contains_key(cron::LABEL)
}

/// Explains a task that is kept although its node is down.
pub fn note(state: &State, task: &Task) -> Option<String> {
    let node = state.node(&task.node_id);
    let node =
        node.filter(|node| node.status.state == NodeState::Down && is_desired(task) && !is_over(task))?;
    let advice = crate::standby::advice(state, task)
        .map(|advice| format!("; {advice}"))
        .unwrap_or_default();
    let why = match delay(state, task) {
        Some(_) if crate::standby::tasks::is_guarded(state, task) => crate::standby::advice(state, task)?,
        None if task.stranded => "the task is kept if the node returns before a replacement runs".into(),
        None => return None,
        Some(Delay::Lease(lease)) => {
            format!(
                "the task is replaced once its lease of {} has expired",
                durations::format(lease)
            )
        }
        Some(Delay::Policy) => {
            format!("the label {LABEL} keeps the task until the node is drained or removed{advice}")
        }
        Some(Delay::UnknownOutcome) if task.job_iteration.is_none() => {
            format!("the restart condition none keeps the task until the node is drained or removed{advice}")
        }
        Some(Delay::UnknownOutcome) => {
            "the job may still be running; drain the node to count it as failed".into()
        }
        Some(Delay::Hold(reason)) => {
            let because = match reason {
                HoldReason::HostResponds => "its host still responds",
                HoldReason::DaemonRestart => "its daemon announced a restart",
                HoldReason::MassSilence => "most nodes fell silent together",
                HoldReason::ColdStart => "the cluster has just been restarted",
            };
            match task.slot {
                0 => format!("the task is kept because {because}"),
                _ => format!(
                    "replacement is delayed because {because}; drain the node to replace the task now"
                ),
            }
        }
    };
    Some(format!("node {} is down: {why}", node.display_name()))
}

/// The desired state for the API. Proxies and monitoring take every task that is desired running for reachable, so a stranded
/// task that gets no requests appears as Docker shows a lost one.
pub fn shown_desired(state: &State, task: &Task) -> TaskState {
    match task.stranded && !is_in_service(state, task) {
        true => task.desired.max(TaskState::Shutdown),
        false => task.desired,
    }
}

/// Whether the task counts among its service's running replicas.
pub fn is_serving(state: &State, task: &Task) -> bool {
    task.status.state == TaskState::Running && is_desired(task) && is_in_service(state, task)
}

fn is_in_service(state: &State, task: &Task) -> bool {
    state.node(&task.node_id).is_some_and(|node| node.is_in_service())
}
