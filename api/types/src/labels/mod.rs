//! Shoal's own labels.

mod keys;

pub use keys::*;
