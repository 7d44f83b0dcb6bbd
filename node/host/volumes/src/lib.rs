//! The volumes of one node: which exist, who uses them, their mounts, and their contents as streams for backups and moves.
//!
//! [`VolumeTable`] holds the state; `drivers/volumes` stores local volumes, and plugins store the others. The crate knows
//! containers only through [`Containers`], and never decides where a cluster's data belongs.
//!
//! Called by `node/host/engine`, and through [`Volumes`] by `api/http` and `node/cluster/tasks`.

mod api;
pub mod browse;
mod containers;
mod data;
mod docker_paths;
mod error;
mod failed_disks;
mod folder;
mod host_paths;
mod locks;
mod mount_journal;
mod mounted;
mod naming;
mod origin;
pub mod pipe;
mod plugin;
mod prune;
mod reach;
mod restarts;
mod restore;
mod space;
mod standby;
mod survey;
mod table;
mod task_options;
mod traces;
mod transfer;
mod unmount;
mod version;
mod versions;

pub use api::Volumes;
pub use containers::{Container, Containers, Events, Mounts};
pub use docker_paths::bind_source;
pub use folder::Folder;
pub use locks::Hold;
pub use mounted::Lease;
pub use plugin::Foreign;
pub use prune::ServiceVolumes;
pub use reach::Reach;
pub use shoal_node_drivers_volumes::Staged;
pub use space::is_full;
pub use standby::{CopySpec, RestoreReports, Round, StandbyPoint, Standbys};
pub use table::{ANONYMOUS, LOCAL, VolumeRequest, VolumeTable};
pub use versions::{NewCopy, Restoring, SQLITE_JOURNALS, Wanted};

/// 64 hex digits: the name of an anonymous volume, or of a user that is no container.
fn new_id() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}
