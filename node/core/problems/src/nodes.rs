//! The problems of nodes and of the quorum, as a manager sees them.

use crate::codes::*;
use crate::host;
use shoal_api_types::durations::human;
use shoal_api_types::problems::Problem;
use shoal_raft_objects::{Availability, Node, NodeId, NodeState, Now};

/// `is_silent`: the node did not respond to the request for its report.
pub(crate) fn problems(node: &Node, voters: &[(NodeId, bool)], is_silent: bool, now: Now) -> Vec<Problem> {
    let is_unreachable = voters.iter().any(|(id, reachable)| *id == node.id && !reachable);
    let state = match node.status.state {
        NodeState::Down => Some(down(node, now)),
        _ if is_unreachable => Some(MANAGER_UNREACHABLE.because("the leader cannot reach this manager")),
        NodeState::Ready => is_silent.then(|| NODE_UNREACHABLE.because("it did not report its status")),
        _ => Some(NODE_UNREACHABLE.because("it has no session with a manager")),
    };
    let state = state.map(|found| Problem {
        hint: "check the host, its daemon and its network".into(),
        ..host::about("state", found)
    });
    // Those of a node that is down are outdated.
    let conditions = node
        .description
        .conditions
        .iter()
        .filter(|_| node.status.state != NodeState::Down);
    let all = state.into_iter().chain(conditions.map(host::condition));
    all.map(|found| host::on_node(found, node.id.as_str(), node.display_name()))
        .collect()
}

fn down(node: &Node, now: Now) -> Problem {
    let mut reason = match node.status.message.as_str() {
        "" => "it sends no heartbeats".to_owned(),
        message => message.to_owned(),
    };
    if node.is_in_service() {
        reason += "; its tasks still get requests";
    }
    if let Some(hold) = node.hold() {
        let left = human(hold.until.since(now.clock).as_secs() as i64).to_lowercase();
        reason += &format!("; no task is replaced for {left}, because {}", hold.reason.text());
    }
    let is_needed = node.spec.availability != Availability::Drain || node.manager.is_some();
    Problem {
        since: timestamp(now.wall.before(now.clock.since(node.status.since)).0),
        ..NODE_DOWN.error_if(is_needed).because(reason)
    }
}

pub(crate) fn quorum_at_risk(voters: &[(NodeId, bool)]) -> Option<Problem> {
    let (all, reachable) = (
        voters.len(),
        voters.iter().filter(|(_, reachable)| *reachable).count(),
    );
    let reason =
        format!("{reachable} of {all} managers are reachable; if one more fails, no change can be made");
    (reachable < all && reachable <= all / 2 + 1).then(|| of_managers(QUORUM_AT_RISK.because(reason)))
}

pub(crate) fn no_quorum(node: &str) -> Problem {
    of_managers(NO_QUORUM.because(format!(
        "node {node} reaches no leader; containers keep running, but without a leader nothing is changed or replaced"
    )))
}

fn of_managers(problem: Problem) -> Problem {
    Problem {
        id: format!("cluster/{}", problem.code),
        name: "Managers".into(),
        hint: "start the missing managers, and check the network between them".into(),
        ..problem
    }
}
