//! Health checks: what the result of one probe makes of a container's health, and when to probe again.

use serde::{Deserialize, Serialize};

/// Timing, with Docker's defaults filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    pub interval_ms: u64,
    pub timeout_ms: u64,
    pub start_period_ms: u64,
    pub start_interval_ms: u64,
    pub retries: u64,
}

impl Default for Rules {
    fn default() -> Self {
        Rules {
            interval_ms: 30_000,
            timeout_ms: 30_000,
            start_period_ms: 0,
            start_interval_ms: 5_000,
            retries: 3,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    #[default]
    Starting,
    Healthy,
    Unhealthy,
}

impl Status {
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Starting => "starting",
            Status::Healthy => "healthy",
            Status::Unhealthy => "unhealthy",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Health {
    pub status: Status,
    pub failing_streak: u64,
}

impl Health {
    /// After one probe that ended with `exit_code`, and that began when the container had run for `age_ms`.
    pub fn after(self, exit_code: i32, age_ms: u64, rules: &Rules) -> Health {
        if exit_code == 0 {
            return Health {
                status: Status::Healthy,
                failing_streak: 0,
            };
        }
        if self.status == Status::Starting && age_ms < rules.start_period_ms {
            return self;
        }
        let failing_streak = self.failing_streak + 1;
        let status = if failing_streak >= rules.retries {
            Status::Unhealthy
        } else {
            self.status
        };
        Health {
            status,
            failing_streak,
        }
    }

    /// How long to wait before the next probe, in ms, once the container has run for `age_ms`.
    pub fn wait_ms(self, age_ms: u64, rules: &Rules) -> u64 {
        if self.status == Status::Starting && age_ms < rules.start_period_ms {
            rules.start_interval_ms.min(rules.interval_ms)
        } else {
            rules.interval_ms
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_failures_make_it_unhealthy_and_one_success_heals() {
        let rules = Rules::default();
        let mut h = Health::default();
        for _ in 0..2 {
            h = h.after(1, 1, &rules);
            assert_eq!(h.status, Status::Starting);
        }
        h = h.after(1, 1, &rules);
        assert_eq!((h.status, h.failing_streak), (Status::Unhealthy, 3));
        assert_eq!(
            h.after(0, 1, &rules),
            Health {
                status: Status::Healthy,
                failing_streak: 0
            }
        );
    }

    #[test]
    fn the_start_period_forgives_and_probes_more_often() {
        let rules = Rules {
            start_period_ms: 1000,
            ..Rules::default()
        };
        let h = Health::default().after(1, 999, &rules);
        assert_eq!(h.failing_streak, 0);
        assert_eq!(h.wait_ms(0, &rules), 5_000);
        assert_eq!(h.wait_ms(1000, &rules), 30_000);
    }
}
