//! `shoal swarm up`: what keeps hosts from forming a cluster, and the address and role of each.

pub mod addresses;
pub mod checks;
pub mod firewall;
pub mod replacement;
#[cfg(test)]
mod replacement_tests;
mod report;
pub mod roles;
mod survey;
#[cfg(test)]
mod tests;

pub use report::Report;
pub use survey::{CONTROL_PORT, Server, Survey, control_host, is_down};
