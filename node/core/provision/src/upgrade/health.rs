//! Judges a node after its restart, and names what a restart puts at risk.

use super::order::{can_spare_a_manager, is_up};
use super::version::{build_of, release_of};
use crate::Build;
use shoal_api_types::monitor::{NOT_CONNECTED, NodeStatus};
use shoal_api_types::swarm::{Node, RestartCondition, Service, Task};
use shoal_api_types::{durations, labels};

/// From this release on, a standby renews leases while the owner's daemon is stopped.
const HAS_RENEWER: [u64; 3] = [0, 5, 0];

/// Needs the node's own view too: during a long grace period the managers call a dead node ready.
pub fn rejoined(node: &Node, own: &NodeStatus, build: Option<&Build>) -> Result<(), String> {
    if own.node_id != node.id || own.warnings.iter().any(|warning| warning == NOT_CONNECTED) {
        return Err("it has not rejoined the cluster".into());
    }
    if node.manager_status.is_some()
        && !own
            .manager
            .is_some_and(|raft| raft.has_quorum && raft.lag_entries == 0)
    {
        return Err("it has not caught up with the leader".into());
    }
    if !is_up(node) {
        return Err("the managers do not reach it".into());
    }
    match build {
        Some(build) if build_of(node).as_ref() != Some(build) => Err(format!(
            "it does not run {build}; `systemctl cat shoald` shows which program it starts"
        )),
        _ => Ok(()),
    }
}

/// One node's tasks, and all services.
#[derive(Debug, Default)]
pub struct Workload {
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
}

impl Workload {
    /// The tasks that ran and no longer do, except those that may complete or whose service was being changed.
    pub fn lost_in(&self, later: &Workload) -> Vec<String> {
        let runs = |task: &&Task| task.status.state == "running" && task.desired_state == "running";
        let ended = self
            .tasks
            .iter()
            .filter(runs)
            .filter(|task| !later.tasks.iter().filter(runs).any(|kept| kept.id == task.id));
        let lost = ended.filter_map(|task| {
            let (old, new) = (self.service_of(task)?, later.service_of(task)?);
            let is_updating = old
                .update_status
                .as_ref()
                .is_some_and(|update| matches!(update.state.as_str(), "updating" | "rollback_started"));
            let may_complete = old.spec.mode.is_job()
                || task
                    .spec
                    .restart_policy
                    .as_ref()
                    .is_some_and(|policy| !matches!(policy.condition(), RestartCondition::Any));
            let is_changed = old.meta.version != new.meta.version && (old.spec != new.spec || new.stopped);
            (!is_updating && !may_complete && !is_changed)
                .then(|| format!("task {} of {}", task.id, old.spec.name))
        });
        lost.collect()
    }

    fn service_of(&self, task: &Task) -> Option<&Service> {
        self.services.iter().find(|service| service.id == task.service_id)
    }
}

/// The warnings of a plan.
pub fn risks(nodes: &[Node], services: &[Service], autolock: bool) -> Vec<String> {
    let mut risks = Vec::new();
    if !can_spare_a_manager(nodes) {
        risks.push(
            "with fewer than three managers, the cluster accepts no changes while one of them restarts"
                .into(),
        );
        if autolock {
            risks.push("have the unlock key at hand (`shoal swarm unlock-key`): if the upgrade stops at a manager, only that key unlocks it".into());
        }
    }
    for spec in services.iter().map(|service| &service.spec) {
        let has = |key: &str, value: &str| spec.labels.get(key).is_some_and(|found| found == value);
        let effect = match (
            has(labels::FAILOVER, "auto"),
            has(labels::NODE_LOSS, "at-most-once"),
        ) {
            (true, _) if nodes.iter().all(|node| release_of(node) >= HAS_RENEWER) => continue,
            (true, _) => "frozen",
            (false, true) => "killed",
            (false, false) => continue,
        };
        if let Ok(lease) = labels::lease(&spec.labels) {
            risks.push(format!(
                "a task of {} is {effect} if a restart outlasts its lease of {}",
                spec.name,
                durations::format(lease)
            ));
        }
    }
    risks
}
