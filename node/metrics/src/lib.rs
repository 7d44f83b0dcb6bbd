//! The daemon's one registry of Prometheus metrics.
//!
//! A crate declares its metrics in a `static` that it initializes when it opens, with [`counter`], [`Timer`] or, for any
//! other type of `prometheus-client`, [`register`]. Values that are cheaper to read than to track are added to a
//! [`Scrape`] instead. While metrics are off a counter costs an atomic addition, and a timer an atomic load.
//!
//! It has no thread and no socket: `node/daemon` serves the text.

mod registry;
mod scrape;

pub use prometheus_client::metrics::counter::Counter;
pub use registry::{Timer, counter, enable, register};
pub use scrape::{CONTENT_TYPE, Labels, Scrape};
