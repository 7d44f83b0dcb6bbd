//! Start order: `shoal.depends-on` holds back the first task of a spec, or of a job's run, until the dependencies are met.
//!
//! Nothing is stored: a spec is released once it has a task. Until then the service is reconciled as the version that it
//! runs, so lost tasks are replaced at once and never by the new version. Whatever drops all tasks keeps the [`released_task`].

mod condition;
mod graph;

pub use graph::check_cycles;

use super::{Scene, is_dirty, runs, update};
use crate::task::{by_age, is_wanted, was_stopped};
use crate::volumes::pre_start;
use graph::{edges, stack};
use shoal_api_types::labels::PRE_START;
use shoal_api_types::swarm::{DependencyState, DependencyStatus, ModeKind, RunState};
use shoal_node_core_schedule::depends::{self, LABEL};
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{
    Event, FeatureLevel, Object, Service, ServiceId, Task, TaskState, Time, UpdateStatus,
};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Clone, Default, Debug)]
pub(crate) struct Memory {
    /// Held services, by a service that they wait for. The empty id stands for any new service.
    waiters: BTreeMap<ServiceId, BTreeSet<ServiceId>>,
    /// By stack: the version of its last written spec, and a time at or after that write.
    written: BTreeMap<String, (u64, Time)>,
}

impl Memory {
    /// Adds the held services that `event` concerns to `due`.
    pub fn wake(&mut self, event: &Event, due: &mut BTreeSet<ServiceId>) {
        if self.waiters.is_empty() {
            return;
        }
        let changed = match (event, event.object()) {
            (Event::Created(_), Object::Service(_)) => &ServiceId::default(),
            (_, Object::Service(service)) => &service.id,
            (_, Object::Task(task)) => &task.service_id,
            _ => return,
        };
        due.extend(self.waiters.remove(changed).into_iter().flatten());
    }

    /// Prepares for a step that looks at every service.
    pub fn scan(&mut self, view: &State) {
        self.waiters.clear();
        if !self.written.is_empty() {
            let stacks: BTreeSet<_> = view.services().iter().filter_map(|s| stack(&s.spec)).collect();
            self.written.retain(|name, _| stacks.contains(name));
        }
    }

    /// When the deploy that wrote `service` counts as fully written. `docker stack deploy` writes services in random order,
    /// so a migration that has completed may be about to change, unless it was written later than `service`.
    fn settled_at(&mut self, state: &State, service: &Service) -> Option<Time> {
        // A scheduled run is no part of a deploy.
        let own = stack(&service.spec).filter(|_| service.schedule.is_none())?;
        let quiet = depends::settle(&service.spec)
            .ok()
            .filter(|quiet| !quiet.is_zero())?;
        let is_later = |other: &Service| other.meta.version > service.meta.version;
        if edges(state, &service.spec)
            .iter()
            .all(|edge| edge.service.is_some_and(is_later))
        {
            return None;
        }
        let members = state
            .services()
            .iter()
            .filter(|other| stack(&other.spec) == Some(own));
        let last = members.map(|other| other.meta).max_by_key(|meta| meta.version)?;
        // The leader's own writes move `changed` too, and must not prolong the wait.
        let written = self.written.entry(own.clone()).or_default();
        if written.0 < last.version {
            *written = (last.version, last.changed);
        }
        Some(written.1.after(quiet))
    }
}

/// Whether the service gets no task of its spec until its dependencies are met.
pub fn is_held(state: &State, service: &Service) -> bool {
    !service.stopped && (is_unreleased(state, service) || is_resuming(state, service))
}

/// Whether the service has dependencies, and has had no task since it was stopped.
fn is_resuming(state: &State, service: &Service) -> bool {
    let tasks = || state.tasks_of_service(&service.id);
    service.spec.labels.contains_key(LABEL)
        && matches!(
            service.spec.mode.kind(),
            ModeKind::Global | ModeKind::Replicated { replicas: 1.. }
        )
        && !tasks().any(|task| is_wanted(task))
        && tasks()
            .max_by(|a, b| by_age(a, b))
            .is_some_and(|task| was_stopped(task))
}

/// Whether the service has dependencies, and its spec or run has not been released yet.
fn is_unreleased(state: &State, service: &Service) -> bool {
    // Earlier releases stored the label without knowing it.
    if !service.spec.labels.contains_key(LABEL) || !state.managers_support(FeatureLevel::V3) {
        return false;
    }
    let tasks = || state.tasks_of_service(&service.id);
    if service.spec.mode.is_job() {
        return tasks().all(|task| task.job_iteration != Some(service.job_iteration))
            && runs::current(state, service).is_some_and(|run| run.state == RunState::Running);
    }
    let has_begun =
        (update::is_under_way(service) || update::is_paused(service)) && !has_hold_status(service);
    if has_begun || service.spec.mode.kind() == (ModeKind::Replicated { replicas: 0 }) {
        return false;
    }
    let is_current = |task: &Task| task.desired < TaskState::Remove && is_current(state, service, task);
    match tasks().any(|task| is_wanted(task)) {
        true => !tasks().any(|task| is_wanted(task) && is_current(task)),
        false => !tasks()
            .max_by(|a, b| by_age(a, b))
            .is_some_and(|task| is_current(task)),
    }
}

/// The task that shows which spec of a service with dependencies was released last. Without it, that spec would count as new,
/// and a failed dependency would keep it down.
pub(crate) fn released_task<'a>(state: &'a State, service: &'a Service) -> Option<&'a Arc<Task>> {
    if !service.spec.labels.contains_key(LABEL) || service.spec.mode.is_job() {
        return None;
    }
    let rank = |task: &Task| is_wanted(task).then_some(task.spec_version == service.spec_version);
    state
        .tasks_of_service(&service.id)
        .filter(|task| task.desired < TaskState::Remove)
        .max_by(|a, b| rank(a).cmp(&rank(b)).then_with(|| by_age(a, b)))
}

