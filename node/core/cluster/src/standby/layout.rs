//! Layouts in which automatic failover does not survive the loss of one host.

use super::node_name;
use crate::node_loss::Policy;
use shoal_api_types::labels::{FAILOVER, NODE_LOSS_LEASE};
use shoal_raft_objects::standby::Phase;
use shoal_raft_objects::{NodeId, Role, ServiceSpec, Standby};
use shoal_raft_store::State;

fn can_spare_a_manager(state: &State) -> bool {
    state
        .nodes()
        .iter()
        .filter(|node| node.spec.role == Role::Manager)
        .count()
        >= 3
}

pub(super) fn is_needed_for_quorum(state: &State, node: &NodeId) -> bool {
    state
        .node(node)
        .is_some_and(|node| node.spec.role == Role::Manager)
        && !can_spare_a_manager(state)
}

pub fn remedy() -> String {
    format!(
        "use three managers; until then, set {FAILOVER}=manual, or a {NODE_LOSS_LEASE} that outlasts a reboot"
    )
}

/// For a service that is being written, whose nodes may not be chosen yet.
pub fn warning(state: &State, spec: &ServiceSpec) -> Option<String> {
    (Policy::of(spec).freezes() && !can_spare_a_manager(state)).then(|| {
        format!(
            "with fewer than three managers, {} freezes while a manager that has its standby copy is down, and does not \
             fail over from a manager: {}",
            spec.name,
            remedy()
        )
    })
}

pub fn risk(state: &State, record: &Standby) -> Option<String> {
    record
        .settings
        .max_loss
        .filter(|_| record.phase == Phase::Copying)?;
    state.service_named(&record.members.first()?.0)?;
    let (replica, standby) = (&record.name, &record.copy.as_ref()?.node);
    if is_needed_for_quorum(state, standby) {
        return Some(format!(
            "{replica} freezes while {} is down: only the managers or the standby renew its lease, and both need that host",
            node_name(state, standby)
        ));
    }
    is_needed_for_quorum(state, &record.owner).then(|| {
        format!(
            "{replica} cannot fail over from {}, because the managers need that host",
            node_name(state, &record.owner)
        )
    })
}
