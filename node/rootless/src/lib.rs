//! Lets an ordinary user run the daemon.
//!
//! ```text
//!   host's network namespace            │ engine's network namespace
//!   shoald: API, pulls, cluster ────────┼─▶ bridges, nftables, shims, containers
//!   published ports ──▶ shoal-holder ───┼─▶ a container, with the client's address
//!   other hosts ◀────── pasta ◀─────────┼── tap0
//! ```
//!
//! All these processes share a user and a mount namespace, which the daemon creates or joins before it starts threads. The holder
//! keeps the namespaces, the ports and pasta while no daemon runs. Only `node/daemon` calls this crate.

mod cgroups;
pub mod holder;
mod id_record;
mod login;
mod namespaces;
mod node;
mod ports;
mod processes;
mod protocol;
mod run_dir;
mod supervisor;

pub use login::Login;
pub use node::{Node, Options};
