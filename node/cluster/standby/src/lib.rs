//! This node's part in standby copies: it sends points of its volumes, holds other nodes' copies, and carries out promotions.
//!
//! ```text
//! managers ── orders ──▶ supervisor: stores them, and runs a worker for each ── reports ──▶ managers
//!
//! owner ─┬─ send ───── changed blocks ────▶ receive ── holder
//!        └─ leases ─── own connection ────▶ host
//! ```
//! Copies and renewals follow the stored orders, so they continue without managers. `core/cluster/standby` makes the decisions,
//! `node/host/points` captures the data, and `node/host/volumes` stores it. `node/daemon` hands [`StandbyService`] to the membership.

mod frames;
mod health;
mod holder;
mod host;
mod last_round;
mod leases;
mod node;
mod owner;
mod problem;
mod receive;
pub mod renewer;
mod restores;
mod send;
mod stored_point;
mod succession;
mod supervisor;
mod switch;
mod worker;

pub use host::StandbyService;
pub use node::Config;
