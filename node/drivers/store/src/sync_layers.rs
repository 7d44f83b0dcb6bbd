//! Syncs unpacked layers to disk in the background, after the request that brought them has returned.
//!
//! Until then their blobs, which are on the disk, stand for them: who opens the store after a power cut unpacks them again
//! (`restore`). So nobody waits for thousands of small files, nor for what containers write to the same disk.

use std::fs::{self, File};
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use shoal_node_core_image::{Digest, Error, Result};

use crate::Store;
use crate::layers::{SYNCED, UNSYNCED};
use crate::state::{LayerSync, State};

/// Nothing new for so long: who has brought images then has the machine for a first start.
const QUIET: Duration = Duration::from_secs(5);
/// What comes all the time is not waited for longer. A start after a power cut unpacks no more than comes in so long.
const MOST: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub struct SyncSchedule {
    /// Set while a thread waits or syncs.
    running: bool,
    /// When the last layer came, if one has since the last sync began.
    last: Option<Instant>,
}

impl Store {
    pub fn has_unsynced_layers(&self) -> bool {
        !self.state.lock().unsynced_layers.is_empty()
    }

    /// All unpacked layers that are in the store are on the disk then.
    pub fn sync_layers(&self) -> Result<()> {
        let _syncing = self.syncing_layers.lock();
        let made = {
            let state = self.state.lock();
            let made = state.unsynced_layers.iter().filter_map(|(chain, how)| match how {
                LayerSync::Pending(made) => Some((chain.clone(), made.clone())),
                LayerSync::Refused | LayerSync::Deferred(_) => None,
            });
            made.collect::<Vec<_>>()
        };
        if !made.is_empty() {
            // Who finds a layer on the disk must find its blob there.
            self.sync_blobs()?;
            let synced = rustix::fs::syncfs(&self.filesystem);
            self.step("layers-synced");
            self.mark_synced(made, synced.map_err(Into::into));
        }
        let state = self.state.lock();
        let refused = state
            .unsynced_layers
            .iter()
            .find(|(_, how)| !matches!(how, LayerSync::Pending(_)));
        match refused {
            Some((chain, _)) => {
                state.check_unpacked(&self.paths, Some(chain))?;
                let why = io::Error::other(
                    "the disk reported an error; the layer will be unpacked again at the next start",
                );
                Err(Error::storage("sync layer", &self.paths.layer(chain), why))
            }
            None => Ok(()),
        }
    }

    /// Tells of layers that they are on the disk, so that it is known after a power cut, or that they may never be: a second
    /// sync would succeed without them.
    pub fn mark_synced(&self, layers: Vec<(Digest, Arc<()>)>, synced: io::Result<()>) {
        for (chain, made) in layers {
            let directory = self.paths.layer(&chain);
            let (before, after) = (directory.join(UNSYNCED), directory.join(SYNCED));
            // It may have been collected since, and even have come again.
            let same = |state: &State| {
                let now = state.unsynced_layers.get(&chain);
                matches!(now, Some(LayerSync::Pending(now)) if Arc::ptr_eq(now, &made))
            };
            let told = {
                let state = self.state.lock();
                match &synced {
                    _ if !same(&state) => continue,
                    Ok(()) => fs::rename(&before, &after),
                    Err(error) => {
                        let _ = fs::remove_file(&before);
                        Err(io::Error::new(error.kind(), error.to_string()))
                    }
                }
            };
            let told = told.and_then(|()| File::open(&directory)?.sync_all());
            let mut state = self.state.lock();
            if same(&state) {
                match told {
                    Ok(()) => drop(state.unsynced_layers.remove(&chain)),
                    Err(error) => {
                        tracing::warn!(
                            "could not mark layer {chain} as synced; the next start unpacks it again: {error}"
                        );
                        state.unsynced_layers.insert(chain, LayerSync::Refused);
                    }
                }
            }
            drop(state);
            self.step("layer-marked");
        }
    }

    /// The same after a while.
    pub fn sync_layers_soon(self: &Arc<Self>) {
        let mut schedule = self.sync_schedule.lock();
        schedule.last = Some(Instant::now());
        if schedule.running {
            return;
        }
        let store = Arc::downgrade(self);
        let work = move || {
            let mut began = Instant::now();
            let mut pause = QUIET;
            loop {
                thread::sleep(pause);
                // A store that is gone is not waited for.
                let Some(store) = store.upgrade() else { return };
                if let Some(left) = store.sync_schedule.lock().left(began) {
                    pause = left;
                    continue;
                }
                // The schedule is unlocked here: every new layer needs it, and a sync can take seconds.
                if let Err(error) = store.sync_layers() {
                    tracing::warn!("could not sync layers to disk: {error}");
                }
                let mut schedule = store.sync_schedule.lock();
                if schedule.last.is_none() {
                    schedule.running = false;
                    return;
                }
                (began, pause) = (Instant::now(), Duration::ZERO);
            }
        };
        let thread = thread::Builder::new().name("images-sync".into()).spawn(work);
        // Without a thread the next one does it.
        schedule.running = thread.is_ok();
    }
}

impl SyncSchedule {
    /// How long to wait still, for a wait that began then. After `None` the caller syncs.
    fn left(&mut self, began: Instant) -> Option<Duration> {
        let quiet = self.last.and_then(|last| QUIET.checked_sub(last.elapsed()));
        let most = MOST.checked_sub(began.elapsed());
        let left = quiet.zip(most).map(|(quiet, most)| quiet.min(most));
        let left = left.filter(|left| !left.is_zero());
        if left.is_none() {
            self.last = None;
        }
        left
    }
}
