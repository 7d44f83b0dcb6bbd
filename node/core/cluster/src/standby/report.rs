//! Stores the nodes' reports in the records.

use super::{discard, forgotten, node_name, orders, replace_in_place, replaced, rules, status, update};
use crate::lease;
use crate::volumes::records;
use shoal_api_types::swarm::{KeptVolume, StandbyProblem};
use shoal_raft_objects::standby::{Phase, Point};
use shoal_raft_objects::{CopyState, Duty, NodeId, Now, Standby, StandbyReport, Write};
use shoal_raft_store::State;
use std::time::Duration;

/// Limits on what a node can put into the log: the characters of a text, and the entries of a list.
const TEXT_MAX: usize = 1_000;
const LIST_MAX: usize = 32;
/// A smaller correction of a copy's age is not worth an entry in the log.
const AGE_TOLERANCE: Duration = Duration::from_secs(5);

/// Returns no writes if the report has no news, or concerns an order that `node` does not have in `state`. Only an
/// order of a later epoch counts without one. `owner_heard` is how long the record's owner has had its present status,
/// not counting the time before the end of the managers' cold start.
pub fn report(
    state: &State,
    node: &NodeId,
    report: &StandbyReport,
    now: Now,
    owner_heard: Duration,
) -> Vec<Write> {
    let Some(stored) = state.standby(&report.id) else {
        return Vec::new();
    };
    if let Some(claim) = forgotten::claim(stored, node, report) {
        return forgotten::settle(state, stored, node, (claim, report.generation), now, owner_heard);
    }
    let mut orders = orders::of_record(state, stored, node).into_iter();
    let key = (report.epoch, report.generation, report.duty);
    let Some(order) = orders.find(|order| (order.epoch, order.generation, order.duty) == key) else {
        return Vec::new();
    };
    let (mut record, mut writes) = (Standby::clone(stored), Vec::new());
    match report.duty {
        Duty::Send if forgotten::disputed(stored).is_some() => {}
        Duty::Send => {
            record.owner_problem = problem(report);
            record.plain_writers = report
                .plain_writers
                .iter()
                .take(LIST_MAX)
                .map(|name| shortened(name))
                .collect();
            // The report may be older than the last point, so its versions are compared again.
            let found = report
                .restored
                .as_ref()
                .filter(|_| record.phase == Phase::Copying);
            if found.is_some_and(|found| rules::is_restored(&order.versions, found)) {
                replace_in_place(&mut record);
            }
        }
        Duty::Receive { .. } | Duty::Fence(_) => store_point(state, &mut record, report, now),
        Duty::Activate if report.done => (record.phase, record.copy) = (Phase::Copying, None),
        Duty::Activate => record
            .copy
            .iter_mut()
            .for_each(|copy| copy.problem = problem(report)),
        Duty::Retire if report.done => {
            let own = record
                .retired
                .iter_mut()
                .filter(|retired| retired.epoch == report.epoch);
            own.for_each(|retired| retired.volumes.clear());
            writes.extend(
                order
                    .volumes
                    .iter()
                    .filter_map(|name| records::mark(state, name, node, CopyState::Removed)),
            );
        }
        Duty::Discard if report.done => {
            record.discarded.remove(node);
            record.spared.remove(node);
        }
        Duty::Retire | Duty::Discard | Duty::Keep => {}
    }
    list_kept(state, &mut record, node_name(state, node), &report.kept);
    writes.extend((**stored != record).then(|| update(record)));
    writes
}

fn list_kept(state: &State, record: &mut Standby, node: &str, names: &[String]) {
    let kept = |name: &String| KeptVolume {
        node: node.to_owned(),
        name: shortened(name),
    };
    let reported: Vec<_> = names.iter().take(LIST_MAX).map(kept).collect();
    if reported.iter().any(|kept| !record.kept.contains(kept)) {
        record
            .kept
            .retain(|old| !reported.contains(old) && (old.node != node || status::exists(state, old)));
        record.kept.extend(reported);
        record.kept.drain(..record.kept.len().saturating_sub(LIST_MAX));
    }
}

fn store_point(state: &State, record: &mut Standby, report: &StandbyReport, now: Now) {
    let Some(copy) = &mut record.copy else {
        return;
    };
    copy.problem = problem(report);
    // What is left from an earlier time as standby only shortens the first copy.
    let mut point = report
        .point
        .clone()
        .filter(|point| point.generation == copy.generation);
    if let Some(point) = &mut point {
        point
            .identities
            .retain(|name, identity| record.volumes.contains(name) && identity.id.len() <= TEXT_MAX);
        point.versions.retain(|name, version| {
            point.identities.contains_key(name)
                && version.id.len() + version.created_at.len() + version.origins.join(",").len() <= TEXT_MAX
        });
        point.stopped_tasks.truncate(LIST_MAX);
        point.stopped_tasks.retain(|task| task.as_str().len() <= TEXT_MAX);
    }
    // Not by the whole point: managers of 0.4.0 drop some fields, and the record must remember a volume that has left it.
    let key = |point: &Point| (point.epoch, point.taken_at);
    let is_new = point.as_ref().map(key) != copy.point.as_ref().map(key);
    match record.phase {
        // The first response stays true: the standby's refusal is durable.
        Phase::Fencing(fence) if fence.quiet.is_some() && !is_new => return,
        // A copy that cannot be read now may still be whole.
        Phase::Copying if point.is_none() && copy.problem.is_some() => return,
        _ => {}
    }
    let taken = report.age.map(|age| now.clock.before(age));
    if is_new || copy.taken.is_some() != taken.is_some() {
        (copy.taken, copy.lag) = (taken, None);
    } else if copy
        .taken
        .zip(taken)
        .is_some_and(|(stored, reported)| stored.since(reported) > AGE_TOLERANCE)
    {
        // The swarm's clock stands still without a leader. A delayed report can only understate the age.
        copy.taken = taken;
    }
    if is_new {
        copy.point = point;
    }
    if let Phase::Fencing(fence) = &mut record.phase {
        let quiet = report.quiet.min(lease::without_drift(fence.managers_quiet));
        copy.lag = report.age.map(|age| lease::with_drift(age.saturating_sub(quiet)));
        fence.quiet = Some(report.quiet);
    }
    if let Some(point) = copy.point.clone() {
        if point.epoch == record.epoch {
            record.identities.clone_from(&point.identities);
        }
        let former = record.former.take();
        if let Some(former) = &former
            && let Some(last) = &former.point
            && !rules::succeeds(&point, last, replaced(state, record, former))
        {
            record.spared.insert(former.node.clone());
        }
        discard(record, former);
    }
}

fn problem(report: &StandbyReport) -> Option<StandbyProblem> {
    let problem = report.problem.as_ref()?;
    Some(StandbyProblem {
        kind: problem.kind,
        message: shortened(&problem.message),
    })
}

fn shortened(text: &str) -> String {
    text.chars().take(TEXT_MAX).collect()
}
