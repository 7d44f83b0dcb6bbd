//! A container's recent failures. The restart count cannot show a crash loop: it has no dates, and includes clean exits.

use super::state::Time;
use serde::{Deserialize, Serialize};
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CrashCause {
    #[default]
    Exit,
    OutOfMemory,
    Unhealthy,
}

/// Failures that were followed by a restart. All fields but `count` describe the last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Crashes {
    pub count: u64,
    pub at: Time,
    pub ran_ms: u64,
    pub cause: CrashCause,
}

impl Crashes {
    /// A failure that comes this long after the last one begins a new count.
    pub const WINDOW: Duration = Duration::from_secs(600);
    /// A shorter run is a failure even if it ends with status 0.
    pub const RUN_MIN: Duration = Duration::from_secs(3);

    pub(super) fn add(crashes: &mut Option<Self>, cause: CrashCause, at: Time, ran_ms: u64) {
        let recent =
            crashes.filter(|last| u128::from(at.ms_since(last.at).unsigned_abs()) < Self::WINDOW.as_millis());
        let count = recent.map_or(1, |last| last.count.saturating_add(1));
        *crashes = Some(Self {
            count,
            at,
            ran_ms,
            cause,
        });
    }
}
