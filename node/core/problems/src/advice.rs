//! The risks of a cluster that works. They are listed apart from the problems.

use crate::codes::*;
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem};
use shoal_raft_objects::Role;
use shoal_raft_store::State;

pub(crate) fn of_managers(state: &State, count: usize) -> Option<Problem> {
    let found = match count {
        1 if state.nodes().len() >= 3 => ONE_MANAGER.because(
            "the cluster has one manager; if it fails, nothing is changed or replaced. Three managers survive a failure",
        ),
        2 => TWO_MANAGERS.because(
            "the cluster has two managers; if either fails, nothing is changed or replaced. Three managers survive a failure",
        ),
        4.. if count.is_multiple_of(2) => EVEN_MANAGERS.because(format!(
            "the cluster has {count} managers, which survive no more failures than {}",
            count - 1
        )),
        _ => return None,
    };
    let missing = if count == 1 { 2 } else { 1 };
    let workers = state
        .nodes()
        .iter()
        .filter(|node| node.spec.role == Role::Worker && node.is_schedulable());
    // Ids, because a reinstalled host has the name of its predecessor.
    let workers: Vec<_> = workers.take(missing).map(|node| node.id.as_str()).collect();
    Some(Problem {
        id: format!("cluster/{}", found.code),
        name: "Managers".into(),
        source: CLUSTER_SOURCE.into(),
        hint: match workers.len() == missing {
            true => format!("shoal node promote {}", workers.join(" ")),
            false if count > 2 => "shoal node demote NODE".into(),
            false => "add a host: shoal swarm up MEMBER NEW_HOST".into(),
        },
        ..found
    })
}

/// Whether the risk of a problem that is no longer listed persists, as after the removal of one of three managers.
pub(crate) fn prolongs(advice: &[Problem], open: &Problem) -> bool {
    open.code == QUORUM_AT_RISK.0
        && advice
            .iter()
            .any(|risk| [ONE_MANAGER.0, TWO_MANAGERS.0].contains(&risk.code.as_str()))
}
