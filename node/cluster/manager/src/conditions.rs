//! The conditions that are stored for a node, and a manager's warnings about other nodes.

use crate::manager::Manager;
use shoal_raft_consensus::{LogRepair, State};
use shoal_raft_objects::{Condition, ConditionKind, FeatureLevel, HoldReason, Node};

const MESSAGE_CHARS_MAX: usize = 400;

/// Keeps one condition of each kind that a node may report, with a short and printable message.
pub(crate) fn bound(reported: &mut Vec<Condition>) {
    reported.retain(|c| !matches!(c.kind, ConditionKind::LogReverted | ConditionKind::Unknown));
    reported.sort();
    reported.dedup_by_key(|c| c.kind);
    reported.shrink_to_fit();
    for condition in reported {
        let printable = condition.message.chars().filter(|c| !c.is_control());
        condition.message = printable.take(MESSAGE_CHARS_MAX).collect();
    }
}

/// The conditions to store when `node` reports these. The leader's finding about its log stays.
pub(crate) fn with_reported(state: &State, node: &Node, reported: &[Condition]) -> Vec<Condition> {
    let stored = node.description.conditions.iter();
    let found = stored.filter(|c| c.kind == ConditionKind::LogReverted && node.manager.is_some());
    storable(state, reported.iter().chain(found).cloned().collect())
}

/// The conditions to store when the leader has this finding about the log of `node`.
pub(crate) fn with_repair(state: &State, node: &Node, repair: Option<LogRepair>) -> Vec<Condition> {
    let kind = ConditionKind::LogReverted;
    let reported = node.description.conditions.iter().filter(|c| c.kind != kind);
    let found = repair.map(|repair| Condition {
        kind,
        message: repair_text(repair).to_owned(),
    });
    storable(state, reported.cloned().chain(found).collect())
}

fn storable(state: &State, mut conditions: Vec<Condition>) -> Vec<Condition> {
    conditions.retain(|_| state.managers_support(FeatureLevel::V4));
    conditions.sort();
    conditions
}

pub(crate) fn set(node: &mut Node, conditions: Vec<Condition>) {
    if node.description.conditions != conditions {
        node.description.conditions = conditions;
        node.mark_changed();
    }
}

pub(crate) fn repair_text(repair: LogRepair) -> &'static str {
    match repair {
        LogRepair::Waiting => {
            "its Raft log was reverted to an older copy, and is repaired once more managers respond: start those that are down"
        }
        LogRepair::Copying => "its Raft log was reverted to an older copy; the leader is sending it again",
        LogRepair::Done => {
            "its Raft log was reverted to an older copy and has been repaired; do not restore a manager from a disk snapshot"
        }
    }
}

impl Manager {
    /// For `docker info`: the holds that concern the whole cluster, a closed port and reverted logs. Needs no quorum.
    pub fn warnings(&self) -> Vec<String> {
        let (state, now) = (self.ledger.state(), self.ledger.now());
        let mut warnings = Vec::new();
        for reason in [HoldReason::MassSilence, HoldReason::ColdStart] {
            let holds = state.nodes().iter().filter_map(|node| node.hold());
            let ends: Vec<_> = holds
                .filter(|hold| hold.reason == reason)
                .map(|hold| hold.until)
                .collect();
            if let Some(first) = ends.iter().min() {
                warnings.push(format!(
                    "the tasks of {} of {} nodes are not replaced for another {} s or more, because {}; drain a node to replace its tasks now",
                    ends.len(),
                    state.nodes().len(),
                    first.since(now.clock).as_secs(),
                    reason.text(),
                ));
            }
        }
        if self.ledger.leads() && self.calls.lock().is_unreachable() {
            warnings.push(format!(
                "managers that respond to this leader cannot connect to it, so healthy nodes may be marked down; fix: open {} (TCP) in the firewalls between them",
                self.ledger.consensus().me().addr
            ));
        }
        for member in self.ledger.consensus().members() {
            if let Some(repair) = member.log_repair.filter(|repair| *repair != LogRepair::Done) {
                warnings.push(format!("manager {}: {}", member.peer.addr, repair_text(repair)));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::node::ManagerStatus;
    use shoal_raft_objects::{Proposal, RaftId, Write};

    fn condition(kind: ConditionKind, message: &str) -> Condition {
        Condition {
            kind,
            message: message.into(),
        }
    }

    #[test]
    fn a_report_is_bounded() {
        let mut reported = vec![condition(ConditionKind::DiskFull, &"é\n".repeat(9000)); 50];
        reported.push(condition(ConditionKind::LogReverted, ""));
        bound(&mut reported);
        assert_eq!(reported, [condition(ConditionKind::DiskFull, &"é".repeat(400))]);
    }

    #[test]
    fn conditions_are_stored_only_if_all_managers_know_them() {
        let counts = [FeatureLevel::V3, FeatureLevel::V4].map(|level| {
            let manager = Some(ManagerStatus {
                raft_id: RaftId(1),
                addr: "a:1".into(),
            });
            let mut node = Node {
                id: "n".into(),
                manager,
                ..Node::default()
            };
            node.description.set_feature_level(level);
            let (mut state, writes) = (State::default(), vec![Write::Create(node.clone().into())]);
            let _ = state.apply(
                1,
                &Proposal {
                    writes,
                    ..Proposal::default()
                },
            );
            node.description.conditions = with_repair(&state, &node, Some(LogRepair::Copying));
            with_reported(&state, &node, &[condition(ConditionKind::DiskFull, "")]).len()
        });
        assert_eq!(counts, [0, 2]);
    }
}
