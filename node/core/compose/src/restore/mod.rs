//! The writes that return a stack to earlier versions: all of them for `stack rollback`. [`after_failure`] chooses the safe ones.

mod failure;

pub use failure::{Failure, after_failure, missing_guards, with_other_image, with_other_spec};

use crate::history::Target;
use crate::jobs::runs_once;
use crate::placement::{constraints, constraints_mut};
use crate::replicas::{is_paused, update_state};
use crate::stack::{dependencies, needs, sort_by_dependencies};
use crate::version::{Live, exact_image, find, has_same_image, is_same, set_image};
use crate::{Finding, Findings, removal, succession, undo};
use shoal_api_types::labels::{ServiceOptions, Shared};
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::{Service, ServiceSpec, VolumeRecord};
use shoal_node_core_cluster::data::groups;
use shoal_node_core_cluster::volumes::{has_loopback_port, port_pin};
use shoal_node_core_schedule::cron;
use shoal_raft_objects::{ServiceVersion, image_of};
use std::collections::BTreeSet;

const PIN: &str = "node.id==";
const JOB_STAYS_REMOVED: &str = "stays removed, because the job would run again";

#[derive(Default)]
pub struct Restoration<'a> {
    /// Dependencies first.
    pub writes: Vec<Write<'a>>,
    /// Before the writes.
    pub removed: Vec<&'a Service>,
    /// Removed once the service that gets their route or port back is ready.
    pub outgoing: Vec<&'a Service>,
    /// Services that have the earlier version already, but not yet all its tasks.
    pub under_way: Vec<&'a Service>,
    /// Jobs that would otherwise run unattended: once their dependencies are met, or in a further attempt.
    pub stopped: Vec<&'a Service>,
    /// Services that do not get the earlier version, with the reason.
    pub held: Vec<Finding>,
    pub findings: Findings,
}

pub struct Write<'a> {
    /// None if the service is created again.
    pub deployed: Option<&'a Service>,
    pub spec: ServiceSpec,
    pub login: &'a str,
    /// It must not wait for a job that has failed, is stopped, or may refuse newer data.
    is_return: bool,
}

impl Write<'_> {
    /// Whether the daemon's own rollback gives this spec.
    pub fn is_previous(&self) -> bool {
        self.deployed
            .is_some_and(|old| old.previous_spec.as_ref() == Some(&self.spec))
    }

    /// Whether the daemon is to roll it out as a rollback, which waits for no dependency.
    pub fn is_rollback(&self) -> bool {
        self.is_return || self.is_previous()
    }
}

/// For `stack rollback`. Services that the target lacks stay, since they may have data, unless they are in the place of one that it has.
pub fn rollback<'a>(
    live: &'a [Live],
    target: &'a Target,
    records: &[VolumeRecord],
    is_deployer: bool,
) -> Restoration<'a> {
    // An inferred target also has the specs that stay for want of a better one.
    let (is_good, target) = (target.number.is_some(), &target.services[..]);
    let mut plan = Restoration::default();
    let (mut earlier, mut stalled, mut added) = (Vec::new(), Vec::new(), Vec::new());
    // A failed rollback is repeated after a restore, for which the whole stack was stopped.
    let is_down = live.iter().all(|now| now.service.stopped);
    for now in live {
        let is_stalled = || match now.service.stopped {
            true => is_down && update_state(&now.service).ends_with("paused"),
            false => is_held(&now.service) || is_paused(&now.service),
        };
        match find(target, now.name()).map(|version| spec_for(now, version)) {
            Some(Some(spec)) => earlier.push((&now.service, spec)),
            Some(None) if is_good && is_deployer && is_stalled() => stalled.push(now),
            Some(None) => plan.keep(now),
            None => added.push(&now.service),
        }
    }
    plan.displace(&added, live, target, records, is_deployer);
    for version in missing(live, target) {
        let name = &version.spec.name;
        if runs_once(&version.spec) {
            plan.note(name, JOB_STAYS_REMOVED);
        } else if is_deployer {
            plan.create(version);
        } else {
            let why = "stays removed, because creating it needs the deployer role";
            plan.held.push(Finding::new(name, why));
        }
    }
    let mut staying: Vec<&Service> = live.iter().map(|now| &now.service).collect();
    staying.retain(|service| plan.leaving().all(|other| other.id != service.id));
    plan = plan.complete(&staying, earlier, target);
    for write in &mut plan.writes {
        write.is_return = is_deployer && awaits_job(&write.spec, target);
    }
    plan.release(stalled);
    plan
}

impl<'a> Restoration<'a> {
    /// All services that it removes.
    pub fn leaving(&self) -> impl Iterator<Item = &'a Service> + '_ {
        self.removed.iter().chain(&self.outgoing).copied()
    }

