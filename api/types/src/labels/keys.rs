//! The keys of Shoal's labels.

/// Service: `sticky`, `strict` or `none`.
pub const VOLUME_AFFINITY: &str = "shoal.volumes.affinity";
/// Service: its volumes and writable host paths have one copy, and other services with the same value may write to them too.
pub const VOLUME_GROUP: &str = "shoal.volumes.group";
/// Service: run on the node of this volume or host path, without mounting it.
pub const VOLUME_FOLLOW: &str = "shoal.volumes.follow";
/// Service: `replicas` lets its own tasks write to a volume at the same time, `true` any tasks.
pub const VOLUME_SHARED: &str = "shoal.volumes.shared";
/// Service: host paths that show the same files on all nodes, with commas between them.
pub const SHARED_PATHS: &str = "shoal.volumes.shared-paths";
/// Service: `true` makes its tasks behave like Compose's containers. It replaces no running task.
pub const COMPOSE: &str = "shoal.compose";
/// Container label of a service: use the network namespace of this service's task, and run on its node.
pub const NETWORK_OF: &str = "shoal.network-of";
