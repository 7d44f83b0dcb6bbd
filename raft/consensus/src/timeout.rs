//! Timeouts that allow for a slow disk.

use openraft::type_config::AsyncRuntime;
use shoal_raft_log::rocks::SyncLatency;
use std::pin::pin;
use std::time::Duration;

/// An election and a write after it need fewer syncs than this.
const SYNCS: u32 = 10;
/// A disk that hangs must not make callers hang.
const ALLOWANCE_MAX: Duration = Duration::from_secs(60);

/// The time to add to a timeout that suits a fast disk.
pub(crate) fn allowance(latency: &SyncLatency) -> Duration {
    (latency.slowest() * SYNCS).min(ALLOWANCE_MAX)
}

/// None if `work` takes longer than `base` and the allowance, which may grow meanwhile.
pub(crate) async fn within<RT: AsyncRuntime, F: Future + Send>(
    latency: &SyncLatency,
    base: Duration,
    work: F,
) -> Option<F::Output> {
    let mut work = pin!(work);
    let (mut wait, mut allowed) = (base, Duration::ZERO);
    while !wait.is_zero() {
        if let Ok(output) = RT::timeout(wait, &mut work).await {
            return Some(output);
        }
        wait = allowance(latency).saturating_sub(allowed);
        allowed += wait;
    }
    None
}
