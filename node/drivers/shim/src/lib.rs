//! The conversation between the engine and the one small process kept per container (`shoal-shim`).
//!
//! This crate is the protocol: what is launched ([`Launch`]), what may be asked of a running shim ([`Request`],
//! [`Reply`], [`Notice`]), how it is framed ([`frame`]), and how an exit is recorded so that it outlives both
//! processes ([`Exit`]). With the feature `client` it also holds the tokio client that the engine calls
//! ([`Launcher`], [`Shim`]). It never decides when a container starts, stops or restarts, and it never imports
//! another driver. Callers: `node/host/engine` (client) and `node/shim` (the protocol only, without tokio).
//!
//! ```text
//! engine ── posix_spawn, socketpair ──▶ shim ── clone3 ──▶ container
//!        ── run_dir/shim.sock ───────▶   (control, attach and exec connections, any number)
//!        ── run_dir/lease.sock ──────▶   (renewals, if the container has a lease)
//!        ── run_dir/freezer.sock ────▶   (freezes, if the container has a watchdog)
//!        ◀── exit_file ──────────────    (fsynced before anybody is told)
//! ```

#[cfg(feature = "client")]
mod client;
mod exit;
pub mod fds;
pub mod frame;
mod freezer;
mod launch;
mod lease;
mod message;
#[cfg(test)]
mod mutated;

#[cfg(feature = "client")]
pub use client::{Error, ExecHandle, Found, FreezeState, Hold, Launcher, Shim, raise_descriptors};
pub use exit::{Exit, FALLBACK_EXIT_NAME, read_exit, write_exit};
pub use freezer::{FREEZER_SOCKET_NAME, FreezerReply, FreezerRequest};
pub use launch::{CgroupName, IDLE_INIT, Launch, LogTarget, Netns, Rootfs, Runtime};
pub use lease::{LEASE_EXPIRED, LEASE_SOCKET_NAME, Lease, boot_time};
pub use message::{
    Attach, ECHO_FDS, Exec, LogState, Message, Notice, Reply, Request, Running, SOCKET_NAME, STATE_NAME,
    StartError, Status, Target, start_ticks,
};
