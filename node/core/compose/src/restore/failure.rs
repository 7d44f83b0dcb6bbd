//! The automatic return after a failed deploy.

use super::{
    JOB_STAYS_REMOVED, Restoration, awaits_job, has_exclusive_data, has_generated_volume, is_held, missing,
    spec_for, written_data,
};
use crate::jobs::runs_once;
use crate::replicas::{is_retried, update_state};
use crate::stack::{dependencies, needs};
use crate::version::{Live, exact_image, find, has_same_image, is_same};
use crate::{Finding, removal};
use shoal_api_types::swarm::{Service, ServiceSpec, Task, VolumeRecord};
use shoal_node_core_cluster::http;
use shoal_node_core_cluster::one_shot::may_finish;
use shoal_node_core_cluster::status::text;
use shoal_node_core_schedule::cron;
use shoal_raft_objects::{self as stored, ServiceImage, ServiceVersion, image_of};
use std::collections::{BTreeMap, BTreeSet};

/// What a failed deploy has done.
pub struct Failure<'a> {
    /// The services that it deployed or pruned. No other is touched.
    pub scope: &'a BTreeSet<String>,
    /// All of the stack's, also those that have ended.
    pub tasks: &'a [Task],
    pub records: &'a [VolumeRecord],
    /// [`with_other_image`] at its start. The tasks of a pruned service are gone, and show nothing.
    pub had_other_image: &'a BTreeSet<String>,
}

/// For the automatic return. It runs no job, and gives no earlier program the data that a newer one may have changed.
pub fn after_failure<'a>(
    live: &'a [Live],
    target: &'a [ServiceVersion],
    failure: &Failure<'_>,
) -> Restoration<'a> {
    let mut plan = Restoration::default();
    let (mut earlier, mut added, mut waiting) = (Vec::new(), Vec::new(), Vec::new());
    for now in live.iter().filter(|now| failure.scope.contains(now.name())) {
        let (service, version) = (&now.service, find(target, now.name()));
        let spec = version.and_then(|version| spec_for(now, version));
        let is_job =
            runs_once(&service.spec) || version.is_some_and(|old| failure.had_finished(service, old));
        match (version, spec) {
            // The deploy was to repair it, and its update waits for a dependency that has failed.
            (Some(_), None) if is_held(service) && !failure.has_exclusive_data(&service.spec) => {
                waiting.push(now)
            }
            (Some(_), None) => plan.keep(now),
            _ if is_job && failure.has_run(service) && is_retried(service, failure.tasks) => {
                plan.note(
                    now.name(),
                    "this job has failed, and is stopped until the next deploy; its changes to data remain",
                );
                plan.stopped.push(service);
            }
            _ if is_job && failure.has_run(service) => {
                plan.note(now.name(), "this job has run, and its changes to data remain");
            }
            _ if is_job => {
                plan.note(
                    now.name(),
                    "this job has not run, and is stopped until the next deploy",
                );
                plan.stopped.push(service);
            }
            (Some(version), Some(spec)) => {
                match failure.danger(now, version, failure.is_blocked(service, live)) {
                    Some(why) => plan.held.push(Finding::new(now.name(), why)),
                    None => earlier.push((service, spec)),
                }
            }
            (None, _) => added.push(service),
        }
    }
    let gone = || missing(live, target).filter(|version| failure.scope.contains(&version.spec.name));
    let recreated: Vec<_> = gone().filter(|version| !failure.was_newer(version)).collect();
    let returning = earlier.iter().map(|(_, spec)| spec);
    let returning: Vec<_> = returning
        .chain(recreated.iter().map(|version| &version.spec))
        .collect();
    let held = plan.held.iter().filter_map(|held| find(target, &held.key));
    let held: Vec<_> = held.map(|version| &version.spec).collect();
    added.retain(|own| {
        let why = failure.reason_to_stay(own, &returning, &recreated, &held, target);
        why.map(|why| plan.note(&own.spec.name, format!("is new and stays, because {why}")))
            .is_none()
    });
    let is_kept = |now: &&Live| {
        let mut leaving = earlier.iter().map(|(service, _)| service).chain(&added);
        leaving.all(|service| service.id != now.service.id)
    };
    let kept = live.iter().filter(is_kept).map(|now| &now.service.spec);
    let needed: BTreeSet<String> = kept.filter(|spec| !runs_once(spec)).flat_map(needs).collect();
    plan.removed = added;
    plan.removed
        .retain(|service| !needed.contains(&service.spec.name));
    let mut staying: Vec<&Service> = live.iter().map(|now| &now.service).collect();
    staying.retain(|service| plan.removed.iter().all(|removed| removed.id != service.id));
    for version in gone() {
        let name = &version.spec.name;
        if runs_once(&version.spec) {
            plan.note(name, JOB_STAYS_REMOVED);
            continue;
        }
        let danger = failure
            .was_newer(version)
            .then(|| "another image may have run on its data".into());
        match obstacle(version, &staying, target).or(danger) {
            None => plan.create(version),
            Some(why) => plan
                .held
                .push(Finding::new(name, format!("stays removed, because {why}"))),
        }
    }
    plan = plan.complete(&staying, earlier, target);
    for write in &mut plan.writes {
        write.is_return = write.deployed.is_some() || awaits_job(&write.spec, target);
    }
    plan.release(waiting);
    plan
}

