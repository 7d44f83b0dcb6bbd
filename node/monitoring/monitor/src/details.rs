//! Keeps two thirds of the cgroup files out of a scrape on a host with many containers.
//!
//! There a scrape reads only CPU time, memory and traffic. It reports the other values as they were read just after the
//! previous scrape. They are one interval late but evenly spaced, so their rates stay right; with a timer of their own they
//! would not be.

use parking_lot::Mutex;
use shoal_node_engine::{Containers, Reading, Usage, View};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// With fewer containers a scrape reads everything.
const CONTAINERS_MIN: usize = 50;
/// Above Prometheus' default interval of a minute. Older values are not reported.
const AGE_MAX: Duration = Duration::from_secs(90);
/// Lets the response go out first.
const RENEWAL_DELAY: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(crate) struct Details {
    /// Locked during every read, so that no scrape reports an older counter than the one before it.
    last: Mutex<Option<Snapshot>>,
    is_renewal_due: AtomicBool,
}

struct Snapshot {
    at: Instant,
    /// By container: when its run started, and its usage.
    usage: HashMap<String, (i64, Usage)>,
}

impl Snapshot {
    fn of(&self, view: &View) -> Option<Usage> {
        let (started, usage) = self.usage.get(&view.record.id)?;
        (*started == view.state.started_at.0).then_some(*usage)
    }
}

impl Details {
    /// The full usage of all running containers. Blocks.
    pub fn read(self: &Arc<Self>, containers: &Containers) -> Vec<Reading> {
        let mut last = self.last.lock();
        last.take_if(|snapshot| snapshot.at.elapsed() > AGE_MAX);
        let known = |view: &View| last.as_ref()?.of(view);
        let mut readings = containers.read_usage(&|view| known(view).is_none());
        for Reading { view, usage, .. } in &mut readings {
            if let Some(earlier) = known(view) {
                *usage = Usage {
                    cpu_ns: usage.cpu_ns,
                    memory: usage.memory,
                    inactive_file: usage.inactive_file,
                    anonymous: usage.anonymous,
                    cache: usage.cache,
                    ..earlier
                };
            }
        }
        if readings.len() < CONTAINERS_MIN {
            *last = None;
        } else if !self.is_renewal_due.swap(true, Ordering::Relaxed) {
            let (this, containers) = (self.clone(), containers.clone());
            shoal_node_spawn::spawn(async move {
                tokio::time::sleep(RENEWAL_DELAY).await;
                shoal_node_spawn::spawn_blocking(move || this.renew(&containers));
            });
        }
        readings
    }

    fn renew(&self, containers: &Containers) {
        let mut last = self.last.lock();
        self.is_renewal_due.store(false, Ordering::Relaxed);
        let entry = |r: Reading| (r.view.record.id.clone(), (r.view.state.started_at.0, r.usage));
        *last = Some(Snapshot {
            usage: containers.read_usage(&|_| true).into_iter().map(entry).collect(),
            at: Instant::now(),
        });
    }
}
