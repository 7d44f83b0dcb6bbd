//! An hour of each container's CPU, memory and traffic, in memory, for charts without Prometheus.

mod ring;
mod sample;
#[cfg(test)]
mod tests;

use parking_lot::Mutex;
use ring::{Ring, STEP_SECONDS, STEPS};
use sample::{Sample, Totals};
use shoal_api_backend::{ReadHistory, SHORT_ID};
use shoal_api_types::monitor::{ContainerHistory, HistoryResponse};
use shoal_node_engine::{Containers, UsageCache};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Stopped and removed containers whose history is kept: those that stopped last.
const STOPPED_MAX: usize = 128;
/// A sample is complete this long after its time.
const SAMPLE_DELAY: Duration = Duration::from_secs(1);

/// By container id.
#[derive(Default)]
pub(crate) struct History(Mutex<BTreeMap<String, Entry>>);

#[derive(Default)]
struct Entry {
    /// Without series.
    container: ContainerHistory,
    totals: Option<Totals>,
    ring: Ring,
}

/// The Unix time of the latest complete sample.
pub(crate) fn end() -> u64 {
    now().saturating_sub(SAMPLE_DELAY).as_secs() / STEP_SECONDS * STEP_SECONDS
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

fn until_next_step() -> Duration {
    let time = now();
    Duration::from_secs((time.as_secs() / STEP_SECONDS + 1) * STEP_SECONDS) - time
}

impl History {
    /// Takes a sample at every multiple of the step, and has no timer while no container runs. Never returns.
    pub async fn record(self: Arc<Self>, containers: Containers) {
        loop {
            containers.until_any_runs().await;
            // Dropping this future ends the thread.
            let (_recording, cancelled) = mpsc::channel();
            let (history, containers) = (self.clone(), containers.clone());
            let sample = move || history.sample_while_any_runs(&containers, &cancelled);
            if let Err(error) = shoal_node_spawn::spawn_blocking(sample).await {
                tracing::warn!(%error, "could not sample the containers' resource usage");
            }
        }
    }

    /// Sleeps in its thread: the runtime's timer would wake the daemon five times for each sample.
    fn sample_while_any_runs(&self, containers: &Containers, cancelled: &mpsc::Receiver<()>) {
        let mut cache = UsageCache::default();
        while cancelled.recv_timeout(until_next_step()) == Err(mpsc::RecvTimeoutError::Timeout) {
            let (at, time) = (Instant::now(), now());
            let readings = containers.sample_usage(&mut cache);
            // The nearest step, because the timer's clock and the wall clock may drift apart.
            let step = (time.as_secs() + STEP_SECONDS / 2) / STEP_SECONDS;
            self.add(step, readings.iter().map(|reading| Sample::of(reading, at, time)));
            if readings.is_empty() {
                return;
            }
        }
    }

    fn add(&self, step: u64, samples: impl IntoIterator<Item = Sample>) {
        let mut entries = self.0.lock();
        for sample in samples {
            let entry = entries.entry(sample.container.id.clone()).or_default();
            entry.ring.push(step, sample.point(entry.totals.as_ref()));
            entry.totals = Some(sample.totals);
            entry.container = sample.container;
        }
        entries.retain(|_, entry| step.abs_diff(entry.ring.last()) < STEPS);
        let stopped = entries.iter().filter(|(_, entry)| entry.ring.last() != step);
        let mut stopped: Vec<_> = stopped
            .map(|(id, entry)| (Reverse(entry.ring.last()), id))
            .collect();
        stopped.sort_unstable();
        let excess: Vec<String> = stopped
            .into_iter()
            .skip(STOPPED_MAX)
            .map(|(_, id)| id.clone())
            .collect();
        for id in excess {
            entries.remove(&id);
        }
    }

    /// `node` is this node's name.
    pub fn read(&self, options: &ReadHistory, node: &str) -> HistoryResponse {
        let last = options.end.unwrap_or_else(end) / STEP_SECONDS;
        let width = STEPS.div_ceil(options.points.unwrap_or(STEPS).max(1));
        let ends = || {
            (0..STEPS / width)
                .rev()
                .map(|back| last.saturating_sub(back * width))
        };
        let series = |entry: &Entry| {
            let means: Vec<_> = ends().map(|end| entry.ring.mean(end, width)).collect();
            let whole =
                |at: usize| -> Vec<_> { means.iter().map(|mean| Some(mean[at]?.round() as u64)).collect() };
            // Four decimals keep the JSON short.
            let cpu = means
                .iter()
                .map(|mean| Some(((mean[0]? * 1e4).round() / 1e4) as f32));
            means
                .iter()
                .any(|mean| mean[1].is_some())
                .then(|| ContainerHistory {
                    node: node.to_owned(),
                    cpu: cpu.collect(),
                    memory: whole(1),
                    rx: whole(2),
                    tx: whole(3),
                    ..entry.container.clone()
                })
        };
        let entries = self.0.lock();
        let selected = entries
            .values()
            .filter(|entry| is_selected(&entry.container, options));
        HistoryResponse {
            step_seconds: width * STEP_SECONDS,
            end: last * STEP_SECONDS,
            containers: selected.filter_map(series).collect(),
            missing: Vec::new(),
        }
    }
}

fn is_selected(container: &ContainerHistory, options: &ReadHistory) -> bool {
    let any = |wanted: &[String], matches: &dyn Fn(&str) -> bool| {
        wanted.is_empty() || wanted.iter().any(|wanted| matches(wanted))
    };
    let is_id = |wanted: &str| wanted.len() >= SHORT_ID && container.id.starts_with(wanted);
    any(&options.containers, &|wanted| {
        wanted == container.name || is_id(wanted)
    }) && any(&options.services, &|wanted| {
        wanted == container.service || wanted == container.service_id
    }) && any(&options.stacks, &|wanted| wanted == container.stack)
}
