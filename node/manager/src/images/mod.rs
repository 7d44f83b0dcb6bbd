//! Resolves the image names of services. `core/cluster::images` decides; this module queries the nodes and stores the result.
//!
//! A request that deploys a name tries for a moment (`deploy`). What it cannot resolve is stored as pending, and the leader
//! continues in the background (`background`).

mod adopt;
pub(crate) mod background;
pub(crate) mod deploy;
mod lookup;
mod queries;
mod slow_registries;

pub(crate) use queries::{ImageQueries, query_own_sessions};
