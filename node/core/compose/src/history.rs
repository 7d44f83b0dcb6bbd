//! A stack's stored revisions: what a new one adds, where a rollback or a failed deploy returns to, and which ones expire.
//!
//! Each function takes the revisions of one stack, oldest first. A revision is good if it succeeded and still has its services.

use crate::jobs::runs_once;
use crate::version::{Live, find, has_same_containers, is_same};
use crate::{Finding, differences, revision};
use shoal_api_types::swarm::{Differences, RevisionKind, RevisionOutcome, Service};
use shoal_node_core_cluster::one_shot::may_finish;
use shoal_raft_objects::{Revision, ServiceVersion, codec};
use std::collections::BTreeSet;

/// Each good one keeps its images, files and secrets from being deleted.
const GOOD_MAX: usize = 5;
const REVISIONS_MAX: usize = 20;
/// Of one revision's services. With the request, they must fit in one entry of the log.
pub const SERVICES_BYTES_MAX: usize = 3 << 20;

/// The versions to write, and the revision that they come from.
#[derive(Debug, Default)]
pub struct Target {
    pub number: Option<u64>,
    pub services: Vec<ServiceVersion>,
    pub notes: Vec<Finding>,
    /// The newest revision failed, so a stack that has these versions already needs nothing more.
    pub ends_failure: bool,
}

/// The history at the start of a change: one that is still applied is superseded, and the work of other clients is recorded.
/// `is_steady` tells whether all services have been running as specified for a while.
pub fn settle(revisions: &[Revision], live: &[Live], is_steady: impl Fn() -> bool) -> Vec<Revision> {
    // The stack was removed, and this is a new one of its name.
    if live.is_empty() {
        return Vec::new();
    }
    let mut revisions = revisions.to_vec();
    revisions.retain(|revision| revision.outcome != RevisionOutcome::Unchanged);
    if let Some(newest) = revisions
        .last_mut()
        .filter(|it| it.outcome == RevisionOutcome::Applying)
    {
        end(newest, RevisionOutcome::Superseded, snapshot(live));
        return revisions;
    }
    let known = revisions.last().map_or(&[][..], |newest| &newest.services);
    // What has failed may work by now, as when a node has returned.
    let has_failed = revisions
        .last()
        .is_some_and(|it| it.outcome == RevisionOutcome::Failed);
    if changed_since(known, live).is_empty() && !(has_failed && is_steady()) {
        return revisions;
    }
    // The rest of a failed revision does not become good because another service was changed.
    let after_failure = revisions.last().is_some_and(|newest| !serves_good(newest));
    let is_suspect = |now: &&Live| is_in_doubt(&revisions, now) && (after_failure || has_drifted(known, now));
    let failed: Vec<String> = live
        .iter()
        .filter(is_suspect)
        .map(|now| now.name().into())
        .collect();
    if !after_failure && let Some(services) = before_failed_drift(known, live, &failed) {
        let changed = services.iter().filter(|new| !is_known(known, new));
        let changed = changed.map(|new| new.spec.name.clone()).collect();
        let found = found(&revisions, changed, &services);
        revisions.push(Revision { services, ..found });
    }
    let known = revisions.last().map_or(&[][..], |newest| &newest.services);
    let all: Vec<_> = live.iter().map(Live::version).collect();
    let found = found(&revisions, changed_since(known, live), &all);
    let (outcome, services) = match failed.is_empty() {
        true => (RevisionOutcome::Succeeded, proven(&revisions, live)),
        false => (RevisionOutcome::Failed, bounded(all)),
    };
    revisions.push(Revision {
        outcome,
        failed,
        services,
        ..found
    });
    revisions
}

/// The next revision, in which other clients have given the services `changed` the versions `now`.
fn found(revisions: &[Revision], changed: Vec<String>, now: &[ServiceVersion]) -> Revision {
    let known = revisions.last().map_or(&[][..], |newest| &newest.services);
    let mut made = Differences::default();
    for name in changed.iter().filter(|_| !known.is_empty()) {
        let [old, new] = [known, now].map(|versions| find(versions, name).map(|it| &it.spec));
        differences::add(&mut made, old, new);
    }
    Revision {
        number: next_number(revisions),
        kind: RevisionKind::Found,
        outcome: RevisionOutcome::Succeeded,
        changed,
        differences: made,
        inputs: inputs(revisions, None),
        ..Revision::default()
    }
}

