//! Metrics that are counted as the daemon works.

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeMetric;
use prometheus_client::metrics::{TypedMetric, counter::Counter, family::Family, histogram::Histogram};
use prometheus_client::registry::{Metric, Registry};
use std::fmt::Debug;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// Upper bounds in seconds: the default of Prometheus' Go client, which Docker uses.
pub const REQUEST_BUCKETS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

pub(crate) static REGISTRY: LazyLock<Mutex<Registry>> = LazyLock::new(Mutex::default);
static ENABLED: AtomicBool = AtomicBool::new(false);

/// Starts the timers. Called when something serves the metrics.
pub fn enable() {
    ENABLED.store(true, Ordering::Relaxed);
}

/// Adds a metric to every later scrape, and returns a handle to it. Call it once per name.
fn register<M: Metric + Clone>(name: &str, help: &str, metric: M) -> M {
    REGISTRY.lock().register(name, help, metric.clone());
    metric
}

/// Registers a counter. `_total` is appended to its name.
pub fn counter(name: &str, help: &str) -> Counter {
    register(name, help, Counter::default())
}

/// A metric with one series for each value of a label.
struct Labelled<M> {
    label: &'static str,
    series: Family<[(&'static str, &'static str); 1], M>,
}

impl<M: EncodeMetric + TypedMetric + Clone + Debug + Send + Sync + 'static> Labelled<M> {
    /// The series of `values` are reported from the start, so that `rate()` sees their first change.
    fn register(
        name: &str,
        help: &str,
        label: &'static str,
        values: &[&'static str],
        new: fn() -> M,
    ) -> Self {
        let series = register(name, help, Family::new_with_constructor(new));
        let labelled = Self { label, series };
        for value in values {
            labelled.get(value);
        }
        labelled
    }

    fn get(&self, value: &'static str) -> M {
        self.series.get_or_create_owned(&[(self.label, value)])
    }
}

/// One counter for each value of a label.
pub struct Counters(Labelled<Counter>);

impl Counters {
    pub fn register(name: &str, help: &str, label: &'static str, values: &[&'static str]) -> Self {
        Self(Labelled::register(name, help, label, values, Counter::default))
    }

    pub fn add(&self, value: &'static str, count: u64) {
        self.0.get(value).inc_by(count);
    }
}

/// A histogram of durations.
pub struct Timer(Histogram);

impl Timer {
    /// `buckets` are upper bounds in seconds.
    pub fn register(name: &str, help: &str, buckets: &[f64]) -> Self {
        Self(register(name, help, Histogram::new(buckets.iter().copied())))
    }

    /// Records how long `work` takes, if it succeeds.
    pub async fn time<T, E>(&self, work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let start = start();
        let result = work.await;
        if let (Some(start), Ok(_)) = (start, &result) {
            self.0.observe(start.elapsed().as_secs_f64());
        }
        result
    }
}

/// One histogram of durations for each value of a label.
pub struct Timers(Labelled<Histogram>);

impl Timers {
    pub fn register(name: &str, help: &str, label: &'static str, values: &[&'static str]) -> Self {
        let new = || Histogram::new(REQUEST_BUCKETS);
        Self(Labelled::register(name, help, label, values, new))
    }

    /// Records how long `work` takes, if it succeeds.
    pub async fn time<T, E>(
        &self,
        value: &'static str,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let start = start();
        let result = work.await;
        if let (Some(start), Ok(_)) = (start, &result) {
            self.0.get(value).observe(start.elapsed().as_secs_f64());
        }
        result
    }
}

fn start() -> Option<Instant> {
    ENABLED.load(Ordering::Relaxed).then(Instant::now)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::{Context, Waker};

    #[test]
    fn only_successes_are_timed_and_only_when_enabled() {
        let timer = Timers::register("t_seconds", "Help", "action", &["start", "stop"]);
        let run = |result: Result<(), ()>| {
            let timed = std::pin::pin!(timer.time("start", async { result }));
            assert!(timed.poll(&mut Context::from_waker(Waker::noop())).is_ready());
        };
        run(Ok(()));
        enable();
        run(Ok(()));
        run(Err(()));
        counter("things", "Help").inc();
        Counters::register("lost", "Help", "reason", &["full", "late"]).add("late", 3);
        let text: String = crate::Scrape::default().encode().collect();
        for line in [
            "t_seconds_bucket{action=\"start\",le=\"10\"} 1",
            "t_seconds_count{action=\"start\"} 1",
            "t_seconds_count{action=\"stop\"} 0",
            "things_total 1",
            "lost_total{reason=\"full\"} 0",
            "lost_total{reason=\"late\"} 3",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} in {text}");
        }
    }
}
