//! Containers of this node: one verb per file. A verb finds the container, asks its actor, and says a refusal in
//! Docker's words; what is merely read comes from the actor's published view.
//!
//! Verbs that need more than the list of containers have a part of their own with just that: [`Creator`] makes containers,
//! [`Describer`] shows them, [`Files`] opens what is in them, [`actor::Services`] is what their actors work with.

mod actor;
mod api;
mod archive;
mod attach;
mod changes;
mod commit;
mod create;
mod data;
mod defaults;
mod describer;
mod directories;
mod export;
mod freeze;
mod host_shutdown;
mod image_config;
mod inspect;
mod interruption;
mod kill;
mod leases;
mod limits;
mod list;
mod logs;
mod modes;
mod mounts;
mod pause;
mod prune;
mod recover;
mod recreate;
mod remove;
mod rename;
mod resize;
mod restart;
mod save_states;
mod shutdown;
mod signal_readiness;
mod sockets;
mod start;
mod stats;
mod stop;
mod storage_probe;
mod summary;
mod task_volumes;
mod top;
mod update;
mod usage;
mod validate;
mod volume_writes;
mod wait;

pub use actor::Services;
pub use create::Creator;
pub use describer::Describer;
pub use directories::Directories;
pub use freeze::{FreezeBroken, Frozen};
pub use host_shutdown::stop_without_daemon;
pub use usage::{Reading, UsageCache};
pub use validate::Checks;

use crate::events::Events;
use crate::launch::TaskFiles;
use crate::rootfs::Files;
use crate::state::{Handle, Registry};
use shoal_node_core_host::restrictions::Restrictions;
use shoal_node_drivers_images::Images;
use std::sync::Arc;

/// The verbs. Cheap to clone.
#[derive(Clone)]
pub struct Containers {
    pub(crate) registry: Registry,
    pub(crate) events: Events,
    pub(crate) images: Images,
    pub(crate) files: Arc<Files>,
    pub(crate) creator: Arc<Creator>,
    pub(crate) describer: Arc<Describer>,
    pub(crate) actors: Arc<Services>,
}

impl Containers {
    /// Releases reserved space if the disk is full, for a write that a task's start depends on.
    pub async fn make_room(&self) {
        self.actors.starter.reserve.make_room().await;
    }

    /// The current restrictions, if this host is rootless.
    pub fn restrictions(&self) -> Option<Restrictions> {
        let at_start = self.creator.checks.confinement.host.restrictions.clone()?;
        Some(Restrictions {
            port_min: crate::restrictions::port_min(),
            ..at_start
        })
    }

    /// Files for containers of services' tasks.
    pub fn task_files(&self) -> TaskFiles {
        self.actors.starter.preparer.task_files.clone()
    }

    /// Finds a container by id, name or the start of an id.
    pub fn get(&self, reference: &str) -> crate::error::Result<Handle> {
        self.registry.get(reference)
    }
}
