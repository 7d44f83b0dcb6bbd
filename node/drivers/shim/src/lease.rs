//! A container's permission to run until a deadline, which its shim enforces without the daemon.

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::frame;

/// The datagram socket in the run directory that takes renewals, each one framed [`Lease`].
pub const LEASE_SOCKET_NAME: &str = "lease.sock";

/// The error of an exit or a start that the deadline caused. Daemons recognise it by this text, also from older shims.
pub const LEASE_EXPIRED: &str = "the lease expired: the node could not renew it with a manager in time";

/// At the deadline, every process of the container is killed or frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lease {
    /// On `CLOCK_BOOTTIME`, which includes suspend. It is absolute, so a delayed message extends nothing.
    pub deadline: Duration,
    /// The container is frozen until a later renewal, instead of killed. Only the launch decides this.
    #[serde(default)]
    pub freezes: bool,
}

/// The clock of all deadlines.
pub fn boot_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or(Duration::MAX)
}

impl Lease {
    pub fn has_expired(&self) -> bool {
        self.deadline <= boot_time()
    }

    /// Sends this lease to the container in `run_dir`, without waiting. It is ignored if the container's lease is longer
    /// or has killed it.
    pub fn send_renewal(&self, run_dir: &Path) -> io::Result<()> {
        // The full path may be too long for a socket address.
        let dir = std::fs::File::open(run_dir)?;
        let path = format!("/proc/self/fd/{}/{LEASE_SOCKET_NAME}", dir.as_raw_fd());
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        let message = frame::encode(self).map_err(io::Error::other)?;
        socket.send_to(&message, path).map(drop)
    }
}
