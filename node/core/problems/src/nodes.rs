//! The problems of nodes and of the quorum, as a manager sees them.

use crate::codes::*;
use crate::host;
use shoal_api_types::durations::human;
use shoal_api_types::problems::Problem;
use shoal_node_core_cluster::liveness::waiting_machine;
use shoal_node_core_cluster::status::text;
use shoal_raft_objects::{Availability, ConditionKind, Node, NodeId, NodeState, NodeStatus, Now};
use shoal_raft_store::State;
use std::time::Duration;

/// A host that has shut down becomes an error after this time.
const REBOOT_TIME: Duration = Duration::from_secs(300);
/// For the other managers and the data path to reach a node that has returned.
const RETURN_TIME: Duration = Duration::from_secs(20);
/// A node that becomes ready this soon after its creation has joined, not returned.
const JOIN_TIME: Duration = Duration::from_secs(10);
/// A clone stops calling once it is refused, so it is listed for this long.
const CLONE_NOTICE: Duration = Duration::from_secs(3600);
/// A node keeps failing while all of its stored outages are this recent.
const FLAPPING_WINDOW: Duration = Duration::from_secs(600);
const FREE_SPACE: &str = "free some space on that node; the manager then returns by itself";

/// Whether the node has just shut down cleanly, or has just returned. Failures to reach it are then expected.
pub(crate) fn is_rebooting(node: &Node, now: Now) -> bool {
    let age = now.clock.since(node.status.since);
    match node.status.state {
        NodeState::Down => text::has_shut_down(node) && age < REBOOT_TIME,
        NodeState::Ready => age < RETURN_TIME && node.status.since.since(node.meta.entered) > JOIN_TIME,
        _ => false,
    }
}

/// Whether `found` is a warning about the data path from or to a node that reboots.
pub(crate) fn is_due_to_reboot(state: &State, found: &Problem, now: Now) -> bool {
    found.title == DATA_PATH_WARNING.1
        && state
            .nodes()
            .iter()
            .filter(|node| is_rebooting(node, now))
            .any(|node| found.object_id == node.id.as_str() || text::names_peer(&found.reason, node))
}

/// `is_silent`: the node did not respond to the request for its report. `note` is added to the reason of its state.
pub(crate) fn problems(
    node: &Node,
    voters: &[(NodeId, bool)],
    is_silent: bool,
    autolock: bool,
    note: Option<&str>,
    now: Now,
) -> Vec<Problem> {
    let is_unreachable = voters.iter().any(|(id, reachable)| *id == node.id && !reachable);
    let lacks_space = is_unreachable && node.has_condition(ConditionKind::DiskFull);
    let state = match node.status.state {
        NodeState::Down => Some(down(node, now)),
        _ if is_rebooting(node, now) => None,
        _ if lacks_space => {
            Some(MANAGER_UNREACHABLE.because("this manager has stopped, and its disk is full"))
        }
        _ if is_unreachable => Some(MANAGER_UNREACHABLE.because("the leader cannot reach this manager")),
        NodeState::Ready => is_silent.then(|| NODE_UNREACHABLE.because("it did not report its status")),
        _ => Some(NODE_UNREACHABLE.because("it has no session with a manager")),
    };
    let state = state.map(|found| Problem {
        reason: Vec::from_iter([found.reason.as_str()].into_iter().chain(note)).join("; "),
        hint: match node.status.state {
            NodeState::Ready if lacks_space => FREE_SPACE,
            _ if autolock && node.manager.is_some() => {
                "check the host; once its daemon has started, run shoal swarm unlock on it"
            }
            _ if is_rebooting(node, now) => "wait for it to start again",
            NodeState::Down => {
                "check the host, its daemon and its network; if it was reinstalled, repeat shoal swarm up"
            }
            NodeState::Ready if is_unreachable => {
                "check that its cluster port (2377/tcp by default) is open to the other managers, and run shoal status on it"
            }
            _ => "check the host, its daemon and its network",
        }
        .into(),
        ..host::about("state", found)
    });
    // Those of a node that is down are outdated.
    let conditions = node
        .description
        .conditions
        .iter()
        .filter(|_| node.status.state != NodeState::Down);
    let all = state
        .into_iter()
        .chain(flapping(node, now))
        .chain(cloned(node, now))
        .chain(conditions.map(host::condition));
    all.map(|found| host::on_node(found, node.id.as_str(), node.display_name()))
        .collect()
}

