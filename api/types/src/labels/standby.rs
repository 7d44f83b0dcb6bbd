//! The labels for a service's standby copy and its failover.

use super::backup::max_freeze;
use super::read::{Labels, duration, get, invalid, needs};
use super::{FAILOVER, FAILOVER_MAX_LOSS, NODE_LOSS_LEASE, STANDBY, STANDBY_RATE};
use crate::{durations, sizes};
use std::time::Duration;

pub const LEASE_DEFAULT: Duration = Duration::from_secs(30);
/// A shorter lease would expire in an ordinary election.
const LEASE_MIN: Duration = Duration::from_secs(5);
const LEASE_MAX: Duration = Duration::from_secs(3600);
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(24 * 3600);
const MAX_LOSS_DEFAULT_MIN: Duration = Duration::from_secs(5 * 60);
const MAX_LOSS_MAX: Duration = Duration::from_secs(30 * 24 * 3600);
/// A lower rate is most likely a number that lacks its unit.
const RATE_MIN: i64 = 64 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StandbyOptions {
    pub interval: Duration,
    /// In bytes per second.
    pub rate: Option<u64>,
    pub max_freeze: Duration,
    /// `None` if only a user may promote the copy.
    pub auto: Option<AutoFailover>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AutoFailover {
    pub lease: Duration,
    /// From the point to the last instant at which the owner could acknowledge a write, so it includes the lease.
    pub max_loss: Duration,
}

impl StandbyOptions {
    /// `None` without the label `shoal.volumes.standby`.
    pub fn of(labels: &Labels) -> Result<Option<Self>, String> {
        let Some(interval) = duration(labels, STANDBY, INTERVAL_MIN..=INTERVAL_MAX)? else {
            return needs(labels, &[STANDBY_RATE, FAILOVER, FAILOVER_MAX_LOSS], STANDBY).map(|()| None);
        };
        let auto = match get(labels, FAILOVER) {
            Some("auto") => Some(AutoFailover::of(labels, interval)?),
            Some("manual") | None => {
                needs(labels, &[FAILOVER_MAX_LOSS], format_args!("{FAILOVER}=auto"))?;
                None
            }
            Some(other) => return Err(invalid(FAILOVER, other, "it should be manual or auto")),
        };
        Ok(Some(Self {
            interval,
            rate: get(labels, STANDBY_RATE).map(rate).transpose()?,
            max_freeze: max_freeze(labels)?,
            auto,
        }))
    }
}

impl AutoFailover {
    fn of(labels: &Labels, interval: Duration) -> Result<Self, String> {
        let lease = lease(labels)?;
        // The default allows for a failed round, and for a transfer that takes a whole interval.
        let max_loss = duration(labels, FAILOVER_MAX_LOSS, INTERVAL_MIN..=MAX_LOSS_MAX)?
            .unwrap_or((interval * 3 + lease).max(MAX_LOSS_DEFAULT_MIN));
        if max_loss <= interval + lease {
            let [max_loss, interval, lease] = [max_loss, interval, lease].map(durations::short);
            let why = format!(
                "it should exceed the interval ({interval}) plus the lease ({lease}), which a failover can lose \
                 even if every copy is on time: raise it, or lower {STANDBY} or {NODE_LOSS_LEASE}"
            );
            return Err(invalid(FAILOVER_MAX_LOSS, &max_loss, why));
        }
        Ok(Self { lease, max_loss })
    }
}

/// The lease of an at-most-once task, or of a replica with automatic failover.
pub fn lease(labels: &Labels) -> Result<Duration, String> {
    Ok(duration(labels, NODE_LOSS_LEASE, LEASE_MIN..=LEASE_MAX)?.unwrap_or(LEASE_DEFAULT))
}

fn rate(text: &str) -> Result<u64, String> {
    match sizes::bytes(text.strip_suffix("/s").unwrap_or(text)) {
        Some(bytes @ RATE_MIN..) => Ok(bytes.unsigned_abs()),
        _ => Err(invalid(
            STANDBY_RATE,
            text,
            "it should be bytes per second, such as 20MB, and at least 64kB",
        )),
    }
}
