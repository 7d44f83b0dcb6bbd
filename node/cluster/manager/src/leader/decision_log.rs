//! Logs and counts the changes of nodes' health, logs promotions, and counts stopped tasks. It reads committed events, so it
//! never reports a decision that was refused.

use crate::manager::Manager;
use crate::metrics::health::{NODES_MARKED_DOWN, count_stop};
use shoal_raft_consensus::Change;
use shoal_raft_objects::standby::Phase;
use shoal_raft_objects::{Event, Node, NodeState, Object, Standby, Time};
use tokio_util::sync::CancellationToken;

pub(crate) async fn run(manager: &Manager, over: CancellationToken) {
    let (_, mut watcher) = manager.ledger.consensus().watch();
    while let Some(Some(change)) = over.run_until_cancelled(watcher.next()).await {
        let Change::Events { events, .. } = change else {
            continue;
        };
        for event in events.iter() {
            let Event::Updated { old, .. } = event else {
                continue;
            };
            match (old, event.object()) {
                (Object::Node(old), Object::Node(new)) => {
                    log_absence(old, new, manager.ledger.now().clock);
                    log_conditions(old, new);
                }
                (Object::Task(old), Object::Task(new)) => {
                    if let (None, Some(reason)) = (old.stop_reason, new.stop_reason) {
                        count_stop(reason);
                    }
                }
                (Object::Standby(old), Object::Standby(new)) => log_promotion(old, new),
                _ => {}
            }
        }
    }
}

fn log_absence(old: &Node, new: &Node, now: Time) {
    let (node, name, in_service) = (new.id.as_str(), new.display_name(), new.is_in_service());
    match (
        old.status.state == NodeState::Down,
        new.status.state == NodeState::Down,
    ) {
        (false, false) => return,
        (true, false) => {
            let down_seconds = now.since(old.status.since).as_secs();
            tracing::info!(node, name, down_seconds, "node has returned");
            return;
        }
        (false, true) => {
            NODES_MARKED_DOWN.inc();
            tracing::warn!(
                node,
                name,
                reason = new.status.message,
                in_service,
                "node is marked down"
            );
        }
        (true, true) if old.is_in_service() == in_service => {}
        (true, true) if in_service => {
            tracing::info!(node, name, "the tasks of a down node get requests again")
        }
        (true, true) => tracing::warn!(node, name, "the tasks of a down node are taken out of service"),
    }
    match (old.hold().map(|hold| hold.reason), new.hold()) {
        (before, Some(hold)) if before != Some(hold.reason) => {
            let (seconds, why) = (hold.until.since(now).as_secs(), hold.reason.text());
            tracing::warn!(
                node,
                name,
                hold = hold.reason.name(),
                seconds,
                "the tasks of a down node are not replaced yet: {why}"
            );
        }
        (Some(reason), None) => {
            tracing::warn!(
                node,
                name,
                hold = reason.name(),
                "the hold of a down node has ended: its tasks may be replaced"
            );
        }
        _ => {}
    }
}

fn log_promotion(old: &Standby, new: &Standby) {
    let (replica, owner, epoch) = (new.name.as_str(), new.owner.as_str(), new.epoch);
    match (old.phase, new.phase) {
        (Phase::Copying, Phase::Fencing(fence)) => {
            tracing::warn!(replica, owner, cause = ?fence.cause, "fencing a replica to promote its standby copy");
        }
        (Phase::Fencing(_), Phase::Copying) => {
            tracing::info!(replica, owner, "lifted the fence without a promotion")
        }
        (Phase::Fencing(_), Phase::Activating { .. }) => {
            tracing::warn!(
                replica,
                owner,
                epoch,
                previous = old.owner.as_str(),
                "promoted a standby copy"
            );
        }
        _ => {}
    }
}

fn log_conditions(old: &Node, new: &Node) {
    let (node, name) = (new.id.as_str(), new.display_name());
    for begun in new
        .description
        .conditions
        .iter()
        .filter(|c| !old.has_condition(c.kind))
    {
        tracing::warn!(
            node,
            name,
            condition = begun.kind.name(),
            detail = begun.message,
            "node has a condition"
        );
    }
    for ended in old
        .description
        .conditions
        .iter()
        .filter(|c| !new.has_condition(c.kind))
    {
        tracing::info!(
            node,
            name,
            condition = ended.kind.name(),
            "node's condition has ended"
        );
    }
}