/// Whether a rollback, which is never held, would start a spec that was itself never released. That takes two writes
/// before the leader has marked the first as held.
pub fn is_previous_held(state: &State, service: &Service) -> bool {
    let (Some(spec), Some(spec_version)) = (service.previous_spec.clone(), service.previous_spec_version)
    else {
        return false;
    };
    let previous = Service {
        spec,
        spec_version,
        image: service.previous_image.clone(),
        ..service.clone()
    };
    !service.spec.mode.is_job()
        && !service.stopped
        && !service.restarted
        && is_unreleased(state, service)
        && is_unreleased(state, &previous)
}

/// Whether the update of a direct dependency is under way or paused.
pub(crate) fn is_any_unfinished(state: &State, service: &Service) -> bool {
    edges(state, &service.spec)
        .iter()
        .filter_map(|edge| edge.service)
        .any(|other| update::is_under_way(other) || update::is_paused(other))
}

pub fn statuses(state: &State, service: &Service) -> Vec<DependencyStatus> {
    condition::statuses(state, service, &mut BTreeSet::new())
}

/// Describes why a service with these dependencies is held.
pub(crate) fn summary(statuses: &[DependencyStatus]) -> String {
    match failure(statuses) {
        Some(failed) => format!("dependency failed: {}: {}", failed.service, failed.reason),
        None => awaited(statuses),
    }
}

/// The name of the failed dependency that holds the service.
pub(crate) fn failed_dependency(state: &State, service: &Service) -> Option<String> {
    let statuses = is_held(state, service).then(|| statuses(state, service))?;
    failure(&statuses)
        .filter(|_| is_unreleased(state, service))
        .map(|failed| failed.service.clone())
}

fn failure(statuses: &[DependencyStatus]) -> Option<&DependencyStatus> {
    statuses
        .iter()
        .find(|status| status.state == DependencyState::Failed)
}

fn awaited(statuses: &[DependencyStatus]) -> String {
    let unmet = statuses
        .iter()
        .filter(|status| status.state != DependencyState::Met);
    let unmet: Vec<_> = unmet
        .map(|status| format!("{} to be {}", status.service, status.condition))
        .collect();
    match unmet.is_empty() {
        true => "waiting for the rest of the stack to be deployed".into(),
        false => format!("waiting for {}", unmet.join(", ")),
    }
}

/// Whether the service stops, because one of its `pre_start` steps needs its data. It then resumes as after any other stop.
pub(super) fn yields_to_step(state: &State, service: &Service, memory: &mut Memory) -> bool {
    let mut yields = false;
    for edge in edges(state, &service.spec) {
        let is_step = |job: &&Service| job.spec.labels.get(PRE_START) == Some(&service.spec.name);
        if let Some(job) = edge.service.filter(is_step) {
            memory
                .waiters
                .entry(edge.id())
                .or_default()
                .insert(service.id.clone());
            yields |= pre_start::claims(state, job, service);
        }
    }
    yields
}

/// Sets `scene.held`, and shows the hold in the update status. Returns when to look again.
pub(super) fn gate(scene: &mut Scene<'_, '_>, service: &Service, memory: &mut Memory) -> Option<Time> {
    let state = scene.draft.state();
    if !is_held(state, service) {
        clear_status(scene, service);
        return None;
    }
    let mut consulted = BTreeSet::new();
    let statuses = condition::statuses(state, service, &mut consulted);
    // A spec that ran before a stop only keeps the order. It is no update, and a failed dependency does not keep it down.
    let is_new = is_unreleased(state, service);
    let settles_at = memory
        .settled_at(state, service)
        .filter(|at| is_new && *at > scene.now());
    let is_passed = |status: &DependencyStatus| match status.state {
        DependencyState::Met => true,
        DependencyState::Failed => !is_new,
        DependencyState::Waiting => false,
    };
    if settles_at.is_none() && statuses.iter().all(is_passed) {
        clear_status(scene, service);
        return None;
    }
    scene.held = true;
    for id in consulted {
        memory.waiters.entry(id).or_default().insert(service.id.clone());
    }
    // The deploy may still correct a dependency that has failed.
    let (state, message) = match settles_at.is_none() && failure(&statuses).is_some() {
        true => (UpdateState::Paused, summary(&statuses)),
        false => (UpdateState::Updating, awaited(&statuses)),
    };
    let shown = service
        .update_status
        .as_ref()
        .filter(|_| has_hold_status(service));
    if is_new && !service.spec.mode.is_job() && shown.is_none_or(|shown| shown.message != message) {
        let started_at = shown.map_or(Some(scene.wall()), |shown| shown.started_at);
        let update_status = Some(UpdateStatus {
            state,
            message,
            started_at,
            ..Default::default()
        });
        scene.draft.update_service(Service {
            update_status,
            ..service.clone()
        });
    }
    settles_at
}

fn is_current(state: &State, service: &Service, task: &Task) -> bool {
    !is_dirty(service, task, state.node(&task.node_id).map(|node| &**node))
}

/// An update that has begun has counted its slots.
pub fn has_hold_status(service: &Service) -> bool {
    let status = service.update_status.as_ref();
    status.is_some_and(|s| s.slots == 0 && matches!(s.state, UpdateState::Updating | UpdateState::Paused))
}

fn clear_status(scene: &mut Scene<'_, '_>, service: &Service) {
    if has_hold_status(service) {
        scene.draft.update_service(Service {
            update_status: None,
            ..service.clone()
        });
    }
}
