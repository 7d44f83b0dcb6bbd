//! Reads the texts of tasks and updates, for every status and display.
//!
//! Nodes report a failure only as text, and stored tasks and released daemons have nothing else. The texts cannot change.

use shoal_node_core_host::task::{routed_port, shared_network, start};
use shoal_raft_objects::Task;

/// Docker's beginning of the error of a task without a node.
pub(crate) const NO_NODE: &str = "no suitable node";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The program has ended, and the text has at most its exit status.
    Exit,
    Unhealthy,
    /// It was stopped at its progress deadline.
    NeverHealthy,
    /// The container whose network it uses has ended.
    OwnerLost,
    PortUnreachable,
    Other,
}

pub fn cause(error: &str) -> Cause {
    match error {
        _ if error.starts_with(start::NEVER_HEALTHY) => Cause::NeverHealthy,
        _ if error.contains(start::UNHEALTHY) => Cause::Unhealthy,
        _ if error.is_empty() || error.starts_with("task: non-zero exit") => Cause::Exit,
        _ if error.contains(shared_network::OWNER_LOST) => Cause::OwnerLost,
        _ if error.starts_with(routed_port::UNREACHABLE) => Cause::PortUnreachable,
        _ => Cause::Other,
    }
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

/// `: CAUSE` from the message of a completed rollback; empty if it names none.
pub fn rollback_cause(message: &str) -> &str {
    message.trim_start_matches("rollback completed")
}

/// A leader of an earlier release marks an update that a dependency has paused only in its message.
pub(super) fn is_paused_by_dependency(message: &str) -> bool {
    message.starts_with("dependency failed")
}
