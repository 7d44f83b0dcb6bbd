//! Shoal's own labels: their keys, the table that defines them, and a typed view of a service's.

mod backup;
mod definition;
mod http;
mod keys;
mod options;
mod read;
mod standby;
mod table;
#[cfg(test)]
mod tests;

pub use backup::*;
pub use definition::{Label, Level, Place, Values};
pub use http::*;
pub use keys::*;
pub use options::{Affinity, ServiceOptions, Shared};
pub use read::invalid;
pub use standby::*;
pub use table::ALL;
