//! The delay before a plugin that has exited is started again.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(100);
const LONGEST: Duration = Duration::from_secs(30);
/// A plugin that ran for this long is not in a crash loop.
const STABLE: Duration = Duration::from_secs(10);

/// `previous` is the last delay, or zero; `ran` is how long the process lived after it.
pub fn delay(previous: Duration, ran: Duration) -> Duration {
    match ran >= STABLE {
        true => FIRST,
        false => previous.saturating_mul(2).clamp(FIRST, LONGEST),
    }
}