/// It has its own topic, so that it stays open while the node is down and between.
fn flapping(node: &Node, now: Now) -> Option<Problem> {
    let outages = node.status.outages.iter();
    let count = outages
        .filter(|at| now.clock.since(**at) < FLAPPING_WINDOW)
        .count();
    (count >= NodeStatus::OUTAGES_KEPT).then(|| {
        let minutes = FLAPPING_WINDOW.as_secs() / 60;
        let reason = format!("it went down at least {count} times in the last {minutes} minutes");
        Problem {
            hint: format!(
                "check its network link and its load; meanwhile: shoal node drain {}",
                node.id
            ),
            ..host::about(NODE_FLAPPING.0, NODE_FLAPPING.because(reason))
        }
    })
}

fn cloned(node: &Node, now: Now) -> Option<Problem> {
    if let Some(addr) = waiting_machine(node, now.clock) {
        let reason =
            format!("another machine at {addr} has this node's disk or a copy of it, and runs no tasks");
        return Some(Problem {
            hint: "if it replaces the node's machine, run shoal swarm take-over on it; otherwise delete it"
                .into(),
            ..host::about(NODE_CLONED.0, NODE_CLONED.because(reason))
        });
    }
    let (addr, at) = node.description.boot.as_ref()?.refused.as_ref()?;
    let reason = format!("a second machine at {addr} has this node's key, and was refused");
    (now.clock.since(*at) < CLONE_NOTICE).then(|| Problem {
        hint: "delete that machine, or run shoal swarm leave on it".into(),
        ..host::about(NODE_CLONED.0, NODE_CLONED.because(reason))
    })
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
    let code = match is_rebooting(node, now) {
        true => NODE_SHUT_DOWN,
        false => NODE_DOWN.error_if(is_needed),
    };
    if is_rebooting(node, now) && node.manager.is_some() {
        reason += "; keep the other managers up until it is back";
    }
    Problem {
        since: timestamp(now.wall.before(now.clock.since(node.status.since)).0),
        ..code.because(reason)
    }
}

pub(crate) fn quorum_at_risk(state: &State, voters: &[(NodeId, bool)], now: Now) -> Option<Problem> {
    let (all, reachable) = (
        voters.len(),
        voters.iter().filter(|(_, reachable)| *reachable).count(),
    );
    let reason =
        format!("{reachable} of {all} managers are reachable; if one more fails, no change can be made");
    let has_failed = |(id, reachable): &(NodeId, bool)| {
        !reachable && state.node(id).is_none_or(|node| !is_rebooting(node, now))
    };
    (voters.iter().any(has_failed) && reachable <= all / 2 + 1)
        .then(|| of_managers(QUORUM_AT_RISK.because(reason)))
}

pub(crate) fn no_quorum(node: &str) -> Problem {
    let mut problem = of_managers(NO_QUORUM.because(format!(
        "node {node} reaches no leader; containers keep running, but without a leader nothing is changed or replaced"
    )));
    problem.hint += ". An election takes only seconds. Only if half of the managers or more are lost for good, follow docs/operate/recovery.md";
    problem
}

/// As the removed node itself reports it.
pub(crate) fn removed(id: &str, name: &str) -> Problem {
    let problem = Problem {
        hint: "shoal swarm leave on this node; it can then join again".into(),
        ..NODE_REMOVED.because("it was removed from its cluster, and runs no tasks")
    };
    host::on_node(host::about(NODE_REMOVED.0, problem), id, name)
}

/// As the only manager itself reports it.
pub(crate) fn stopped(id: &str, name: &str, error: &str, is_disk_full: bool) -> Problem {
    let (cause, hint) = match is_disk_full {
        true => ("its disk is full", FREE_SPACE),
        false => (
            "it could not start",
            "remove the cause; the manager then starts by itself",
        ),
    };
    let reason = format!("{cause}; stateless replicas run, but nothing is changed or replaced");
    let problem = Problem {
        detail: error.into(),
        hint: hint.into(),
        ..MANAGER_STOPPED.because(reason)
    };
    host::on_node(host::about(MANAGER_STOPPED.0, problem), id, name)
}

fn of_managers(problem: Problem) -> Problem {
    Problem {
        id: format!("cluster/{}", problem.code),
        name: "Managers".into(),
        hint: "start any manager that is down, and check that the managers' cluster port (2377/tcp by default) is open".into(),
        ..problem
    }
}
