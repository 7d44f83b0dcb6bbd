//! Requests at a fixed rate, and waiting.

use anyhow::{Result, anyhow, ensure};
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

const CLIENTS: usize = 64;
const PATIENCE: Duration = Duration::from_secs(120);

/// The 99th percentile in milliseconds. A request counts from when it was due, so a stall counts for all that it delays.
pub fn p99_ms(rate: u32, seconds: u32, request: impl Fn(u32) -> Result<()> + Sync) -> Result<f64> {
    let (start, next) = (Instant::now() + Duration::from_millis(50), AtomicU32::new(0));
    let client = || -> Result<Vec<Duration>> {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let timed = numbers.take_while(|n| *n < rate * seconds).map(|n| {
            let due = start + Duration::from_secs(n.into()) / rate;
            sleep(due.saturating_duration_since(Instant::now()));
            request(n).map(|()| due.elapsed())
        });
        timed.collect()
    };
    let mut times = Vec::new();
    scope(|scope| {
        for client in [(); CLIENTS].map(|()| scope.spawn(client)) {
            times.extend(client.join().map_err(|_| anyhow!("a client panicked"))??);
        }
        anyhow::Ok(())
    })?;
    times.sort();
    Ok(times[times.len() * 99 / 100].as_secs_f64() * 1e3)
}

/// Waits until `count` answers `goal`. A count that is expensive is asked less often.
pub fn reach(what: &str, goal: usize, mut count: impl FnMut() -> Result<usize>) -> Result<()> {
    let start = Instant::now();
    loop {
        let asked = Instant::now();
        let count = count()?;
        if count == goal {
            return Ok(());
        }
        ensure!(
            start.elapsed() < PATIENCE,
            "{count} of {goal} {what} after {PATIENCE:?}"
        );
        sleep(Duration::from_millis(10) + asked.elapsed());
    }
}
