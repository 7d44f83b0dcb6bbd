//! One node's Docker: containers, execs, images, networks, volumes, events and the system, as small services that each
//! hold only what they use. `api/http` calls them through the traits of `api/backend`; the cluster's agent and tests
//! call them directly.
//!
//! Each container has one actor (`containers/actor`), which asks `core/host::lifecycle` what to do and has the drivers
//! do it. What survives is in each container's own directory; what runs is read back from the kernel and its shims at
//! every start. The engine never decides policy or speaks HTTP. Of a cluster it knows only networks and tasks.
//!
//! ```text
//!   containers/  one verb per file, actor/, record (on disk), registry (who is there)
//!   launch/      one start: identity, mounts, files, rights, specification, the order of things
//!   steps/       one process without a container, for builds
//!   rootfs/      a container's files as clients see them: cp, export, diff, commit
//!   execs/ images/ networks/ volumes/ system/   events   home (the data root)
//! ```

mod backing_fs;
mod clock;
mod config;
mod containers;
mod control_groups;
mod engine;
mod error;
mod events;
mod execs;
mod files;
mod flight;
mod home;
mod host;
mod ids;
mod images;
mod launch;
mod logging;
mod metrics;
#[cfg(test)]
mod mutated;
mod networks;
mod patterns;
mod rootfs;
mod roots;
mod runtimes;
pub mod steps;
mod subids;
mod system;
mod volumes;

pub use config::{
    Bridge, Config, DEFAULT_BRIDGE, Defaults, ImageGc, Live, OWN_RUNTIMES, Proxies, Runtime, SeccompDefault,
};
pub use containers::{Containers, Handle, Supplied, TaskFiles, View, stop_without_daemon};
pub use engine::Engine;
pub use events::Events;
pub use execs::Execs;
pub use home::{Error as HomeError, Home};
pub use images::{Exchange, ImagesService, ServiceImages};
pub use logging::check as check_log_options;
pub use metrics::{ACTIONS, BOUNDS, Histogram, Metrics, Reading};
pub use networks::{
    AttachRequest, Attached, Cluster, ClusterNetworks, Found, GATEWAY_BRIDGE, Grant, NameFilter, Networks,
    OverlayNetwork, OverlayNetworks, PruneFilter, SWARM_SCOPE_LABEL, unknown_network_driver,
};
pub use system::{SERVER_VERSION, System};
pub use volumes::Volumes;
