//! Values that take too long to read during a scrape, because they need a visit to each file or thread of a container.
//!
//! A scrape reports the last ones and starts their renewal in the background. Without scrapes nothing is read.

use parking_lot::Mutex;
use shoal_node_engine::{Containers, Reading};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_secs(60);
/// The pause is at least this many times as long as the last renewal, which limits its share of a CPU to 2 percent.
const PAUSE_FACTOR: u32 = 50;

/// cAdvisor's names, in the order of [`Slow::threads`].
pub(crate) const THREAD_STATES: [&str; 4] = ["running", "sleeping", "stopped", "uninterruptible"];

#[derive(Clone, Copy, Default)]
pub(crate) struct Slow {
    pub layer_bytes: Option<u64>,
    pub threads: Option<[u32; 4]>,
}

#[derive(Default)]
pub(crate) struct SlowValues(Mutex<State>);

#[derive(Default)]
struct State {
    by_container: HashMap<String, Slow>,
    is_renewing: bool,
    next_renewal: Option<Instant>,
}

impl SlowValues {
    /// Returns one entry for each reading.
    pub fn get(self: &Arc<Self>, containers: &Containers, readings: &[Reading]) -> Vec<Slow> {
        let ids = || readings.iter().map(|reading| &reading.view.record.id);
        let mut state = self.0.lock();
        let is_due = !state.is_renewing && state.next_renewal.is_none_or(|at| at <= Instant::now());
        if is_due && !readings.is_empty() {
            state.is_renewing = true;
            shoal_node_spawn::spawn(self.clone().renew(containers.clone(), ids().cloned().collect()));
        }
        ids()
            .map(|id| state.by_container.get(id).copied().unwrap_or_default())
            .collect()
    }

    async fn renew(self: Arc<Self>, containers: Containers, ids: Vec<String>) {
        let began = Instant::now();
        let mut by_container = HashMap::with_capacity(ids.len());
        for id in ids {
            let layer_bytes = containers.layer_size(&id).await.ok();
            let (containers, own) = (containers.clone(), id.clone());
            let count = move || containers.process_ids(&own).ok().map(|pids| count_threads(&pids));
            let threads = shoal_node_spawn::spawn_blocking(count).await.ok().flatten();
            by_container.insert(id, Slow { layer_bytes, threads });
        }
        *self.0.lock() = State {
            by_container,
            is_renewing: false,
            next_renewal: Some(Instant::now() + PAUSE_MIN.max(began.elapsed() * PAUSE_FACTOR)),
        };
    }
}

fn count_threads(pids: &[i32]) -> [u32; 4] {
    let mut counts = [0; 4];
    let processes = pids
        .iter()
        .flat_map(|pid| std::fs::read_dir(format!("/proc/{pid}/task")));
    for thread in processes.flatten().flatten() {
        let stat = std::fs::read(thread.path().join("stat")).unwrap_or_default();
        // The state follows the thread's name, which is in parentheses and may contain some.
        let name_end = stat.iter().rposition(|byte| *byte == b')');
        match name_end.and_then(|at| stat.get(at + 2)) {
            Some(b'R') => counts[0] += 1,
            Some(b'S') => counts[1] += 1,
            Some(b'T' | b't') => counts[2] += 1,
            Some(b'D') => counts[3] += 1,
            _ => {}
        }
    }
    counts
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_counting_thread_is_running() {
        let [running, ..] = super::count_threads(&[std::process::id() as i32, i32::MAX]);
        assert!(running >= 1);
    }
}
