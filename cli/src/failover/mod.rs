//! A cluster's context knows all managers, and connects to the next one if its server is down or reaches no leader.
//!
//! The server that the user chose is the context's home. `record` is what the context stores, `scope` decides which
//! commands may run on another server, and `select` connects.

mod record;
mod scope;
mod select;

pub use record::{last_server, reset, servers, set_enabled};
pub use scope::Scope;
pub use select::{connect, describe_cluster, has_alternatives, learn, reaches_leader, reconnect};
