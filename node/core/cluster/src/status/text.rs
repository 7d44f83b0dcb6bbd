//! Reads the texts of tasks and updates, for every status and display.
//!
//! Nodes report a failure only as text, and stored tasks and released daemons have nothing else. The texts cannot change.

use shoal_node_core_host::task::unpublished_ports::MISDIRECTED;
use shoal_node_core_host::task::{routed_port, shared_network, start};
use shoal_node_core_host::taskstep::STARTED;
use shoal_raft_objects::{Node, Task, TaskState};

/// Docker's beginning of the error of a task without a node.
pub(crate) const NO_NODE: &str = "no suitable node";
/// Docker's beginning of the error of a task whose container did not start. `node/cluster/tasks` writes it.
const START_FAILED: &str = "starting container failed: ";
/// How such errors begin on 0.4.0.
const START_FAILED_EARLIER: [&str; 3] = [
    "failed to create task for container: ",
    "unable to find user ",
    "unable to find group ",
];
/// Docker's cause of a stopped update. The task's id follows, and its error if its program never ran.
pub(crate) const TASK_ENDED: &str = "failure or early termination of task";
/// The causes of a stopped update that no task's error shows.
pub(crate) const DEADLINE: &str = "the progress deadline";
pub(crate) const CONSTRAINTS: &str = "constraints that no available node meets";
pub(crate) const UNPROVEN: &str =
    "a new version whose tasks were removed before one had run for the monitor time";
pub(crate) const FETCH: &str = "failure to fetch the image";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The program has ended, and the text has at most its exit status.
    Exit,
    Unhealthy,
    /// It was stopped at its progress deadline.
    NeverHealthy,
    /// The container whose network it uses has ended.
    OwnerLost,
    /// Its port accepts no connection yet, and its time limit has not passed.
    PortAwaited,
    PortUnreachable,
    /// It runs, and listens on another port than its published ones.
    PortMisdirected,
    Other,
}

pub fn cause(error: &str) -> Cause {
    match error {
        _ if error.starts_with(start::NEVER_HEALTHY) => Cause::NeverHealthy,
        _ if error.contains(start::UNHEALTHY) => Cause::Unhealthy,
        _ if error.is_empty() || error.starts_with("task: non-zero exit") => Cause::Exit,
        _ if error.contains(shared_network::OWNER_LOST) => Cause::OwnerLost,
        _ if error.starts_with(routed_port::WAITING) => Cause::PortAwaited,
        _ if error.starts_with(routed_port::UNREACHABLE) => Cause::PortUnreachable,
        _ if error.starts_with(MISDIRECTED) => Cause::PortMisdirected,
        _ => Cause::Other,
    }
}

/// Whether the task has certainly ended before its program ran.
pub fn never_ran(task: &Task) -> bool {
    match task.status.state {
        TaskState::Rejected => true,
        // Otherwise its node has failed to restart it.
        TaskState::Failed if task.status.message != STARTED => {
            let mut beginnings = START_FAILED_EARLIER.into_iter().chain([START_FAILED]);
            beginnings.any(|text| task.status.err.starts_with(text))
        }
        _ => false,
    }
}

/// Whether an update has stopped for a task whose program never ran.
pub(crate) fn names_failed_start(message: &str) -> bool {
    let task = message.split_once(TASK_ENDED);
    task.is_some_and(|(_, task)| task.contains(": ")) || message.contains(FETCH)
}

/// Whether the error says nothing but this exit status.
pub fn is_only_exit_status(error: &str, exit_code: impl std::fmt::Display) -> bool {
    error == format!("task: non-zero exit ({exit_code})")
}

/// Whether the error of a pending task is about one of its volumes.
pub(crate) fn waits_for_volume(error: &str) -> bool {
    error.contains("volume ")
}

/// Names the kind of an error without quoting it.
pub fn start_failure(error: &str) -> &'static str {
    const KINDS: [(&str, &str); 9] = [
        ("no space left", "the disk is full"),
        ("no such image", "its image is unavailable"),
        ("pull access denied", "its image is unavailable"),
        ("port is already allocated", "one of its ports is in use"),
        (
            "address already in use",
            "one of its ports or addresses is in use",
        ),
        ("exec: ", "its command cannot be executed"),
        ("mount", "one of its mounts failed"),
        ("plugin", "a plugin failed"),
        ("image", "its image cannot be used"),
    ];
    let error = error.to_lowercase();
    let found = KINDS.iter().find(|(words, _)| error.contains(words));
    found.map_or("it could not be started", |(_, reason)| reason)
}

/// The error of a pending task if it only counts nodes, or else its kind. Other errors name volumes, paths and services.
pub fn pending_summary(error: &str) -> &str {
    let counts_nodes = |part: &str| {
        [" node", " nodes", " for new tasks", " limit exceed"]
            .iter()
            .any(|end| part.ends_with(end))
    };
    match details(error, NO_NODE) {
        Some(parts) if parts.split("; ").all(counts_nodes) => error,
        _ if error.starts_with(NO_NODE) => NO_NODE,
        _ => "it cannot be assigned to a node yet",
    }
}

/// The error of a pending task, with the nodes that its message names and what is missing there.
pub fn pending_details(task: &Task) -> String {
    let error = &task.status.err;
    match details(&task.status.message, crate::task::PENDING) {
        Some(nodes) if !error.contains(nodes) => format!("{error}: {nodes}"),
        _ => error.clone(),
    }
}

fn details<'a>(text: &'a str, start: &str) -> Option<&'a str> {
    text.strip_prefix(start)?.strip_prefix(" (")?.strip_suffix(')')
}

/// Whether the reason why an update or a rollout has stopped blames this task.
pub fn names_task(reason: &str, id: &str) -> bool {
    reason.contains(id)
}

/// Whether an update's message has a cause that would be lost with it.
pub(crate) fn has_own_cause(message: &str) -> bool {
    [CONSTRAINTS, DEADLINE, FETCH, UNPROVEN]
        .iter()
        .any(|cause| message.contains(cause))
}

/// `: CAUSE` from the message of a completed rollback; empty if it names none.
pub fn rollback_cause(message: &str) -> &str {
    message.trim_start_matches("rollback completed")
}

/// A leader of an earlier release marks an update that a dependency has paused only in its message.
pub(super) fn is_paused_by_dependency(message: &str) -> bool {
    message.starts_with("dependency failed")
}

/// Whether a node that is down has announced that beforehand.
pub fn has_shut_down(node: &Node) -> bool {
    node.status.message == crate::liveness::SHUT_DOWN
}

/// Whether another node's warning about the data path is about the path to `node`.
pub fn names_peer(warning: &str, node: &Node) -> bool {
    warning.contains(&format!("node {} (", node.display_name()))
}