/// The services whose image is not the target's, as after a failure that stayed.
pub fn with_other_image(live: &[Live], target: &[ServiceVersion]) -> BTreeSet<String> {
    let differs =
        |now: &&Live| find(target, now.name()).is_some_and(|old| !has_same_image(old, &now.version()));
    live.iter().filter(differs).map(|now| now.name().into()).collect()
}

/// The target's services that are missing, or deployed in another version.
pub fn with_other_spec(live: &[Live], target: &[ServiceVersion]) -> BTreeSet<String> {
    let is_deployed = |old: &ServiceVersion| {
        let now = live.iter().find(|now| now.name() == old.spec.name);
        now.is_some_and(|now| is_same(old, &now.version()))
    };
    let others = target.iter().filter(|old| !is_deployed(old));
    others.map(|old| old.spec.name.clone()).collect()
}

/// Names the guards of the `failed` specs that their services lack already. No write of the return warns of those, which
/// `failure_action: rollback` has ended or the deploy never reached.
pub fn missing_guards<'a>(failed: impl Iterator<Item = &'a ServiceSpec>, live: &[Live]) -> Vec<Finding> {
    let note = |spec: &ServiceSpec| {
        let now = live.iter().find(|now| now.name() == spec.name)?;
        let all = live.iter().map(|now| &now.service.spec);
        let what = http::guards::ended(spec, Some(&now.service.spec), all)?;
        Some(Finding::new(
            &spec.name,
            format!("serves without the protection of {what}"),
        ))
    };
    failed.filter_map(note).collect()
}

