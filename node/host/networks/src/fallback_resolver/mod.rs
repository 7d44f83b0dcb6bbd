//! `shoal-resolver`: a second process of the daemon's program, which responds to the containers' DNS queries while the daemon is
//! stopped or hangs.
//!
//! ```text
//!   daemon ── feed ── sockets, zones, heartbeats ──▶ process: reads the sockets while the feed is silent or closed
//!   next daemon ── handover ── "I serve these containers" ──▶ process: drops them, and exits after the last
//! ```
//! It responds with the daemon's own `ResolverView`. Each daemon starts its own, so only the handover crosses releases.

mod feed;
mod handover;
mod message;
mod process;

pub use process::{is_invoked, run};

use crate::table::NetworkTable;
use shoal_api_backend::{Error, Result};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};

/// In the exec root.
const DIRECTORY: &str = "resolvers";

/// The table's connection to the thread of the feed.
pub(crate) struct Handle {
    changes: SyncSender<()>,
    has_predecessor: Arc<AtomicBool>,
}

impl NetworkTable {
    /// Runs a fallback resolver from the first container with names on. The program must call [`run`] if [`is_invoked`].
    pub fn keep_fallback_resolver(&self, exec_root: &Path) -> Result<()> {
        let directory = exec_root.join(DIRECTORY);
        let predecessors = handover::Predecessors::find(&directory);
        let has_predecessor = predecessors.are_running.clone();
        let (changes, changed) = sync_channel(1);
        let table = Arc::downgrade(&self.inner);
        std::thread::Builder::new()
            .name("names-feed".into())
            .spawn(move || feed::run(&table, &changed, &directory, predecessors))
            .map_err(|e| Error::internal(e).context("start the thread of the fallback resolver"))?;
        let _ = self.inner.fallback.set(Handle {
            changes,
            has_predecessor,
        });
        Ok(())
    }

    /// Whether an earlier daemon's fallback resolver still serves containers.
    pub fn has_earlier_resolver(&self) -> bool {
        let handle = self.inner.fallback.get();
        handle.is_some_and(|handle| handle.has_predecessor.load(Ordering::Relaxed))
    }

    /// Records the container's first process. The fallback resolver serves the container until that exits.
    pub fn set_process(&self, container: &str, pid: u32) {
        if let Some(held) = self.inner.state.lock().allocations.get_mut(container) {
            held.pid = Some(pid);
        }
        self.names_changed();
    }

    /// Call it after each change of a zone or a resolver.
    pub(crate) fn names_changed(&self) {
        if let Some(handle) = self.inner.fallback.get() {
            // A full channel holds the same notice already.
            let _ = handle.changes.try_send(());
        }
    }
}
