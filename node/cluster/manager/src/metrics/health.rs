//! The figures of failures: nodes marked down, their holds and conditions, and stopped tasks.

use shoal_node_metrics::{Counter, Counters, Labels, Scrape, counter};
use shoal_raft_consensus::State;
use shoal_raft_objects::{HoldReason, NodeState, StopReason};
use std::sync::LazyLock;

pub(crate) static NODES_MARKED_DOWN: LazyLock<Counter> = LazyLock::new(|| {
    counter(
        "shoal_nodes_marked_down",
        "Times that this manager, as the leader, marked a node down",
    )
});

static TASKS_STOPPED: LazyLock<Counters> = LazyLock::new(|| {
    // Alerts must see the first stop for these reasons.
    let faults = [
        StopReason::NodeDown,
        StopReason::NodeCondition,
        StopReason::LeaseExpired,
    ];
    let help = "Tasks that this manager stopped as the leader";
    Counters::register("shoal_tasks_stopped", help, "reason", &faults.map(label))
});

pub(crate) fn register() {
    LazyLock::force(&NODES_MARKED_DOWN);
    LazyLock::force(&TASKS_STOPPED);
}

pub(crate) fn count_stop(reason: StopReason) {
    TASKS_STOPPED.add(label(reason), 1);
}

fn label(reason: StopReason) -> &'static str {
    match reason {
        StopReason::NodeDown => "node-down",
        StopReason::NodeRemoved => "node-removed",
        StopReason::NodeDrained => "node-drained",
        StopReason::NodeCondition => "node-condition",
        StopReason::NodeReturned => "node-returned",
        StopReason::LeaseExpired => "lease-expired",
        StopReason::Constraints => "constraints",
        StopReason::Updated => "updated",
        StopReason::ScaledDown => "scaled-down",
        StopReason::ServiceRemoved => "service-removed",
        StopReason::Rebalanced => "rebalanced",
        StopReason::Moved => "moved",
        StopReason::RunEnded => "run-ended",
        StopReason::ServiceStopped => "service-stopped",
        StopReason::DataBehind => "data-behind",
        StopReason::Promoted => "promoted",
        StopReason::Unknown => "unknown",
    }
}

pub(super) fn add(out: &mut Scrape, state: &State) {
    let holds: Vec<_> = state.nodes().iter().filter_map(|node| node.hold()).collect();
    let reasons = [
        HoldReason::HostResponds,
        HoldReason::DaemonRestart,
        HoldReason::MassSilence,
        HoldReason::ColdStart,
    ];
    let held = reasons.map(|reason| {
        let count = holds.iter().filter(|hold| hold.reason == reason).count();
        (Labels::new([("reason", reason.name())]), count as f64)
    });
    out.gauges(
        "shoal_nodes_held",
        "Nodes that are down and whose tasks are not replaced yet",
        held,
    );
    // A node that is down cannot report the end of a condition.
    let responding = state
        .nodes()
        .iter()
        .filter(|node| node.status.state != NodeState::Down);
    let conditions = responding.flat_map(|node| {
        node.description.conditions.iter().map(move |condition| {
            let labels = [
                ("id", node.id.as_str()),
                ("name", node.display_name()),
                ("condition", condition.kind.name()),
            ];
            (Labels::new(labels), 1.0)
        })
    });
    out.gauges(
        "shoal_node_condition",
        "A fault of a node that responds",
        conditions,
    );
}