impl Failure<'_> {
    /// Whether the service's previous spec may start unasked.
    pub fn allows_previous(&self, now: &Live) -> bool {
        now.previous()
            .is_some_and(|previous| self.danger(now, &previous, false).is_none())
    }

    /// For a pruned service.
    fn was_newer(&self, version: &ServiceVersion) -> bool {
        self.had_other_image.contains(&version.spec.name) && self.has_exclusive_data(&version.spec)
    }

    /// For a new service. The port or route that it has taken goes to whoever can serve it; a removal deletes no data.
    fn reason_to_stay(
        &self,
        own: &Service,
        returning: &[&ServiceSpec],
        recreated: &[&ServiceVersion],
        held: &[&ServiceSpec],
        target: &[ServiceVersion],
    ) -> Option<String> {
        let has_lost =
            |spec: &&&ServiceSpec| removal::shares_port(own, spec) || removal::shares_route(own, spec);
        if let Some(other) = held.iter().find(has_lost) {
            return Some(format!("it has the port or route of {}", other.name));
        }
        let is_renamed = |old: &&ServiceVersion| {
            !runs_once(&old.spec) && removal::shares_state(own, &old.spec) && self.has_left_usable(own, old)
        };
        let gives_way = recreated.iter().any(is_renamed)
            || (returning.iter().any(|spec| has_lost(&spec))
                && (self.has_never_run(own)
                    || !target.iter().any(|old| removal::shares_state(own, &old.spec))));
        (self.has_exclusive_data(&own.spec) && !gives_way).then(|| "it has data".into())
    }

    /// Whether `old` can have its data back from the new service that took it: no other image has run on it, and none is left behind.
    fn has_left_usable(&self, own: &Service, old: &ServiceVersion) -> bool {
        let mut tasks = self.tasks_of(own).peekable();
        let has_its_image = tasks.peek().is_some() && tasks.all(|task| has_image(task, old));
        self.has_never_run(own)
            || (has_its_image
                && written_data(&own.spec) == written_data(&old.spec)
                && !has_generated_volume(&own.spec, self.records))
    }

    /// For a new service. The cluster keeps few ended tasks, so one must show what keeps it from starting.
    fn has_never_run(&self, own: &Service) -> bool {
        let is_stuck = |task: &Task| matches!(task.status.state.as_str(), "pending" | "rejected" | "failed");
        !self.tasks_of(own).any(has_started) && self.tasks_of(own).any(is_stuck)
    }

    /// Whether its update waits for a service of which no task runs.
    fn is_blocked(&self, service: &Service, live: &[Live]) -> bool {
        let awaited = dependencies(&service.spec);
        let is_down = |other: &Service| {
            awaited.contains(&other.spec.name)
                && (self.tasks_of(other))
                    .all(|task| !matches!(task.status.state.as_str(), "running" | "complete"))
        };
        is_held(service)
            && live
                .iter()
                .any(|other| !runs_once(&other.service.spec) && is_down(&other.service))
    }

    fn tasks_of(&self, service: &Service) -> impl Iterator<Item = &Task> {
        self.tasks
            .iter()
            .filter(move |task| task.service_id == service.id)
    }

    fn danger(&self, now: &Live, version: &ServiceVersion, is_blocked: bool) -> Option<&'static str> {
        let spec = &now.service.spec;
        if written_data(spec) != written_data(&version.spec) {
            return Some("its volumes have changed");
        }
        if has_same_image(&now.version(), version) || !self.has_exclusive_data(spec) {
            return None;
        }
        // The image that has run may be that of an earlier failed deploy.
        let mut own: Vec<&Task> = self.tasks_of(&now.service).collect();
        own.sort_by_key(|task| task.meta.created_at);
        let started = own.iter().filter(|task| has_started(task));
        let last: BTreeMap<_, _> = started.map(|task| ((task.slot, &task.node_id), task)).collect();
        if last.values().any(|task| !has_image(task, version)) {
            Some("its new image has run on its data")
        } else if own.is_empty() {
            None
        } else if last.is_empty() {
            // The cluster keeps few ended tasks.
            Some("its new image may have run on its data")
        } else {
            // Until the update pauses, its task can start between this decision and the write.
            let waits = is_blocked || now.service.stopped || cron::is_scheduled(spec);
            let may_start = !waits && !update_state(&now.service).ends_with("paused");
            may_start.then_some("its new image is about to start on its data")
        }
    }

    fn has_exclusive_data(&self, spec: &ServiceSpec) -> bool {
        has_exclusive_data(spec, self.records)
    }

    /// Whether `version` was a job in all but its mode: a task has completed, and none had to be stopped.
    fn had_finished(&self, service: &Service, version: &ServiceVersion) -> bool {
        let own = || self.tasks_of(service);
        let was_replaced = |task: &Task| {
            task.desired_state == "shutdown" && matches!(task.status.state.as_str(), "running" | "shutdown")
        };
        // A scheduled job does not run when it is written, so it returns like a server.
        !cron::is_scheduled(&version.spec)
            && may_finish(&version.spec)
            && may_finish(&service.spec)
            && own().any(|task| task.status.state == "complete" && has_image(task, version))
            && !own().any(was_replaced)
    }

    /// Whether a task of the job's present image and run has been started, or is about to be.
    fn has_run(&self, service: &Service) -> bool {
        let template = &service.spec.task_template;
        self.tasks.iter().any(|task| {
            has_started(task)
                && task.service_id == service.id
                && image_of(&task.spec) == image_of(template)
                && task.spec.force_update == template.force_update
        })
    }
}

/// Whether its program has been started, or is about to be.
fn has_started(task: &Task) -> bool {
    let status = &task.status;
    match status.state.as_str() {
        "starting" | "running" | "complete" | "orphaned" => true,
        "shutdown" => status.container_status.is_some(),
        "failed" => !text::never_ran(&stored::Task {
            status: stored::TaskStatus {
                state: stored::TaskState::Failed,
                message: status.message.clone(),
                err: status.err.clone(),
                ..Default::default()
            },
            ..Default::default()
        }),
        _ => false,
    }
}

fn has_image(task: &Task, version: &ServiceVersion) -> bool {
    let shown = task.resolved_image.iter().map(|it| it.image.as_str());
    let own: Vec<&str> = shown.filter(|it| !it.is_empty()).collect();
    let (name, exact) = (image_of(&task.spec), exact_image(version));
    match version.image.as_deref().and_then(ServiceImage::resolved) {
        Some(image) if !own.is_empty() => image.references().any(|it| own.contains(&it)),
        _ => {
            name == exact
                || name == image_of(&version.spec.task_template)
                || own.iter().any(|it| exact.ends_with(it))
        }
    }
}

/// Why a removed service cannot be created again.
fn obstacle(version: &ServiceVersion, staying: &[&Service], target: &[ServiceVersion]) -> Option<String> {
    let mut added = staying
        .iter()
        .filter(|other| find(target, &other.spec.name).is_none());
    let spec = &version.spec;
    let successor = added.find(|it| removal::must_precede(it, spec) || removal::shares_route(it, spec))?;
    Some(format!("{} has taken its place", successor.spec.name))
}