/// The versions that served before another client's failed change, if that client had deployed them too, so that no revision has them.
/// The daemon keeps a service's last working spec as its previous one.
fn before_failed_drift(
    known: &[ServiceVersion],
    live: &[Live],
    failed: &[String],
) -> Option<Vec<ServiceVersion>> {
    if known.is_empty() || failed.is_empty() {
        return None;
    }
    let before = inferred(live).services;
    let version = |(now, before): (&Live, ServiceVersion)| match has_drifted(known, now) {
        _ if failed.iter().any(|name| name == now.name()) => now.previous(),
        true => Some(before),
        false => Some(now.version()),
    };
    let services: Vec<_> = live.iter().zip(before).filter_map(version).collect();
    let mut of_failed = services.iter().filter(|it| failed.contains(&it.spec.name));
    // Both revisions go into one entry of the log.
    (of_failed.any(|it| !is_known(known, it)) && fits(&(&services, snapshot(live)))).then_some(services)
}

fn is_known(known: &[ServiceVersion], version: &ServiceVersion) -> bool {
    find(known, &version.spec.name).is_some_and(|old| has_same_containers(old, version))
}

/// Scaling, restarts and moves make no revision.
fn has_drifted(known: &[ServiceVersion], now: &Live) -> bool {
    // A good revision omits a service that has never worked.
    find(known, now.name()).map_or(known.is_empty() || !now.is_failing, |old| {
        old.spec.labels.get(revision::LABEL) != now.service.spec.labels.get(revision::LABEL)
            || !has_same_containers(old, &now.version())
    })
}

fn changed_since(known: &[ServiceVersion], live: &[Live]) -> Vec<String> {
    let drifted = live.iter().filter(|now| has_drifted(known, now)).map(Live::name);
    let names = known.iter().map(|old| old.spec.name.as_str());
    let removed = names.filter(|name| live.iter().all(|now| now.name() != *name));
    drifted.chain(removed).map(str::to_owned).collect()
}

/// The services that other clients have changed since the newest revision ended. This and [`serving`] take the listed revisions.
pub fn drift(revisions: &[Revision], live: &[Live]) -> Vec<String> {
    let ended = revisions
        .last()
        .filter(|newest| newest.outcome != RevisionOutcome::Applying);
    ended.map_or_else(Vec::new, |newest| changed_since(&newest.services, live))
}

/// The good revision that the services have, if there is one.
pub fn serving(revisions: &[Revision], live: &[Live]) -> Option<u64> {
    let newest = revisions.last().filter(|newest| serves_good(newest))?;
    let number = match newest.outcome {
        RevisionOutcome::Returned => newest.restored,
        _ => Some(newest.number),
    };
    // The return of named services leaves what an earlier failure has done to the others.
    let is_deployed = |old: &ServiceVersion| {
        let now = find(&newest.services, &old.spec.name);
        runs_once(&old.spec) || may_finish(&old.spec) || now.is_some_and(|now| has_same_containers(old, now))
    };
    let good = revisions.iter().find(|it| Some(it.number) == number)?;
    number.filter(|_| good.services.iter().all(is_deployed) && drift(revisions, live).is_empty())
}

/// The record of [inputs](crate::inputs) that is in force, or that will be after a rollback to revision `restored`.
pub fn inputs(revisions: &[Revision], restored: Option<u64>) -> Vec<String> {
    let newest = revisions
        .iter()
        .rfind(|it| it.outcome != RevisionOutcome::Unchanged);
    let in_force = match newest {
        Some(it) if it.outcome == RevisionOutcome::Returned => revisions.iter().rfind(|it| is_good(it)),
        _ => newest,
    };
    // What an earlier release has deployed has no record.
    let restored = revisions
        .iter()
        .find(|it| Some(it.number) == restored && !it.inputs.is_empty());
    restored
        .or(in_force)
        .map(|it| it.inputs.clone())
        .unwrap_or_default()
}

pub fn next_number(revisions: &[Revision]) -> u64 {
    revisions.last().map_or(1, |newest| newest.number + 1)
}

/// Where a deploy that begins now returns to if it fails. That includes scaling and labels since a good revision.
pub fn fallback(revisions: &[Revision], live: &[Live]) -> Target {
    let Some(good) = revisions.iter().rfind(|revision| is_good(revision)) else {
        return Target::default();
    };
    let is_served = revisions.last().is_some_and(serves_good);
    // A return leaves jobs, and the services that its deploy did not select.
    let version = |old: &ServiceVersion| {
        let now = live.iter().find(|now| now.name() == old.spec.name);
        let now = now
            .filter(|now| is_served && !now.is_unproven())
            .map(Live::version);
        now.filter(|now| has_same_containers(old, now))
            .unwrap_or_else(|| old.clone())
    };
    Target {
        number: Some(good.number),
        services: good.services.iter().map(version).collect(),
        ..Target::default()
    }
}

