//! How long the log's syncs take.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Few, so that a disk that is fast again counts as fast soon.
const SAMPLES: usize = 3;

/// Clones share their measurements.
#[derive(Clone, Default)]
pub struct SyncLatency(Arc<Mutex<Samples>>);

#[derive(Default)]
struct Samples {
    last: [Duration; SAMPLES],
    running_since: Option<Instant>,
}

impl SyncLatency {
    /// Syncs must not overlap.
    pub(super) fn measure<T>(&self, sync: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        self.0.lock().running_since = Some(began);
        let result = sync();
        let mut samples = self.0.lock();
        samples.running_since = None;
        samples.last.rotate_right(1);
        samples.last[0] = began.elapsed();
        result
    }

    /// The slowest of the last syncs, including one that has not finished.
    pub fn slowest(&self) -> Duration {
        let samples = self.0.lock();
        let running = samples.running_since.map(|began| began.elapsed());
        samples.last.into_iter().chain(running).max().unwrap_or_default()
    }

    /// The fastest of the last syncs. A single slow one does not change it.
    pub fn fastest(&self) -> Duration {
        self.0.lock().last.into_iter().min().unwrap_or_default()
    }
}
