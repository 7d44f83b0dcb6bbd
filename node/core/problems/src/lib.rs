//! The rules that say what is wrong with a cluster or a host, and when and how a webhook is notified.
//!
//! ```text
//! on each node     containers, host ─▶ NodeReport ─┐
//! on the leader    nodes, services ─▶ replicas ────┴▶ list ─▶ tracker (one per webhook) ─▶ message
//!                  backups, standbys, ingress ───────▲
//! ```
//! A problem's reason is built from fixed words, names and numbers. An error's own text may quote a command or a password,
//! so it goes into the detail. No clock and no I/O. Called by `node/monitoring/problems`.

mod advice;
mod backups;
mod codes;
pub mod containers;
mod history;
pub mod host;
mod ingress;
mod left_data;
mod list;
pub mod message;
pub mod networks;
mod nodes;
mod repeats;
mod replicas;
mod routes;
mod services;
mod sharing;
mod standbys;
#[cfg(test)]
mod tests;
pub mod tracker;
mod unleased;
mod unprotected;
pub mod unsaved;

pub use backups::Backups;
pub use list::{ClusterView, Input, Response, list};
pub use unprotected::{changed_mount, ended_backup};
