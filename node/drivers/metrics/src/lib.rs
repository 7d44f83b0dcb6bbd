//! The daemon's one registry of Prometheus metrics.
//!
//! A crate declares its metrics in a `static` that it initializes when it opens, with [`counter`], [`Counters`], [`Timer`]
//! or [`Timers`]. Values that are cheaper to read than to track are added to a [`Scrape`] instead. While metrics are off a
//! counter costs an atomic addition, and a timer an atomic load.
//!
//! It has no thread and no socket: `node/monitoring/monitor` serves the text.

mod labels;
mod registry;
mod scrape;
mod text;

pub use labels::Labels;
pub use prometheus_client::metrics::counter::Counter;
pub use registry::{Counters, REQUEST_BUCKETS, Timer, Timers, counter, enable};
pub use scrape::{CONTENT_TYPE, Scrape};
pub use text::Text;
