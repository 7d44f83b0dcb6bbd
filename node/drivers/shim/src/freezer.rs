//! The protocol of a container's watchdog, which is the only writer of the freezer while it exists.
//!
//! A pause, each hold and an expired lease keep the container frozen independently. A connection carries one request.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The watchdog's stream socket in the run directory.
pub const FREEZER_SOCKET_NAME: &str = "freezer.sock";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreezerRequest {
    /// Freezes until the deadline (`CLOCK_BOOTTIME`) or the end of the connection; `Done` follows when all processes are
    /// frozen. The watchdog closes the connection before it thaws, so an open one proves an unbroken freeze.
    Hold {
        deadline: Duration,
    },
    /// A user's pause, which outlasts the connection.
    Pause,
    Unpause,
    /// Kills all processes without letting them run. On cgroup v1 a signal does not end a frozen process.
    Kill,
    /// Subscribes to `LeaseExpired`: the current state, then each change.
    WatchLease,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreezerReply {
    Done,
    Failed(String),
    LeaseExpired(bool),
}
