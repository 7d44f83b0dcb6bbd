//! The decisions of a daemon that an ordinary user runs: its paths, ids and cgroups, and the conditions that the host must meet.
//!
//! The daemon and the CLI share them. The host is read only through [`Host`].

pub mod cgroups;
mod conditions;
mod host;
pub mod ids;
mod paths;
#[cfg(test)]
mod tests;
pub mod units;

pub use conditions::{Problem, check, user_namespace_refused};
pub use host::{Host, User};
pub use paths::{Paths, UserDirectories};
