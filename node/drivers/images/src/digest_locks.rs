//! One operation at a time for the same content: the second one waits and then finds it there.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use shoal_node_core_image::Digest;
use tokio::sync::{Mutex as Wait, OwnedMutexGuard};

/// Locks by digest. Chains are locked from the lowest layer up, a blob last: nobody waits in a circle.
#[derive(Debug, Default)]
pub(crate) struct DigestLocks(Mutex<HashMap<Digest, Weak<Wait<()>>>>);

impl DigestLocks {
    pub async fn lock(&self, digest: &Digest) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.0.lock();
            locks.retain(|_, lock| lock.strong_count() > 0);
            let lock = locks.get(digest).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(digest.clone(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }
}
