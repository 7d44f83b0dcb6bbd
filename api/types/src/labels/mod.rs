//! Shoal's own labels: their keys, the table that defines them, and a typed view of a service's.

mod definition;
mod keys;
mod options;
mod table;
#[cfg(test)]
mod tests;

pub use definition::{Label, Level, Place, Values};
pub use keys::*;
pub use options::{Affinity, ServiceOptions, Shared};
pub use table::ALL;
