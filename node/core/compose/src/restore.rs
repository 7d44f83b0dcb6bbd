//! The writes that return a stack to earlier versions: all of them for `stack rollback`, and the safe ones after a failed deploy.

use crate::jobs::runs_once;
use crate::placement::{constraints, constraints_mut};
use crate::stack::{needs, sort_by_dependencies};
use crate::version::{Live, exact_image, find, has_same_image, is_same, set_image};
use crate::{Finding, Findings, removal, undo};
use shoal_api_types::labels::{ServiceOptions, Shared};
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::{Service, ServiceSpec, Task, VolumeRecord};
use shoal_node_core_cluster::data::groups;
use shoal_raft_objects::{ServiceVersion, image_of};
use std::collections::BTreeSet;

const PIN: &str = "node.id==";

#[derive(Default)]
pub struct Restoration<'a> {
    /// Dependencies first.
    pub writes: Vec<Write<'a>>,
    pub removed: Vec<&'a Service>,
    /// Jobs that would otherwise run unattended, once their dependencies are met.
    pub stopped: Vec<&'a Service>,
    /// Services that keep the failed version until the user confirms, with the reason.
    pub held: Vec<Finding>,
    pub findings: Findings,
}

pub struct Write<'a> {
    /// None if the service is created again.
    pub deployed: Option<&'a Service>,
    pub spec: ServiceSpec,
    pub login: &'a str,
}

impl Write<'_> {
    /// Whether the daemon's own rollback gives this spec.
    pub fn is_previous(&self) -> bool {
        self.deployed
            .is_some_and(|old| old.previous_spec.as_ref() == Some(&self.spec))
    }
}

/// What a failed deploy has done.
pub struct Failure<'a> {
    /// The services that it deployed or pruned. No other is touched.
    pub scope: &'a BTreeSet<String>,
    /// All of the stack's, also those that have ended.
    pub tasks: &'a [Task],
    pub records: &'a [VolumeRecord],
}

/// For `stack rollback`. Services that the target lacks stay, since they may have data.
pub fn rollback<'a>(live: &'a [Live], target: &'a [ServiceVersion], may_create: bool) -> Restoration<'a> {
    let mut plan = Restoration::default();
    let mut earlier = Vec::new();
    for now in live {
        match find(target, now.name()) {
            Some(version) => earlier.extend(spec_for(now, version).map(|spec| (&now.service, spec))),
            None => plan.note(now.name(), "stays, because it has no previous version"),
        }
    }
    let staying: Vec<&Service> = live.iter().map(|now| &now.service).collect();
    for version in missing(live, target) {
        match obstacle(version, &staying, target) {
            None if may_create => plan.create(version),
            None => plan.note(
                &version.spec.name,
                "stays removed, because creating it needs the deployer role",
            ),
            Some(why) => plan.note(&version.spec.name, format!("stays removed, because {why}")),
        }
    }
    plan.complete(&staying, earlier, target)
}

/// For the automatic return. It runs no job, and gives no earlier program the data that a newer one may have changed.
pub fn after_failure<'a>(
    live: &'a [Live],
    target: &'a [ServiceVersion],
    failure: &Failure<'_>,
) -> Restoration<'a> {
    let mut plan = Restoration::default();
    let (mut earlier, mut added) = (Vec::new(), Vec::new());
    for now in live.iter().filter(|now| failure.scope.contains(now.name())) {
        let (service, version) = (&now.service, find(target, now.name()));
        let spec = version.and_then(|version| spec_for(now, version));
        match (version, spec) {
            (Some(_), None) => {}
            _ if runs_once(&service.spec) && failure.has_run(service) => {
                plan.note(now.name(), "this job has run, and its changes to data remain");
            }
            _ if runs_once(&service.spec) => {
                plan.note(
                    now.name(),
                    "this job has not run, and is stopped until the next deploy",
                );
                plan.stopped.push(service);
            }
            (Some(version), Some(spec)) => match failure.danger(now, version) {
                Some(why) => plan.held.push(Finding::new(now.name(), why)),
                None => earlier.push((service, spec)),
            },
            (None, _) if failure.has_exclusive_data(&service.spec) => {
                plan.note(now.name(), "is new and stays, because it has data");
            }
            (None, _) => added.push(service),
        }
    }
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
    for version in missing(live, target).filter(|version| failure.scope.contains(&version.spec.name)) {
        let name = &version.spec.name;
        match obstacle(version, &staying, target) {
            None => plan.create(version),
            Some(why) => plan
                .held
                .push(Finding::new(name, format!("stays removed, because {why}"))),
        }
    }
    plan.complete(&staying, earlier, target)
}

impl<'a> Restoration<'a> {
    fn note(&mut self, name: &str, message: impl std::fmt::Display) {
        self.findings.notes.insert(Finding::new(name, message));
    }

    fn create(&mut self, version: &'a ServiceVersion) {
        let mut spec = version.spec.clone();
        set_image(&mut spec, exact_image(version));
        self.writes.push(Write {
            deployed: None,
            spec,
            login: &version.login.0,
        });
    }