    /// Removes those of `added` that have the data, port, address or route of one of the target's services, as after a rename.
    fn displace(
        &mut self,
        added: &[&'a Service],
        live: &[Live],
        target: &[ServiceVersion],
        records: &[VolumeRecord],
        is_deployer: bool,
    ) {
        // What both have at present is no obstacle.
        let loser = |own: &Service, overlaps: fn(&Service, &ServiceSpec) -> bool| {
            let mut specs = target.iter().map(|version| &version.spec);
            specs.find(|spec| match live.iter().find(|now| now.name() == spec.name) {
                Some(now) => overlaps(own, spec) && !overlaps(own, &now.service.spec),
                None => overlaps(own, spec) && is_deployer && !runs_once(spec),
            })
        };
        let (successors, others): (Vec<&Service>, Vec<&Service>) = added.iter().partition(|own| {
            loser(own, removal::must_precede).is_some()
                || target.iter().any(|old| removal::shares_route(own, &old.spec))
        });
        let kept = target.iter().flat_map(|version| written_data(&version.spec));
        let kept: BTreeSet<&str> = kept.map(|(source, _)| source).collect();
        let objection = |own: &Service| {
            let is_left = |(source, _): &(&str, &str)| source.is_empty() || !kept.contains(source);
            let has_other_data = has_exclusive_data(&own.spec, records)
                && (has_generated_volume(&own.spec, records) || written_data(&own.spec).iter().any(is_left));
            let needs_it = |it: &&&Service| !runs_once(&it.spec) && needs(&it.spec).contains(&own.spec.name);
            match others.iter().find(needs_it) {
                _ if has_other_data => Some("it has data of its own".into()),
                Some(user) => Some(format!("{} needs it", user.spec.name)),
                None => (!is_deployer).then(|| "removing it needs the deployer role".to_owned()),
            }
        };
        for own in successors {
            let (name, blocked) = (&own.spec.name, loser(own, removal::must_precede));
            match (objection(own), blocked.or(loser(own, removal::shares_route))) {
                (None, _) if blocked.is_some() => self.removed.push(own),
                (None, _) => self.outgoing.push(own),
                (Some(why), None) => self.note(name, format!("stays, because {why}")),
                (Some(why), Some(ServiceSpec { name: old, .. })) => {
                    let message = format!(
                        "has taken the place of {old}, and {why}: deploy the earlier file with --prune"
                    );
                    self.findings.refusals.insert(Finding::new(name, message));
                }
            }
        }
        for own in &others {
            self.note(&own.spec.name, "stays, because it has no previous version");
        }
    }

    /// Rolls out the spec that each service has, whose update waits or has paused.
    fn release(&mut self, stalled: Vec<&'a Live>) {
        self.writes.extend(stalled.into_iter().map(|now| Write {
            deployed: Some(&now.service),
            spec: now.service.spec.clone(),
            login: &now.login.0,
            is_return: true,
        }));
    }

    fn keep(&mut self, now: &'a Live) {
        if !now.service.stopped && matches!(update_state(&now.service), "updating" | "rollback_started") {
            self.under_way.push(&now.service);
        }
    }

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
            is_return: false,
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
        let leaving = Vec::from_iter(self.leaving());
        let mut remaining = undo::resulting(staying, &undos);
        remaining.extend(self.writes.iter().map(|write| &write.spec));
        self.findings.notes.extend(removal::opened(&leaving, &remaining));
        self.writes.extend(undos.into_iter().map(|undo| Write {
            deployed: Some(undo.service),
            login: find(target, &undo.spec.name).map_or("", |version| &version.login.0),
            spec: undo.spec,
            is_return: false,
        }));
        // The daemon refuses a cycle.
        let _ = sort_by_dependencies(&mut self.writes, |write| &write.spec);
        // A scheduled job does not wait for a job that was written after it and fails, as on newer data.
        (self.writes).sort_by_key(|write| write.deployed.is_none() || !cron::is_scheduled(&write.spec));
        succession::order(&mut self.writes, |write| (write.deployed, &write.spec));
        self
    }
}

fn has_exclusive_data(spec: &ServiceSpec, records: &[VolumeRecord]) -> bool {
    ServiceOptions::of(&spec.labels).shared != Shared::All
        && (!written_data(spec).is_empty() || has_generated_volume(spec, records))
}

/// Only the records show the volumes that an image declares.
fn has_generated_volume(spec: &ServiceSpec, records: &[VolumeRecord]) -> bool {
    let mut names = records.iter().filter_map(|record| record.name.split_once('.'));
    names.any(|(owner, _)| owner == spec.name)
}

fn awaits_job(spec: &ServiceSpec, target: &[ServiceVersion]) -> bool {
    let is_job = |name: &String| find(target, name).is_none_or(|version| runs_once(&version.spec));
    !spec.mode.is_job() && dependencies(spec).iter().any(is_job)
}

fn is_held(service: &Service) -> bool {
    !service.stopped && service.update_status.as_ref().is_some_and(|status| status.held)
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

/// The daemon changes or ends a service's pin when its data or its node is replaced, and the old pin must not return.
fn keep_pin(current: &ServiceSpec, spec: &mut ServiceSpec) {
    let pin = constraints(current).iter().find(|rule| rule.starts_with(PIN));
    let old = constraints(spec).iter().position(|rule| rule.starts_with(PIN));
    if let Some((pin, index)) = pin.zip(old) {
        constraints_mut(spec)[index].clone_from(pin);
    } else if port_pin(spec).is_some()
        && spec.mode == current.mode
        && has_loopback_port(current)
        && constraints(spec)
            .split_last()
            .is_some_and(|(_, rest)| rest == constraints(current))
    {
        constraints_mut(spec).pop();
    }
}
