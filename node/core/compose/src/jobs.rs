//! When a deploy runs a job again, and when it waits for a run to end.

use crate::placement::{constraints_mut, earlier_tie, needs_tie};
use crate::stack::dependencies;
use crate::{Action, Plan, Step};
use shoal_api_types::swarm::{Service, ServiceSpec, Task};
use shoal_node_core_schedule::cron;
use shoal_node_core_schedule::depends::{self, Condition};
use std::collections::BTreeSet;

/// A job that runs when it is written.
pub(crate) fn runs_once(spec: &ServiceSpec) -> bool {
    spec.mode.is_job() && !cron::is_scheduled(spec)
}

/// A migration must run again for a database that is new or has another volume, and for a new version of a service that awaits it.
pub(crate) fn repeat(steps: &mut [Step<'_>]) {
    let is_fresh = |step: &&Step<'_>| {
        let is_data = |field: &str| field.ends_with(".Source");
        step.action == Action::Create || step.changes.iter().any(|change| is_data(&change.field))
    };
    let fresh: Vec<String> = steps
        .iter()
        .filter(is_fresh)
        .map(|step| step.spec.name.clone())
        .collect();
    let mut awaited = BTreeSet::new();
    // Dependents come first, so a chain of jobs runs as a whole.
    for step in steps.iter_mut().rev() {
        let spec = &mut step.spec;
        if runs_once(spec)
            && matches!(step.action, Action::Keep | Action::Update)
            && (awaited.contains(&spec.name) || dependencies(spec).iter().any(|name| fresh.contains(name)))
        {
            spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
            step.action = Action::RunAgain;
        }
        let was_tied = step
            .deployed
            .is_some_and(|old| earlier_tie(&old.spec, &step.service.spec).is_some());
        if step.action == Action::RunAgain && was_tied && !needs_tie(spec) {
            constraints_mut(spec).pop();
        }
        if matches!(step.action, Action::Create | Action::Restart | Action::RunAgain) {
            let conditions = depends::of(spec).unwrap_or_default();
            let all = dependencies(spec).into_iter().zip(conditions);
            awaited.extend(
                all.filter(|(_, one)| one.condition == Condition::Completed)
                    .map(|(name, _)| name),
            );
        }
    }
}

/// The names of the services whose tasks the plan stops.
pub fn stopped_by(plan: &Plan<'_>) -> BTreeSet<String> {
    let steps = plan.steps.iter();
    let steps = steps.filter(|step| !matches!(step.action, Action::Keep | Action::Update | Action::Create));
    let pruned = plan.pruned.iter().map(|service| service.spec.name.clone());
    steps.map(|step| step.spec.name.clone()).chain(pruned).collect()
}

/// A job that is running, and that would be interrupted if the tasks of `stopped` were: its own, or a dependency's.
pub fn endangered<'a>(
    services: &'a [Service],
    tasks: &[Task],
    stopped: &BTreeSet<String>,
) -> Option<&'a Service> {
    // A task that waits for a node or for its restart delay has done nothing yet, and may never start.
    let is_active = |task: &Task| {
        matches!(task.desired_state.as_str(), "running" | "complete")
            && matches!(
                task.status.state.as_str(),
                "assigned" | "accepted" | "preparing" | "ready" | "starting" | "running"
            )
    };
    services.iter().find(|job| {
        runs_once(&job.spec)
            && (stopped.contains(&job.spec.name)
                || dependencies(&job.spec).iter().any(|name| stopped.contains(name)))
            && tasks
                .iter()
                .any(|task| task.service_id == job.id && is_active(task))
    })
}