/// The failing services that a return to `fallback` would not repair, because they have its version.
pub fn failing_in_good_version(live: &[Live], fallback: &Target) -> BTreeSet<String> {
    let is_good =
        |now: &Live| find(&fallback.services, now.name()).is_some_and(|old| is_same(old, &now.version()));
    let failing = live.iter().filter(|now| now.is_failing && is_good(now));
    failing.map(|now| now.name().into()).collect()
}

/// Whether a later good revision has the service as `target` has it, so that its failure says nothing against `target`.
pub fn is_common(name: &str, target: &Target, last_good: &Target) -> bool {
    let both = find(&target.services, name).zip(find(&last_good.services, name));
    last_good.number > target.number && both.is_some_and(|(old, new)| has_same_containers(old, new))
}

/// The fallback of a cluster that stores no revisions.
pub fn unstored_fallback(live: &[Live]) -> Target {
    let is_good = !live.iter().any(Live::is_unproven);
    Target {
        services: live.iter().filter(|_| is_good).map(Live::version).collect(),
        ..Target::default()
    }
}

/// The target of `stack rollback`, or the reason why it has none.
pub fn rollback(revisions: &[Revision], live: &[Live], to: Option<u64>) -> Result<Target, String> {
    let Some(newest) = revisions.last() else {
        return match to {
            None => Ok(inferred(live)),
            Some(_) => Err("has no stored revisions".into()),
        };
    };
    let mut good = revisions.iter().rev().filter(|revision| is_good(revision));
    let ends_failure = newest.outcome != RevisionOutcome::Succeeded;
    let chosen = match to {
        Some(number) => Some(good.clone().find(|it| it.number == number).ok_or_else(|| {
            let numbers: Vec<String> = good.map(|it| it.number.to_string()).collect();
            match numbers.is_empty() {
                true => format!("has no good revision {number}, nor any other"),
                false => format!(
                    "has no good revision {number}: choose one of {}",
                    numbers.join(", ")
                ),
            }
        })?),
        // One that has not succeeded is tried again.
        None if ends_failure && newest.kind == RevisionKind::Rollback => {
            good.find(|it| Some(it.number) == newest.restored)
        }
        None if ends_failure => good.next(),
        // A script that repeats the command must not go further back.
        None if newest.kind == RevisionKind::Rollback => {
            return Err(
                "has nothing to roll back: it is rolled back already, and --to N selects another revision"
                    .into(),
            );
        }
        None => good.find(|it| !has_same_services(&it.services, &newest.services)),
    };
    let Some(chosen) = chosen else {
        let has_failed =
            |it: &Revision| matches!(it.outcome, RevisionOutcome::Failed | RevisionOutcome::Returned);
        return match !ends_failure && revisions.iter().any(has_failed) {
            true => Err("has nothing to roll back: no earlier revision is good".into()),
            false => Ok(inferred(live)),
        };
    };
    let with_later_changes = |version: &ServiceVersion| {
        let now = live.iter().find(|now| now.name() == version.spec.name);
        let mut version = version.clone();
        match now.zip(find(&newest.services, &version.spec.name)) {
            Some((now, left)) if is_same(left, &version) => version = now.version(),
            Some((now, left)) if left.spec.mode != now.service.spec.mode => {
                version.spec.mode.clone_from(&now.service.spec.mode);
            }
            _ => {}
        }
        version
    };
    Ok(Target {
        number: Some(chosen.number),
        services: chosen.services.iter().map(with_later_changes).collect(),
        notes: Vec::new(),
        ends_failure,
    })
}

/// For a stack whose last deploy is not stored: the previous specs of the services that its labels name.
pub fn inferred(live: &[Live]) -> Target {
    let services: Vec<&Service> = live.iter().map(|now| &now.service).collect();
    let (chosen, notes) = revision::rollback(&services);
    let version = |now: &Live| {
        let is_chosen = chosen.iter().any(|service| service.id == now.service.id);
        now.previous()
            .filter(|_| is_chosen)
            .unwrap_or_else(|| now.version())
    };
    Target {
        services: live.iter().map(version).collect(),
        notes,
        ..Target::default()
    }
}

