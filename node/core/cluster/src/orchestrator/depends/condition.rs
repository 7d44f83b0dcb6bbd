//! Whether a dependency, in its current spec, meets a condition.

use super::graph::{Edge, edges};
use super::{is_current, is_held, is_resuming, is_unreleased};
use crate::node_loss;
use crate::orchestrator::{Slot, restart, runs, slot, update};
use crate::task::{ended_by_itself, is_wanted, waits_for};
use shoal_api_types::swarm::DependencyState::{self, Failed, Met, Waiting};
use shoal_api_types::swarm::{DependencyStatus, ModeKind, RunState};
use shoal_node_core_schedule::cron;
use shoal_node_core_schedule::depends::Condition;
use shoal_raft_objects::labels::STACK_REVISION;
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{Service, ServiceId, Task, TaskState};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// Indirect dependencies that are searched for a failure. Beyond them the service only counts as waiting.
const INDIRECT_MAX: usize = 128;

/// One status for each dependency of `service`. `consulted` gets the services that the result depends on.
pub(super) fn statuses(
    state: &State,
    service: &Service,
    consulted: &mut BTreeSet<ServiceId>,
) -> Vec<DependencyStatus> {
    let mut budget = INDIRECT_MAX;
    let status = |edge: Edge<'_>| {
        consulted.insert(edge.id());
        let mut status = judge(state, service, &edge);
        if status.state == Waiting
            && let Some(failure) = inherited_failure(state, service, &edge, consulted, &mut budget)
        {
            status = failure;
        }
        DependencyStatus {
            service: edge.name,
            condition: edge.condition.name().into(),
            ..status
        }
    };
    edges(state, &service.spec).into_iter().map(status).collect()
}

/// Follows the chain of held services behind `edge` to one whose dependency has failed.
fn inherited_failure<'a>(
    state: &'a State,
    origin: &Service,
    edge: &Edge<'a>,
    consulted: &mut BTreeSet<ServiceId>,
    budget: &mut usize,
) -> Option<DependencyStatus> {
    let (mut open, mut seen) = (vec![edge.service?], BTreeSet::new());
    while *budget > 0
        && let Some(service) = open.pop()
    {
        if !seen.insert(&service.id) || !is_held(state, service) {
            continue;
        }
        // Two concurrent requests can each pass the check for cycles.
        if service.id == origin.id {
            return Some(verdict(Failed, "the dependencies form a cycle"));
        }
        for edge in edges(state, &service.spec) {
            consulted.insert(edge.id());
            *budget = budget.checked_sub(1)?;
            let status = judge(state, service, &edge);
            match status.state {
                Met => {}
                Waiting => open.extend(edge.service),
                Failed => {
                    let reason = format!("it depends on {}: {}", edge.name, status.reason);
                    return Some(DependencyStatus { reason, ..status });
                }
            }
        }
    }
    None
}

fn judge(state: &State, dependent: &Service, edge: &Edge<'_>) -> DependencyStatus {
    let Some(service) = edge.service else {
        return verdict(Waiting, "the service does not exist");
    };
    // A spec that ran before a stop needs its dependency in any version, so an unfinished update does not keep it down.
    let takes_any = || is_resuming(state, dependent) && !is_unreleased(state, dependent);
    if cron::is_scheduled(&service.spec) && edge.condition != Condition::Completed {
        verdict(Met, "")
    } else if has_left_release(service, dependent) && is_unreleased(state, dependent) {
        verdict(Failed, "it was rolled back")
    } else if service.stopped && !service.spec.mode.is_job() {
        verdict(Waiting, "it is stopped: `shoal service start` starts it")
    } else if service.is_image_pending() {
        verdict(Waiting, "its image is being resolved")
    } else if is_held(state, service) {
        verdict(Waiting, "it waits for its own dependencies")
    } else if service.spec.mode.is_job() {
        let status = judge_job(state, service, edge.condition);
        // A job without a limit on its attempts never counts as failed, and its failed tasks may not be kept.
        let is_retry = |task: &Task| task.job_iteration == Some(service.job_iteration) && task.restarts > 0;
        let has_failed_attempt = status.state == Failed
            || !status.task_id.is_empty()
            || state.tasks_of_service(&service.id).any(|task| is_retry(task));
        let is_waived = ((status.state == Failed || service.stopped) && is_abandoned(service, dependent))
            || (has_failed_attempt && takes_any());
        match is_waived {
            true => verdict(Met, ""),
            false => status,
        }
    } else {
        judge_replicas(state, service, edge.condition, takes_any())
    }
}

