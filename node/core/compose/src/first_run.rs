//! A service without a restart setting that exits with 0 during its first deploy has run once, as under Compose.
//!
//! Only that exit tells it from a server, which must return after any exit. It therefore starts as a server, and the deploy ends
//! it within the restart delay. It then has no replicas, because another restart policy alone would run it again.

use crate::diff::{self, TEMPLATE};
use crate::version::{Live, find};
use crate::{Cluster, Stack};
use shoal_api_types::swarm::{ModeKind, RestartPolicy, Service, ServiceSpec, Task};
use shoal_node_core_cluster::one_shot::has_visitors;
use shoal_raft_objects::ServiceVersion;
use std::collections::BTreeSet;

/// Outside `shoal.`, where an earlier manager would not know it.
const LABEL: &str = "stack.ran-once";
pub const NOTE: &str = "exited with status 0 and has no restart setting, so it runs again only when it changes: \
                        set restart: always if it should keep running";

/// What the deploy does next about a service whose task has exited.
#[derive(Debug, PartialEq)]
pub enum Next {
    /// Unlike scaling down, a stop keeps the task and its log.
    Stop,
    AwaitStop,
    /// Write [`finished`].
    Finish,
}

/// The services that may turn out to run once. `good` is the last good revision, and `tasks` are all of the stack's, before any write.
pub fn candidates(stack: &Stack, live: &[Live], good: &[ServiceVersion], tasks: &[Task]) -> BTreeSet<String> {
    let has_worked = |now: &Live| {
        let mut own = tasks.iter().filter(|task| task.service_id == now.service.id);
        find(good, now.name()).is_some()
            || own.any(|task| matches!(task.status.state.as_str(), "running" | "complete" | "shutdown"))
    };
    let is_server = |name: &str| {
        live.iter()
            .any(|now| now.name() == name && !is_marked(&now.service.spec) && has_worked(now))
    };
    let specs = stack.selected().map(|service| &service.spec);
    specs
        .filter(|spec| is_undecided(spec) && !is_server(&spec.name))
        .map(|spec| spec.name.clone())
        .collect()
}

/// For one of the [`candidates`]. `tasks` are those of the present specs.
pub fn next(service: &Service, tasks: &[Task]) -> Option<Next> {
    let own = || tasks.iter().filter(|task| task.service_id == service.id);
    if !is_undecided(&service.spec) || !own().any(|task| task.status.state == "complete") {
        return None;
    }
    let is_desired = |task: &Task| matches!(task.desired_state.as_str(), "ready" | "running");
    Some(match service.stopped {
        false => Next::Stop,
        true if own().any(is_desired) => Next::AwaitStop,
        true => Next::Finish,
    })
}

/// The spec of a service that has run. If someone scales it up, it runs once more.
pub fn finished(spec: &ServiceSpec) -> ServiceSpec {
    let mut spec = spec.clone();
    spec.labels.insert(LABEL.into(), "true".into());
    spec.mode.replicated.get_or_insert_default().replicas = Some(0);
    spec.task_template.restart_policy = Some(RestartPolicy {
        condition: "none".into(),
        max_attempts: Some(0),
        ..RestartPolicy::default()
    });
    spec
}

pub(crate) fn is_finished(spec: &ServiceSpec) -> bool {
    is_marked(spec) && matches!(spec.mode.kind(), ModeKind::Replicated { replicas: 0 })
}

/// Leaves a service that has run as it is, unless its container changes or the file now describes a server.
pub(crate) fn carry_over(old: &ServiceSpec, spec: &mut ServiceSpec, cluster: &Cluster) {
    let policy = spec.task_template.restart_policy.as_ref();
    if !is_marked(old) || !has_shape(spec) || policy.is_some_and(|policy| policy.condition != "none") {
        return;
    }
    let kept = finished(spec);
    let runs_again = diff::changes(old, &kept, cluster).iter().any(|change| {
        change.field.starts_with(TEMPLATE) && !change.field.starts_with("TaskTemplate.Placement.")
    });
    match runs_again {
        // An earlier task with the same settings must not count as this run.
        true => spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1),
        false => *spec = kept,
    }
}

fn is_marked(spec: &ServiceSpec) -> bool {
    spec.labels.contains_key(LABEL)
}

fn is_undecided(spec: &ServiceSpec) -> bool {
    spec.task_template.restart_policy.is_none() && has_shape(spec)
}

/// Anything else is a server, whose exit with 0 is a failure: it may have forked into the background.
fn has_shape(spec: &ServiceSpec) -> bool {
    let container = spec.task_template.container_spec.as_ref();
    let check = container.and_then(|container| container.healthcheck.as_ref());
    matches!(spec.mode.kind(), ModeKind::Replicated { replicas: 1 })
        && !has_visitors(spec)
        && check.is_none_or(|check| check.test.as_slice().first().is_some_and(|word| word == "NONE"))
}
