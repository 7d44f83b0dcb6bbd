//! The rules of the HTTPS ingress that the leader's step applies. The others are in `core/ingress`.

mod backends;
mod claims;
pub mod guards;
mod handover;
mod proxies;
pub mod unguarded;

pub use backends::{backend, port};
pub(crate) use backends::{is_failing, is_outdated, still_using};
pub use claims::{Conflict, conflict, conflict_with, grantable, is_stopped, requested, stack, wildcard_of};
pub(crate) use claims::{grant, is_routed};
pub use proxies::{enabled, is_named, proxy_nodes, runs_proxy, secret_certificate_id};
