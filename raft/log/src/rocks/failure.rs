//! Why a log takes no more writes, and ways to make a disk fail in tests.

use super::SyncLatency;
use parking_lot::Mutex;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The binding passes on RocksDB's text and not its code for this.
pub(super) fn is_disk_full(error: &rocksdb::Error) -> bool {
    error.kind() == rocksdb::ErrorKind::IOError && error.as_ref().contains("No space left on device")
}

/// Why the log takes no more writes. It has to be opened anew.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{why}")]
pub struct Failure {
    pub why: String,
    /// The disk had no room for a write.
    pub disk_full: bool,
}

impl From<rocksdb::Error> for Failure {
    fn from(error: rocksdb::Error) -> Failure {
        Failure {
            disk_full: is_disk_full(&error),
            why: error.into_string(),
        }
    }
}

impl From<Failure> for std::io::Error {
    fn from(failure: Failure) -> std::io::Error {
        let kind = match failure.disk_full {
            true => ErrorKind::StorageFull,
            false => ErrorKind::Other,
        };
        std::io::Error::new(kind, failure)
    }
}

/// Ways in which a disk can fail, for tests.
#[derive(Clone, Default, Debug)]
pub struct Faults {
    fail_sync: Arc<AtomicBool>,
}

impl Faults {
    /// From now on the disk answers every fsync with an error.
    pub fn fail_sync(&self, fail: bool) {
        self.fail_sync.store(fail, Ordering::SeqCst);
    }

    pub(super) fn sync_fails(&self) -> bool {
        self.fail_sync.load(Ordering::Relaxed)
    }
}

/// Tells whether the log still takes writes. Keeps nothing open, and still tells when the log is closed.
#[derive(Clone, Default)]
pub struct Health {
    failure: Arc<Mutex<Option<Failure>>>,
    pub latency: SyncLatency,
}

impl Health {
    pub fn failed(&self) -> Option<Failure> {
        self.failure.lock().clone()
    }

    /// The first failure counts.
    pub(super) fn fail(&self, failure: Failure) {
        self.failure.lock().get_or_insert(failure);
    }
}
