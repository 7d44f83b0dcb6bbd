//! Keeps content from the collector while an operation builds on it.

use std::sync::Arc;

use shoal_node_core_image::Digest;

use crate::Store;
use crate::state::State;

/// Blobs and layers named here are not collected until it is dropped. Pin first, then ask whether it is there.
#[derive(Debug)]
pub struct Lease {
    store: Arc<Store>,
    pinned: Vec<Digest>,
    /// Dropped before it is done, it has what was brought in collected: a failed or cancelled operation leaves
    /// nothing behind.
    building: bool,
}

impl Lease {
    /// To read what is there.
    pub fn reading(store: &Arc<Store>) -> Lease {
        Lease {
            store: store.clone(),
            pinned: Vec::new(),
            building: false,
        }
    }

    /// To bring something in.
    pub fn building(store: &Arc<Store>) -> Lease {
        let mut lease = Lease::reading(store);
        lease.building = true;
        lease
    }

    pub fn pin(&mut self, digest: &Digest) {
        let store = self.store.clone();
        self.pin_all(&mut store.state.lock(), std::iter::once(digest.clone()));
    }

    /// The same for who holds the lock.
    pub fn pin_all(&mut self, state: &mut State, all: impl Iterator<Item = Digest>) {
        for digest in all {
            *state.pins.entry(digest.clone()).or_default() += 1;
            self.pinned.push(digest);
        }
    }

    /// For complete content that outlives the operation. Its release starts a collection, unless an owner holds it by then.
    pub fn collect_unless_held(&mut self, state: &mut State) {
        state.spared.extend(self.pinned.iter().cloned());
        self.building = false;
    }

    pub fn done(mut self) {
        self.building = false;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut collect = self.building;
        {
            let mut state = self.store.state.lock();
            for digest in &self.pinned {
                if let Some(count) = state.pins.get_mut(digest) {
                    *count -= 1;
                    if *count == 0 {
                        state.pins.remove(digest);
                        collect |= state.spared.contains(digest);
                    }
                }
            }
        }
        if collect {
            self.store.collect_in_background();
        }
    }
}
