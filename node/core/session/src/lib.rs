//! Sessions and heartbeats, as state machines.
//!
//! ```text
//! agent                              any manager                    leader
//! Search  which manager to try ─▶    Relay  admits and ends   ─▶    Relay ─ Update ─▶ core/cluster::liveness
//! Pulse   when to beat or leave             sessions, reports
//! Orders  whether it may start tasks
//! ```
//! All timeouts are in [`Timing`]. Never a clock, a socket or a random source: `now` is the host's uptime, and `random` a number
//! from 0 to 1. Called by `node/cluster/agent`, `node/cluster/manager` and `tests/sim`.

pub mod boot;
mod orders;
mod pulse;
pub mod relay;
mod search;
mod timing;

pub use orders::{Orders, Stale};
pub use pulse::{Beat, Pulse};
pub use search::{Next, Search};
pub use timing::Timing;
