//! What a node reports about itself: metrics and service discovery for Prometheus, its status, and an hour of each
//! container's resource usage.
//!
//! ```text
//! server      /metrics and /targets, on --metrics-addr and on the socket for metrics plugins
//! host        the engine, the disk and the daemon's process     containers  cAdvisor's metrics; details, slow: the costly ones
//! history     a sample every 10 s while any container runs      targets     the nodes, for Prometheus
//! ```
//! It only reads, and stores nothing on disk. Other crates count into `node/drivers/metrics`, and `node/cluster/membership` adds the
//! cluster's figures. `api/http` merges the status and the history of several nodes. Opened by `node/daemon`.

mod backups;
mod containers;
mod details;
mod history;
mod host;
mod monitor;
mod server;
mod slow;
mod targets;
mod usage;

pub use monitor::{Config, Monitor};
