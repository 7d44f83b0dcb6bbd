//! Starting a process: what a container's record, or a build's step, comes to is one value ([`Start`]), which is started here.
//!
//! ```text
//!   addresses ─┬─ network namespace made ────────┬─ veths attached ───────┐
//!              └─ identity, files, specification ─┴─ shim and process made ─┴─ gate opened: exec
//! ```
//! What can go at the same time goes at the same time; the process waits at its gate until its network is there.

mod container;
mod devices;
mod exec;
mod files;
mod identity;
pub(crate) mod image_mount;
mod links;
mod mounts;
mod namespaces;
mod network;
mod prepare;
pub(crate) mod requests;
mod rights;
mod seccomp;
mod start;
mod tmpfs;

pub use container::{Request, Starter};
pub use devices::all as all_devices;
pub use exec::{ExecRequest, exec_process, exec_user};
pub use files::{HOSTNAME, HOSTS, RESOLV_CONF, networks_changed, write as write_files};
pub use identity::{Source, owner};
pub use links::{are_legacy as links_are_legacy, ends as links, unlinked};
pub use mounts::{Missing, mounts, subpath};
pub use namespaces::{Network, namespaces, network};
pub use network::{Plug, addresses, netns};
pub use prepare::{Init, Preparer};
pub use rights::Confinement;
pub use seccomp::Profiles;
pub use start::{Described, Start, Stdin, abandon, clear, open_gate, to_gate};
pub use tmpfs::take_modes as take_tmpfs_modes;

use crate::error::{Error, system};

/// Runs what may wait for the disk or the kernel away from the asynchronous threads.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(e) => Err(system(format!("a worker ended: {e}"))),
    }
}
