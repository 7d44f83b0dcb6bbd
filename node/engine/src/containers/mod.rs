//! Containers of this node: one verb per file. A verb finds the container, asks its actor, and says a refusal in
//! Docker's words; what is merely read comes from the actor's published view.
//!
//! Verbs that need more than the list of containers have a part of their own with just that: [`Creator`] makes containers,
//! [`Describer`] shows them, [`Files`] opens what is in them, [`actor::Services`] is what their actors work with.

mod actor;
mod api;
mod attach;
mod create;
mod defaults;
mod describer;
mod detach;
mod directories;
mod handle;
mod host_shutdown;
mod image_config;
mod inherited;
mod inspect;
mod kill;
mod limits;
mod list;
mod logs;
mod modes;
mod mount_checks;
mod mounts;
mod pause;
mod prune;
mod record;
mod recover;
mod registry;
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
mod summary;
mod task_files;
mod top;
mod update;
mod validate;
mod wait;

pub use actor::{Input, Services};
pub use attach::Waiting;
pub use create::Creator;
pub use describer::Describer;
pub use detach::{Detachable, Keys};
pub use directories::Directories;
pub use handle::{Handle, View};
pub use host_shutdown::stop_without_daemon;
pub use image_config::merge as merge_image_config;
pub use limits::{discard_unsupported, with_devices};
pub use mounts::{in_use as volume_in_use_error, volume_in_use};
pub(crate) use prune::until;
pub use record::{EXIT, MountRecord, Record, Run};
pub use registry::Registry;
pub(crate) use task_files::file_mount;
pub use task_files::{Supplied, TaskFiles};
pub use validate::Checks;

use crate::events::Events;
use crate::rootfs::Files;
use shoal_node_drivers_images::Images;
use std::collections::BTreeMap;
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
    /// Records and bytes of output that no log could keep since this daemon started: for the metrics.
    pub fn lost_output(&self) -> (u64, u64) {
        self.actors.logs.lost()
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

/// What an event says about a container: its image, name and labels.
pub(crate) fn attributes(record: &Record) -> BTreeMap<String, String> {
    let mut out: BTreeMap<String, String> = record.config.labels.clone().into_map();
    out.insert("image".into(), record.config.image.clone());
    out.insert("name".into(), record.name.clone());
    out
}