    fn complete(
        mut self,
        staying: &[&'a Service],
        earlier: Vec<(&'a Service, ServiceSpec)>,
        target: &'a [ServiceVersion],
    ) -> Self {
        let created: Vec<&str> = self.writes.iter().map(|write| write.spec.name.as_str()).collect();
        let (undos, findings) = undo::plan(staying, &earlier, &created);
        self.findings.refusals.extend(findings.refusals);
        self.findings.notes.extend(findings.notes);
        self.writes.extend(undos.into_iter().map(|undo| Write {
            deployed: Some(undo.service),
            login: find(target, &undo.spec.name).map_or("", |version| &version.login.0),
            spec: undo.spec,
        }));
        // The daemon refuses a cycle.
        let _ = sort_by_dependencies(&mut self.writes, |write| &write.spec);
        self
    }
}

impl Failure<'_> {
    fn danger(&self, now: &Live, version: &ServiceVersion) -> Option<&'static str> {
        let spec = &now.service.spec;
        if written_data(spec) != written_data(&version.spec) {
            return Some("its volumes have changed");
        }
        (!has_same_image(&now.version(), version)
            && self.has_exclusive_data(spec)
            && self.has_run(&now.service))
        .then_some("its new image has run on its data")
    }

    fn has_exclusive_data(&self, spec: &ServiceSpec) -> bool {
        // Only the records show the volumes that an image declares.
        let is_generated = |record: &VolumeRecord| {
            record
                .name
                .split_once('.')
                .is_some_and(|(owner, _)| owner == spec.name)
        };
        ServiceOptions::of(&spec.labels).shared != Shared::All
            && (!written_data(spec).is_empty() || self.records.iter().any(is_generated))
    }

    /// Whether a task of the service's present image and run has been started, or is about to be.
    fn has_run(&self, service: &Service) -> bool {
        let template = &service.spec.task_template;
        self.tasks.iter().any(|task| {
            let has_started = match task.status.state.as_str() {
                "starting" | "running" | "complete" | "failed" | "orphaned" => true,
                "shutdown" => task.status.container_status.is_some(),
                _ => false,
            };
            has_started
                && task.service_id == service.id
                && image_of(&task.spec) == image_of(template)
                && (!runs_once(&service.spec) || task.spec.force_update == template.force_update)
        })
    }
}

/// The source and the target of each mount in which tasks can keep data.
fn written_data(spec: &ServiceSpec) -> BTreeSet<(&str, &str)> {
    let data = groups::data(spec);
    let mounts = spec.task_template.mounts().filter(|mount| {
        !mount.read_only
            && (mount.kind == MountType::Volume || data.iter().any(|data| data.name == mount.source))
    });
    mounts
        .map(|mount| (mount.source.as_str(), mount.target.as_str()))
        .collect()
}

fn missing<'a>(live: &[Live], target: &'a [ServiceVersion]) -> impl Iterator<Item = &'a ServiceVersion> {
    target
        .iter()
        .filter(|version| live.iter().all(|now| now.name() != version.spec.name))
}

/// Why a removed service cannot be created again.
fn obstacle(version: &ServiceVersion, staying: &[&Service], target: &[ServiceVersion]) -> Option<String> {
    if runs_once(&version.spec) {
        return Some("the job would run again".into());
    }
    let mut added = staying
        .iter()
        .filter(|other| find(target, &other.spec.name).is_none());
    let successor = added.find(|other| removal::must_precede(other, &version.spec))?;
    Some(format!("{} has taken its place", successor.spec.name))
}

/// The spec that gives a service this version, and replaces no task needlessly. None if it has the version.
fn spec_for(now: &Live, version: &ServiceVersion) -> Option<ServiceSpec> {
    let (current, previous) = (now.version(), now.previous());
    let mut moved = version.clone();
    keep_pin(&current.spec, &mut moved.spec);
    for wanted in [version, &moved] {
        if is_same(&current, wanted) {
            return None;
        }
        if let Some(previous) = previous.as_ref().filter(|previous| is_same(previous, wanted)) {
            return Some(previous.spec.clone());
        }
    }
    let (mut spec, present) = (moved.spec, &current.spec.task_template);
    // The daemon resolves a tag again if the name or the count of restarts changes.
    let is_job = runs_once(&spec);
    match has_same_image(&current, version) && !is_job {
        true => set_image(&mut spec, image_of(present).into()),
        false => set_image(&mut spec, exact_image(version)),
    }
    if !is_job {
        spec.task_template.force_update = present.force_update;
    }
    Some(spec)
}

/// The daemon changes a service's pin when its data or its node is replaced, and the old pin must not return.
fn keep_pin(current: &ServiceSpec, spec: &mut ServiceSpec) {
    let pin = constraints(current).iter().find(|rule| rule.starts_with(PIN));
    let old = constraints(spec).iter().position(|rule| rule.starts_with(PIN));
    if let Some((pin, index)) = pin.zip(old) {
        constraints_mut(spec)[index].clone_from(pin);
    }
}
