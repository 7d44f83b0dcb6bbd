//! The service labels that say when tasks start or move: [`depends`], [`cron`] and [`rebalance`].
//!
//! This crate parses them and computes scheduled times. It reads no clock and no file: the time zones are compiled in, so
//! that all managers agree. `node/core/cluster` acts on the labels, and the CLI checks them before a deploy.

pub mod cron;
pub mod depends;
pub mod rebalance;
#[cfg(test)]
mod tests;

use shoal_api_types::durations;
use shoal_api_types::labels::invalid;
use shoal_api_types::swarm::{ModeKind, ServiceSpec};
use std::time::Duration;

/// The labels of `spec` that this crate defines.
pub fn labels(spec: &ServiceSpec) -> impl Iterator<Item = (&String, &String)> {
    spec.labels.iter().filter(|(key, _)| main_label(key).is_some())
}

/// Validates all of those labels. The error names the wrong one.
pub fn check(spec: &ServiceSpec) -> Result<(), String> {
    // Replicas spread again after a failure without any label.
    let has_default =
        |key: &str| key == rebalance::DELAY && matches!(spec.mode.kind(), ModeKind::Replicated { .. });
    for (key, value) in labels(spec).filter(|(key, _)| !has_default(key)) {
        if let Some(main) = main_label(key).filter(|main| !spec.labels.contains_key(*main)) {
            return Err(invalid(
                key,
                value,
                format!("it has no effect without the label {main}"),
            ));
        }
    }
    depends::of(spec)?;
    depends::settle(spec)?;
    cron::Schedule::of(spec)?;
    rebalance::automatic(spec).map(drop)
}

/// `shoal.cron` for itself and for `shoal.cron.timeout`.
fn main_label(key: &str) -> Option<&'static str> {
    [depends::LABEL, cron::LABEL, rebalance::LABEL]
        .into_iter()
        .find(|main| {
            key.strip_prefix(main)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        })
}

fn duration(spec: &ServiceSpec, key: &str, default: Duration) -> Result<Duration, String> {
    spec.labels.get(key).map_or(Ok(default), |value| {
        durations::parse(value)
            .ok_or_else(|| invalid(key, value, "it should be a duration such as 90s, 15m or 24h"))
    })
}
