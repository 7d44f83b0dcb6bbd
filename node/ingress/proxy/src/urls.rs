//! Remembers which of a service's URLs have worked, so that one that never does is not held against a task or a node.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

const SLOTS: usize = 256;
/// The bit of a slot that is set once its URL has been served. The others are a hash.
const SERVED: u32 = 1;

/// A URL takes the slot of an earlier one, so frequent ones are known best.
pub struct Urls([AtomicU32; SLOTS]);

impl Default for Urls {
    fn default() -> Self {
        Self([const { AtomicU32::new(0) }; SLOTS])
    }
}

impl Urls {
    pub fn record_success(&self, url: impl Hash) {
        let (slot, hash) = self.find(url);
        if slot.load(Relaxed) != hash | SERVED {
            slot.store(hash | SERVED, Relaxed);
        }
    }

    /// Returns whether the URL has failed before, and never worked.
    pub fn record_failure(&self, url: impl Hash) -> bool {
        let (slot, hash) = self.find(url);
        slot.load(Relaxed) != hash | SERVED && slot.swap(hash, Relaxed) == hash
    }

    fn find(&self, url: impl Hash) -> (&AtomicU32, u32) {
        let mut hasher = DefaultHasher::new();
        url.hash(&mut hasher);
        let hash = hasher.finish();
        (&self.0[hash as usize % SLOTS], (hash >> 32) as u32 & !SERVED)
    }
}
