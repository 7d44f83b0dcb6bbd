//! Starting a process: what a container's record, or a build's step, comes to is one value ([`Start`]), which is started here.
//!
//! ```text
//!   addresses ─┬─ network namespace made ────────┬─ veths attached ───────┐
//!              └─ identity, files, specification ─┴─ shim and process made ─┴─ gate opened: exec
//! ```
//! What can go at the same time goes at the same time; the process waits at its gate until its network is there.

mod container;
mod daemon_userns;
mod devices;
pub(crate) mod environment;
mod exec;
mod executable;
mod files;
mod granted;
mod host_check;
mod identity;
pub(crate) mod image_mount;
mod links;
mod mounts;
mod namespaces;
mod network;
mod preflight;
mod prepare;
pub(crate) mod requests;
mod rights;
mod seccomp;
pub mod second_server;
mod start;
mod task_files;
mod task_leases;
mod tmpfs;

pub use container::{Request, Starter};
pub use daemon_userns::adapt as adapt_to_userns;
pub use devices::{all as all_devices, asked as requested_devices};
pub use exec::{ExecRequest, exec_process, exec_user};
pub use files::{HOSTNAME, HOSTS, RESOLV_CONF, networks_changed, replace_resolv_conf, write as write_files};
pub use identity::{Source, owner};
pub use links::{ends as links, unlinked};
pub use mounts::{Missing, mounts};
pub use namespaces::{Network, namespaces, network};
pub use network::{Plug, addresses, netns};
pub use prepare::{Init, Preparer};
pub use rights::Confinement;
pub use seccomp::Profiles;
pub use start::{Described, Start, Stdin, abandon, clear, open_gate, to_gate};
pub(crate) use task_files::file_mount;
pub use task_files::{Supplied, TaskFiles};
pub use task_leases::{SuppliedLease, TaskLeases};
pub use tmpfs::take_modes as take_tmpfs_modes;
