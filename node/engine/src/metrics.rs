//! The engine's metrics, under Docker's names.

use shoal_node_metrics::{Counter, Timer, counter};
use std::sync::LazyLock;

pub(crate) struct Metrics {
    pub actions: Timer,
    pub events: Counter,
    pub health_checks: Counter,
    pub health_checks_failed: Counter,
}

pub(crate) static METRICS: LazyLock<Metrics> = LazyLock::new(|| Metrics {
    actions: Timer::register(
        "engine_daemon_container_actions_seconds",
        "Duration of successful container operations",
        "action",
        &["changes", "commit", "create", "delete", "start"],
    ),
    events: counter("engine_daemon_events", "Events emitted"),
    health_checks: counter("engine_daemon_health_checks", "Health checks run"),
    health_checks_failed: counter("engine_daemon_health_checks_failed", "Health checks that failed"),
});
