//! Waits for a cluster to settle.

use anyhow::Result;
use std::time::{Duration, Instant};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// On a slow host, one attempt may outlast a timeout.
const ATTEMPTS_MIN: usize = 4;

pub(super) async fn retry<T>(timeout: Duration, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let (start, mut attempts) = (Instant::now(), 1);
    loop {
        let result = attempt().await;
        if result.is_ok() || (start.elapsed() > timeout && attempts >= ATTEMPTS_MIN) {
            return result;
        }
        attempts += 1;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
