//! Metrics that are counted as the daemon works.

use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, family::Family, histogram::Histogram};
use prometheus_client::registry::{Metric, Registry};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// Upper bounds in seconds: the default of Prometheus' Go client, which Docker uses.
const BUCKETS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

pub(crate) static REGISTRY: LazyLock<Mutex<Registry>> = LazyLock::new(Mutex::default);
static ENABLED: AtomicBool = AtomicBool::new(false);

/// Starts the timers. Called when something serves the metrics.
pub fn enable() {
    ENABLED.store(true, Ordering::Relaxed);
}

/// Adds a metric to every later scrape, and returns a handle to it. Call it once per name.
pub fn register<M: Metric + Clone>(name: &str, help: &str, metric: M) -> M {
    REGISTRY.lock().register(name, help, metric.clone());
    metric
}

/// Registers a counter. `_total` is appended to its name.
pub fn counter(name: &str, help: &str) -> Counter {
    register(name, help, Counter::default())
}

/// A histogram of durations, with one series for each value of a label.
pub struct Timer {
    label: &'static str,
    series: Family<[(&'static str, &'static str); 1], Histogram>,
}

impl Timer {
    /// The series of `values` are reported from the start, so that `rate()` sees their first observation.
    pub fn register(name: &str, help: &str, label: &'static str, values: &[&'static str]) -> Self {
        let new: fn() -> Histogram = || Histogram::new(BUCKETS);
        let series = register(name, help, Family::new_with_constructor(new));
        for value in values {
            series.get_or_create_owned(&[(label, *value)]);
        }
        Self { label, series }
    }

    /// Records how long `work` takes, if it succeeds.
    pub async fn time<T, E>(
        &self,
        value: &'static str,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let start = ENABLED.load(Ordering::Relaxed).then(Instant::now);
        let result = work.await;
        if let (Some(start), Ok(_)) = (start, &result) {
            let histogram = self.series.get_or_create(&[(self.label, value)]);
            histogram.observe(start.elapsed().as_secs_f64());
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};

    #[test]
    fn only_successes_are_timed_and_only_when_enabled() {
        let timer = Timer::register("t_seconds", "Help", "action", &["start", "stop"]);
        let run = |result: Result<(), ()>| {
            let timed = std::pin::pin!(timer.time("start", async { result }));
            assert!(timed.poll(&mut Context::from_waker(Waker::noop())).is_ready());
        };
        run(Ok(()));
        enable();
        run(Ok(()));
        run(Err(()));
        counter("things", "Help").inc();
        let text = crate::Scrape::default().encode();
        for line in [
            "t_seconds_bucket{action=\"start\",le=\"10\"} 1",
            "t_seconds_count{action=\"start\"} 1",
            "t_seconds_count{action=\"stop\"} 0",
            "things_total 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }
}
