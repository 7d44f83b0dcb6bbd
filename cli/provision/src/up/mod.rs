//! `shoal swarm up`: a [`Plan`] is made without changing any host, and then applied.

mod apply;
mod firewall;
mod plan;
mod ports;
pub mod probe;
mod rejoin;
mod replace;
mod retry;
mod survey;

pub use plan::{Options, Plan};