/// Whether `service` went back to an earlier spec while `dependent` waited for its new one. A rolled-back migration
/// completes, but not with the schema that the dependent needs.
fn has_left_release(service: &Service, dependent: &Service) -> bool {
    let is_rolled_back = |service: &Service| match service.spec.mode.is_job() {
        true => service.previous_spec_version > Some(service.spec_version),
        false => service.update_status.as_ref().is_some_and(|status| {
            matches!(
                status.state,
                UpdateState::RollbackStarted | UpdateState::RollbackCompleted
            )
        }),
    };
    // Scheduled and requested runs belong to no release.
    service.meta.version > dependent.meta.version
        && is_rolled_back(service)
        && !is_rolled_back(dependent)
        && dependent.runs.is_empty()
}

/// Whether the present version of `job` is not the one that a scheduled `dependent` was deployed with, as after a failed deploy's
/// return. Only `shoal stack deploy` writes a dependency before its dependents.
fn is_abandoned(job: &Service, dependent: &Service) -> bool {
    cron::is_scheduled(&dependent.spec)
        && !cron::is_scheduled(&job.spec)
        && dependent.spec.labels.contains_key(STACK_REVISION)
        && job.previous_spec_version.max(Some(job.spec_version)) > Some(dependent.spec_version)
}

fn judge_job(state: &State, job: &Service, condition: Condition) -> DependencyStatus {
    let Some(run) = runs::current(state, job) else {
        return verdict(Waiting, "it has not run yet");
    };
    let slots = runs::slots(state, job, run.iteration);
    let mut tasks = slots.iter().flat_map(|slot| &slot.tasks);
    let status = match run.state {
        RunState::Completed => return verdict(Met, ""),
        _ if condition != Condition::Completed && tasks.any(|task| meets(task, condition)) => {
            return verdict(Met, "");
        }
        RunState::Running => verdict(Waiting, "it has not completed yet"),
        ended => verdict(Failed, format!("its run {}", ended.name())),
    };
    with_last_error(
        status,
        slots.iter().flat_map(|slot| &slot.tasks).map(|task| &**task),
    )
}

fn judge_replicas(
    state: &State,
    service: &Service,
    condition: Condition,
    takes_any: bool,
) -> DependencyStatus {
    let mut slots = slot::group(state.tasks_of_service(&service.id).cloned().collect());
    // A global service is not updated on a paused node.
    let is_updated =
        |slot: &Slot| slot.number > 0 || state.node(&slot.node).is_some_and(|node| node.is_schedulable());
    slots.retain(|slot| slot.counts(service) && is_updated(slot));
    let wanted = match service.spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas,
        _ => slots.len().max(1) as u64,
    };
    for slot in &mut slots {
        slot.tasks
            .retain(|task| takes_any || is_current(state, service, task));
    }
    let (ready, behind): (Vec<_>, Vec<_>) = slots.iter().partition(|slot| {
        slot.wanted()
            .filter(|task| task.status.state != TaskState::Running || node_loss::is_serving(state, task))
            .chain(slot.rested())
            .any(|task| meets(task, condition))
    });
    if ready.len() as u64 >= wanted {
        return verdict(Met, "");
    }
    let is_given_up = |slot: &&Slot| slot.rested().is_some_and(|task| !restart::allowed(task));
    let status = if update::is_paused(service) {
        verdict(Failed, "its update is paused")
    } else if !update::is_under_way(service) && behind.iter().any(is_given_up) {
        verdict(Failed, "its restart policy allows no further attempt")
    } else {
        let mut tasks = behind.iter().flat_map(|slot| slot.wanted());
        let starting = tasks.find(|task| task.status.state < TaskState::Running);
        let why = starting
            .map(|task| format!("; {}", waits_for(state, task)))
            .unwrap_or_default();
        verdict(
            Waiting,
            format!("{} of {wanted} replicas {}{why}", ready.len(), condition.name()),
        )
    };
    with_last_error(
        status,
        behind.iter().flat_map(|slot| &slot.tasks).map(|task| &**task),
    )
}

/// A task with a health check is `Starting` until it is healthy.
fn meets(task: &Task, condition: Condition) -> bool {
    match (task.status.state, condition) {
        (TaskState::Complete, _) => !restart::allowed(task),
        (_, Condition::Completed) => false,
        (TaskState::Running, _) => is_wanted(task),
        (TaskState::Starting, Condition::Started) => is_wanted(task) && task.status.container.is_some(),
        _ => false,
    }
}

fn verdict(state: DependencyState, reason: impl Into<String>) -> DependencyStatus {
    DependencyStatus {
        state,
        reason: reason.into(),
        ..Default::default()
    }
}

fn with_last_error<'a>(
    mut status: DependencyStatus,
    tasks: impl Iterator<Item = &'a Task>,
) -> DependencyStatus {
    let failed = tasks.filter(|task| ended_by_itself(task) && !task.status.err.is_empty());
    if let Some(task) = failed.max_by_key(|task| task.meta.entered) {
        status.reason += &format!(" (last error: {})", task.status.err);
        status.task_id = task.id.to_string();
    }
    status
}
