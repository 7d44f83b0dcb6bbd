//! Stores the nodes' reports in the records.

use super::{discard, node_name, orders, update};
use crate::lease;
use crate::volumes::records;
use shoal_api_types::swarm::{KeptVolume, StandbyProblem};
use shoal_raft_objects::standby::Phase;
use shoal_raft_objects::{CopyState, Duty, NodeId, Now, Standby, StandbyReport, Write};
use shoal_raft_store::State;

/// Limits on what a node can put into the log: the characters of a text, and the entries of a list.
const TEXT_MAX: usize = 1_000;
const LIST_MAX: usize = 32;

/// Returns no writes if the report has no news, or concerns an order that `node` does not have in `state`.
pub fn report(state: &State, node: &NodeId, report: &StandbyReport, now: Now) -> Vec<Write> {
    let Some(stored) = state.standby(&report.id) else {
        return Vec::new();
    };
    let mut orders = orders::of_record(state, stored, node).into_iter();
    let key = (report.epoch, report.generation, report.duty);
    let Some(order) = orders.find(|order| (order.epoch, order.generation, order.duty) == key) else {
        return Vec::new();
    };
    let (mut record, mut writes) = (Standby::clone(stored), Vec::new());
    match report.duty {
        Duty::Send => {
            record.owner_problem = problem(report);
            record.plain_writers = report
                .plain_writers
                .iter()
                .take(LIST_MAX)
                .map(|name| shortened(name))
                .collect();
        }
        Duty::Receive { .. } | Duty::Fence(_) => store_point(&mut record, report, now),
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
        Duty::Discard if report.done => drop(record.discarded.remove(node)),
        Duty::Retire | Duty::Discard | Duty::Keep => {}
    }
    if report.done && matches!(report.duty, Duty::Activate | Duty::Retire) {
        let kept = |name: &String| KeptVolume {
            node: node_name(state, node).to_owned(),
            name: shortened(name),
        };
        // The node lists those of earlier promotions too.
        record.kept.retain(|old| old.node != node_name(state, node));
        record.kept.extend(report.kept.iter().map(kept));
        record.kept.drain(..record.kept.len().saturating_sub(LIST_MAX));
    }
    writes.extend((**stored != record).then(|| update(record)));
    writes
}

fn store_point(record: &mut Standby, report: &StandbyReport, now: Now) {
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
    }
    let is_new = point != copy.point;
    match record.phase {
        // The first response stays true: the standby's refusal is durable.
        Phase::Fencing(fence) if fence.quiet.is_some() && !is_new => return,
        // A copy that cannot be read now may still be whole.
        Phase::Copying if point.is_none() && copy.problem.is_some() => return,
        _ => {}
    }
    if is_new || copy.taken.is_some() != report.age.is_some() {
        (copy.point, copy.taken, copy.lag) = (point, report.age.map(|age| now.clock.before(age)), None);
    }
    if let Phase::Fencing(fence) = &mut record.phase {
        let quiet = report.quiet.min(lease::without_drift(fence.managers_quiet));
        copy.lag = report.age.map(|age| lease::with_drift(age.saturating_sub(quiet)));
        fence.quiet = Some(report.quiet);
    }
    if let Some(point) = &copy.point {
        if point.epoch == record.epoch {
            record.identities.clone_from(&point.identities);
        }
        let former = record.former.take();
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
