//! The state that all operations of the store share.

use std::fs::File;
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use crate::gc::Collector;
use crate::mount::Mount;
use crate::partial_downloads::PartialDownloads;
use crate::paths::Paths;
use crate::state::State;
use crate::sync_layers::SyncSchedule;
use crate::trash::Trash;

/// Called with the name of each step that a crash could follow. Tests stop the process there.
pub type FaultHook = Arc<dyn Fn(&'static str) + Send + Sync>;

pub struct Store {
    pub paths: Paths,
    pub state: Mutex<State>,
    /// Held while layers and holds get their names.
    pub(crate) writing: Mutex<()>,
    /// Held while content is brought to the disk and named: who finds nothing to sync has waited for who did it.
    pub(crate) syncing: Mutex<()>,
    /// See [`Store::exclude_collections`]. Taken before every other lock.
    pub(crate) collecting: Mutex<()>,
    /// Held for a whole sync of layers: the kernel reports a failure to only one caller, and a layer is marked only once.
    pub(crate) syncing_layers: Mutex<()>,
    pub(crate) sync_schedule: Mutex<SyncSchedule>,
    /// Open from the beginning on: it hears of each failure of the disk since then.
    pub(crate) filesystem: File,
    /// The one that all of it is in.
    pub(crate) mount: Option<Mount>,
    pub(crate) trash: Trash,
    pub(crate) fault: Option<FaultHook>,
    /// Whoever knows what images keep.
    pub(crate) collector: OnceLock<Weak<dyn Collector>>,
    pub partial_downloads: PartialDownloads,
}

impl Store {
    pub fn step(&self, name: &'static str) {
        if let Some(fault) = &self.fault {
            fault(name);
        }
    }
}

impl std::fmt::Debug for Store {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Store")
            .field("paths", &self.paths)
            .finish_non_exhaustive()
    }
}
