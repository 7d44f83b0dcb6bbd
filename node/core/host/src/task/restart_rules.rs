//! A task's restart policy with Docker's defaults, as the managers and a node without them apply it.

use shoal_raft_objects::service::RestartCondition;
use shoal_raft_objects::{TaskSpec, TaskState};
use std::time::Duration;

/// Docker's default between the end of a task and the next start.
pub const DELAY: Duration = Duration::from_secs(5);

pub struct RestartRules {
    condition: RestartCondition,
    pub delay: Duration,
    /// Zero: unlimited.
    attempts_max: u64,
    /// Zero: attempts count for ever.
    window: Duration,
}

impl RestartRules {
    pub fn of(spec: &TaskSpec) -> Self {
        let policy = spec.restart_policy.clone().unwrap_or_default();
        let duration = |nanos: i64| Duration::from_nanos(nanos.max(0).unsigned_abs());
        Self {
            condition: policy.condition(),
            delay: policy.delay.map_or(DELAY, duration),
            attempts_max: policy.max_attempts.unwrap_or(0),
            window: duration(policy.window.unwrap_or(0)),
        }
    }

    /// Whether the condition restarts a task that has ended in this state.
    pub fn restarts(&self, ended: TaskState) -> bool {
        match self.condition {
            RestartCondition::None => false,
            RestartCondition::OnFailure => ended != TaskState::Complete,
            RestartCondition::Any => true,
        }
    }

    pub fn has_attempt(&self, used: u64) -> bool {
        self.attempts_max == 0 || used < self.attempts_max
    }

    /// Whether an attempt of this age still counts.
    pub fn counts(&self, age: Duration) -> bool {
        self.window.is_zero() || age <= self.window
    }

    pub fn has_window(&self) -> bool {
        !self.window.is_zero()
    }
}
