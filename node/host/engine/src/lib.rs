//! One node's Docker: containers, execs, images, networks, volumes, events and the system, as small services that each
//! hold only what they use. `api/http` calls them through the traits of `api/backend`; the cluster's agent and tests
//! call them directly.
//!
//! Each container has one actor (`containers/actor`), which asks `core/host::lifecycle` what to do and has the drivers
//! do it. What survives is in each container's own directory; what runs is read back from the kernel and its shims at
//! every start. The engine never decides policy or speaks HTTP. Of a cluster it knows only networks and tasks.
//!
//! ```text
//!   system/      info, version, events, disk usage
//!   pods/        sandboxes and their containers, for node/host/cri
//!   containers/  one operation per file, and actor/
//!   execs/       processes in running containers
//!   steps/       one process without a container, for builds
//!   rootfs/      a container's files as clients see them
//!   launch/      one start: identity, mounts, files, rights, specification
//!   images/ volumes/ logging/ networks
//!   state/       records on disk, handles to the actors, the registry
//!   events, home (the data root), reserve, config
//! ```
//! A module imports only modules that are listed below it; `tests/imports` refuses cycles.

mod backing_fs;
mod blocking;
mod clock;
mod config;
mod containers;
mod control_groups;
mod engine;
mod error;
mod events;
mod execs;
mod files;
mod filters;
mod flight;
mod home;
mod host;
mod ids;
mod images;
mod launch;
mod limits;
mod logging;
mod metrics;
#[cfg(test)]
mod mutated;
mod networks;
pub mod pods;
mod processes;
mod project_files;
mod reserve;
mod restrictions;
mod rootfs;
mod roots;
mod runtimes;
mod selinux;
mod shared_folders;
mod state;
pub mod steps;
mod subids;
mod system;
mod version;
mod views;
mod volumes;

pub use config::{Config, Defaults, ImageGc, Live, OWN_RUNTIMES, Proxies, Runtime, SeccompDefault};
pub use containers::{Containers, FreezeBroken, Frozen, Reading, UsageCache, stop_without_daemon};
pub use engine::Engine;
pub use events::Events;
pub use execs::{ExecKind, Execs};
pub use home::{Error as HomeError, Home};
pub use images::{Exchange, ImagesService, NeededImages, ServiceImages};
pub use launch::{Supplied, SuppliedLease, TaskFiles};
pub use logging::check as check_log_options;
pub use networks::{NameFilter, Networks, PruneFilter};
pub use processes::{NewProcess, Processes};
pub use shoal_node_drivers_cgroup::{Stats as CgroupStats, Usage};
pub use shoal_node_drivers_network::Counters;
pub use shoal_node_drivers_shim::{LEASE_EXPIRED, Lease};
pub use shoal_node_networks::{
    AttachRequest, Attached, Bridge, Cluster, ClusterNetworks, DEFAULT_BRIDGE, Found, GATEWAY_BRIDGE, Grant,
    OverlayNetwork, OverlayNetworks, SWARM_SCOPE_LABEL, fallback_resolver, gateway_bridge_request,
};
pub use shoal_node_volumes::{Hold as VolumeHold, ServiceVolumes};
pub use state::{Handle, Owner, View};
pub use system::System;
pub use version::SERVER_VERSION;
pub use volumes::Volumes;
