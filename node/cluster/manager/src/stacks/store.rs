//! Reads and writes the revisions of a stack.

use crate::convert::service as convert;
use crate::ids::Ids;
use shoal_api_types::swarm::RolloutState;
use shoal_node_core_cluster::explain_at;
use shoal_node_core_cluster::one_off::is_one_off;
use shoal_node_core_compose::{Live, STACK_LABEL, history};
use shoal_raft_consensus::State;
use shoal_raft_objects::{Concealed, Kind, Revision, RevisionId, Service, Task, TaskState, Time, Write};
use std::sync::Arc;
use std::time::Duration;

/// Longer than a service that keeps crashing usually runs.
const STEADY_TIME: Duration = Duration::from_secs(60);

/// Oldest first.
pub fn revisions(state: &State, stack: &str) -> Vec<Revision> {
    let mut all: Vec<Revision> = state
        .revisions()
        .named(stack)
        .map(|it| Revision::clone(it))
        .collect();
    all.retain(|revision| revision.stack == stack);
    all.sort_by_key(|revision| revision.number);
    all
}

/// The stack's services, without the temporary ones of `stack run`.
pub fn live(state: &State, stack: &str) -> Vec<Live> {
    let own = state.services().iter().filter(|service| {
        service
            .spec
            .labels
            .get(STACK_LABEL)
            .is_some_and(|name| name == stack)
            && !is_one_off(&service.spec)
    });
    own.map(|service| Live {
        service: convert::service(service, None, false),
        image: service.image.clone(),
        previous_image: service.previous_image.clone(),
        login: Concealed(
            service
                .spec
                .task_template
                .pull_auth()
                .cloned()
                .unwrap_or_default(),
        ),
        is_failing: is_failing(state, service),
    })
    .collect()
}

fn is_failing(state: &State, service: &Service) -> bool {
    let has_failed = |task: &Arc<Task>| {
        task.spec_version == service.spec_version
            && matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
    };
    let is_suspect = state.tasks_of_service(&service.id).any(has_failed);
    let time = if is_suspect { STEADY_TIME } else { Duration::ZERO };
    !has_run_for(state, service, time, state.clock())
}

/// Whether the service has been running as specified for `time`, or has completed.
fn has_run_for(state: &State, service: &Service, time: Duration, now: Time) -> bool {
    let is_new =
        |task: &Arc<Task>| task.status.state == TaskState::Running && now.since(task.meta.entered) < time;
    let rollout = explain_at(state, service, now).rollout;
    rollout.is_some_and(|rollout| match rollout.state {
        // A stop makes any service count as converged.
        RolloutState::Converged if service.spec.mode.is_job() => rollout.completed >= rollout.wanted,
        RolloutState::Converged | RolloutState::Exited => !state.tasks_of_service(&service.id).any(is_new),
        other => other == RolloutState::Scheduled,
    })
}

/// The revisions as a change that begins at `now` finds them, and the services.
pub fn settled(state: &State, stack: &str, now: Time) -> (Vec<Revision>, Vec<Live>) {
    let live = live(state, stack);
    let all_steady = || {
        let mut services = live.iter().filter_map(|now| state.service_named(now.name()));
        services.all(|service| !service.stopped && has_run_for(state, service, STEADY_TIME, now))
    };
    (history::settle(&revisions(state, stack), &live, all_steady), live)
}

/// The writes after which the stack has exactly these revisions.
pub(crate) fn replace(state: &State, stack: &str, wanted: Vec<Revision>) -> Vec<Write> {
    let stored = state.revisions().named(stack);
    let removed = stored.filter(|old| old.stack == stack && wanted.iter().all(|new| new.id != old.id));
    let mut writes: Vec<Write> = removed.map(|old| delete(old)).collect();
    for mut new in wanted {
        match state.revision(&new.id) {
            Some(old) if **old == new => {}
            Some(_) => writes.push(update(new)),
            None => {
                (new.id, new.stack) = (RevisionId::draw(&mut Ids), stack.into());
                writes.push(Write::Create(new.into()));
            }
        }
    }
    writes
}

pub(super) fn update(revision: Revision) -> Write {
    Write::Update {
        touched: revision.meta.touched,
        object: revision.into(),
    }
}

pub(super) fn delete(revision: &Revision) -> Write {
    Write::Delete {
        kind: Kind::Revision,
        id: revision.id.to_string(),
        touched: Some(revision.meta.touched),
    }
}
