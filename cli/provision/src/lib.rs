//! Installs Shoal on hosts over ssh, for `shoal swarm up` and `shoal swarm upgrade`.
//!
//! A [`Host`] is one connection of the system's `ssh`, with a root shell at its end. A [`Release`] is a folder or URL with packages.
//! The decisions are in `node/core/provision`. Each run reads the hosts' state again.

mod api;
pub mod doctor;
mod download;
mod host;
mod install;
mod release;
mod ssh;
pub mod up;
pub mod upgrade;

pub use api::Refused;
pub use host::{Host, all};
pub use install::Unpacked;
pub use release::Release;
pub use ssh::{Output, resolve};
