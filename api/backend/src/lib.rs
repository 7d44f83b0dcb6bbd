//! What a Docker Engine can do, as narrow traits: one per resource, object-safe, no HTTP.
//!
//! `api/http` calls them; the engine implements the node's half, the manager the cluster's half. An implementation
//! that lacks an operation says so itself ([`Error::not_implemented`]). Nothing here acts by itself.

mod audit;
mod authorization;
mod backup_jobs;
mod backups;
mod build;
mod caller;
mod containers;
mod dashboard;
mod error;
mod execs;
mod forwarding;
mod images;
mod ingress;
mod listed;
pub mod log_details;
mod log_lines;
mod monitor;
mod moves;
mod networks;
mod plugins;
mod problems;
mod project_files;
mod remote;
mod stacks;
mod standbys;
mod stream;
mod swarm;
mod system;
mod trust;
mod user_agent;
mod users;
mod volume_records;
mod volumes;

pub use audit::{Audit, ReadAudit};
pub use authorization::{Authorizer, Call, CallAnswer};
pub use backup_jobs::BackupJobs;
pub use backups::Backups;
pub use build::*;
pub use caller::Caller;
pub use containers::*;
pub use dashboard::{Dashboard, Tunnel};
pub use error::{Class, Error, Result};
pub use execs::*;
pub use forwarding::{Forwarding, LocalOnly, Route};
pub use images::*;
pub use ingress::{Ingress, IngressLog};
pub use listed::Listed;
pub use log_lines::{LogLine, LogSplitter};
pub use monitor::{Monitor, ReadHistory};
pub use moves::{ReplicaMoves, VolumeData};
pub use networks::*;
pub use plugins::{Plugins, PullPlugin};
pub use problems::Problems;
pub use project_files::ProjectFiles;
pub use remote::*;
pub use stacks::Stacks;
pub use standbys::Standbys;
pub use stream::{Attached, BoxStream, Duplex};
pub use swarm::*;
pub use system::*;
pub use trust::Trust;
pub use user_agent::{user_agent, with_user_agent};
pub use users::Users;
pub use volume_records::VolumeRecords;
pub use volumes::*;

pub use bytes::Bytes;

/// The version of the API that a caller speaks; implementations need it only where behaviour differs, not fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ApiVersion {
    pub major: u16,
    pub minor: u16,
}

impl ApiVersion {
    pub const MIN: Self = Self::new(1, 24);
    pub const MAX: Self = Self::new(1, 57);
    pub const fn new(major: u16, minor: u16) -> Self {
        Self { major, minor }
    }
    /// Whether the caller speaks at least `1.minor`.
    pub const fn at_least(self, minor: u16) -> bool {
        self.major > 1 || (self.major == 1 && self.minor >= minor)
    }
}

impl Default for ApiVersion {
    fn default() -> Self {
        Self::MAX
    }
}

impl std::fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl std::str::FromStr for ApiVersion {
    type Err = ();
    fn from_str(text: &str) -> std::result::Result<Self, ()> {
        let (major, minor) = text.split_once('.').ok_or(())?;
        Ok(Self {
            major: major.parse().map_err(drop)?,
            minor: minor.parse().map_err(drop)?,
        })
    }
}
