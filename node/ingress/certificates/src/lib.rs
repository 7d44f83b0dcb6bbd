//! Obtains the certificates of the HTTPS ingress, from an ACME server or the internal CA. It runs on the leader.
//!
//! ```text
//! leader ⇄ core/ingress/certificates: plan
//!   ├─▶ internal, dns
//!   └─▶ order, renewal_info ─▶ account ─▶ transport ─▶ the CA
//! ```
//! Every step of an order is in Raft before the next begins, so a new leader continues it. It never contacts a proxy: challenges
//! and certificates reach the nodes through their sessions. `node/daemon` passes it to the manager.

mod account;
mod dns;
mod error;
mod internal;
mod key;
mod leader;
mod order;
mod renewal_info;
mod store;
mod transport;

pub use leader::Certificates;
