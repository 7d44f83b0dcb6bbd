//! A service's `UpdateConfig`, or its `RollbackConfig` during a rollback, with the defaults filled in.

use super::status::is_rolling_back;
use crate::orchestrator::nanos;
use shoal_raft_objects::{Service, UpdateConfig};
use std::time::Duration;

/// Docker's default time that a new task is watched for failure.
const MONITOR: Duration = Duration::from_secs(5);

pub(crate) struct UpdatePolicy {
    /// How many slots are replaced at a time; at least 1.
    pub lanes: usize,
    pub delay: Duration,
    pub monitor: Duration,
    pub start_first: bool,
    pub on_failure: FailureAction,
    pub failure_ratio_max: f32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureAction {
    Pause,
    Continue,
    Rollback,
}

impl UpdatePolicy {
    pub fn of(service: &Service) -> Self {
        let config = match is_rolling_back(service) {
            true => &service.spec.rollback_config,
            false => &service.spec.update_config,
        };
        // Absent, Docker's default is one at a time; present, 0 means all at once.
        let config = config.clone().unwrap_or(UpdateConfig {
            parallelism: 1,
            ..Default::default()
        });
        let delay = nanos(config.delay);
        let monitor = if config.monitor > 0 {
            nanos(config.monitor)
        } else {
            MONITOR
        };
        Self {
            lanes: match usize::try_from(config.parallelism) {
                Ok(0) | Err(_) => usize::MAX,
                Ok(lanes) => lanes,
            },
            delay,
            // Watched at least until the next batch begins, or a batch could not be stopped by the one before it.
            monitor: if delay > monitor {
                delay + Duration::from_secs(1)
            } else {
                monitor
            },
            start_first: config.order == "start-first",
            on_failure: match config.failure_action.as_str() {
                "continue" => FailureAction::Continue,
                "rollback" => FailureAction::Rollback,
                _ => FailureAction::Pause,
            },
            failure_ratio_max: config.max_failure_ratio,
        }
    }

    /// Whether so many failures among so many slots stop the update.
    pub fn stops_at(&self, failures: u64, slots: u64) -> bool {
        failures as f32 / slots.max(1) as f32 > self.failure_ratio_max
            && self.on_failure != FailureAction::Continue
    }

    /// The old task runs until the new one has run for the monitor time. If the new one fails, the old one never stopped.
    pub fn keeps_old(&self) -> bool {
        self.start_first && self.on_failure != FailureAction::Continue
    }
}
