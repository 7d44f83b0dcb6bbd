//! `shoal swarm up`: a [`Plan`] is made without changing any host, and then applied.

mod apply;
mod plan;
mod ports;
pub mod probe;

pub use plan::{Options, Plan};