/// Records the outcome of the newest revision, whose `changed` is set, and drops what has expired.
pub fn finish(revisions: &mut Vec<Revision>, outcome: RevisionOutcome, live: &[Live]) {
    let Some((newest, earlier)) = revisions.split_last_mut() else {
        return;
    };
    let was_good = earlier.last().is_some_and(is_good);
    match outcome {
        _ if was_good && newest.changed.is_empty() => {
            // The same services may now come from other inputs, and this revision is not kept.
            if let Some(good) = earlier
                .last_mut()
                .filter(|_| outcome == RevisionOutcome::Succeeded)
            {
                good.inputs.clone_from(&newest.inputs);
            }
            end(newest, RevisionOutcome::Unchanged, Vec::new());
        }
        RevisionOutcome::Succeeded => end(newest, outcome, proven(earlier, live)),
        _ => end(newest, outcome, snapshot(live)),
    }
    expire(revisions);
}

/// The versions of a new good revision. A service that an earlier failure has left, and that the command did not wait for, has
/// that of the last good one, or none.
fn proven(earlier: &[Revision], live: &[Live]) -> Vec<ServiceVersion> {
    let version = |now: &Live| match is_in_doubt(earlier, now) {
        true => last_good_version(earlier, now).cloned(),
        false => Some(now.version()),
    };
    bounded(live.iter().filter_map(version).collect())
}

/// Whether the service's version is not known to work. A stack without a history has nothing better to return to.
fn is_in_doubt(earlier: &[Revision], now: &Live) -> bool {
    let has_worked =
        || last_good_version(earlier, now).is_some_and(|old| has_same_containers(old, &now.version()));
    now.is_unproven() || (now.is_failing && !earlier.is_empty() && !has_worked())
}

fn last_good_version<'a>(revisions: &'a [Revision], now: &Live) -> Option<&'a ServiceVersion> {
    let good = revisions.iter().rfind(|revision| is_good(revision))?;
    find(&good.services, now.name())
}

fn end(revision: &mut Revision, outcome: RevisionOutcome, services: Vec<ServiceVersion>) {
    (revision.outcome, revision.services) = (outcome, services);
    revision.request = Default::default();
    if revision.kind == RevisionKind::Deploy && outcome != RevisionOutcome::Returned {
        revision.restored = None;
    }
}

/// No number of failures displaces a good revision.
pub fn expire(revisions: &mut Vec<Revision>) {
    let is_listed = |revision: &&Revision| revision.outcome != RevisionOutcome::Unchanged;
    let newest = revisions
        .iter()
        .rfind(is_listed)
        .map_or(0, |newest| newest.number);
    let good = revisions.iter().rev().filter(|revision| is_good(revision));
    let good: Vec<u64> = good.map(|revision| revision.number).take(GOOD_MAX).collect();
    let oldest = good.get(GOOD_MAX - 1).copied().unwrap_or(0);
    let mut room = REVISIONS_MAX - good.len();
    revisions.reverse();
    revisions.retain_mut(|revision| {
        if revision.number < newest {
            revision.checkpoint = Default::default();
        }
        if good.contains(&revision.number) {
            return true;
        }
        if revision.number < newest {
            revision.services.clear();
        }
        let is_kept = room > 0 && revision.number > oldest;
        room -= usize::from(is_kept);
        is_kept
    });
    revisions.reverse();
}

pub(crate) fn is_good(revision: &Revision) -> bool {
    revision.outcome == RevisionOutcome::Succeeded && !revision.services.is_empty()
}

pub(crate) fn serves_good(newest: &Revision) -> bool {
    matches!(
        newest.outcome,
        RevisionOutcome::Succeeded | RevisionOutcome::Returned
    )
}

fn has_same_services(a: &[ServiceVersion], b: &[ServiceVersion]) -> bool {
    a.len() == b.len()
        && a.iter()
            .all(|one| find(b, &one.spec.name).is_some_and(|other| is_same(one, other)))
}

fn snapshot(live: &[Live]) -> Vec<ServiceVersion> {
    bounded(live.iter().map(Live::version).collect())
}

/// Other clients can make a stack larger than a deploy may. Such a revision is not good.
fn bounded(services: Vec<ServiceVersion>) -> Vec<ServiceVersion> {
    match fits(&services) {
        true => services,
        false => Vec::new(),
    }
}

pub fn fits(services: &impl serde::Serialize) -> bool {
    codec::encode(services).is_ok_and(|bytes| bytes.len() <= SERVICES_BYTES_MAX)
}
