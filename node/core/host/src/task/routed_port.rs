//! Judges a starting task whose HTTP port accepts no connection from outside its container.
//!
//! The verdict is the task's error while it stays `Starting`. It fails an update or a deploy, but never stops the task: one that
//! was only slow becomes ready when it listens.

use super::start;
use shoal_api_types::labels::{HTTP_PORT, PROGRESS_DEADLINE};
use shoal_raft_objects::Task;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

/// The beginnings of the task's error before and after its time limit. Managers and clients of other releases read them.
pub const WAITING: &str = "waiting for HTTP port";
pub const UNREACHABLE: &str = "unreachable HTTP port";
/// For a server that has evidently started.
const STARTED_TIMEOUT: Duration = Duration::from_secs(20);
/// A port for metrics or debugging may open long before the application's.
const OTHER_PORT_TIMEOUT: Duration = Duration::from_secs(120);
const NAMED_MAX: usize = 4;

pub struct ClosedPort<'a> {
    pub port: u16,
    /// It has passed a health check.
    pub is_healthy: bool,
    pub listeners: &'a BTreeSet<SocketAddr>,
    /// Since the listeners last changed.
    pub unchanged: Duration,
}

impl ClosedPort<'_> {
    pub fn describe(&self, task: &Task) -> String {
        let (port, limit) = (self.port, self.time_limit(task));
        let named = self.listeners.iter().take(NAMED_MAX).map(ToString::to_string);
        let named = named.collect::<Vec<_>>().join(", ");
        let found = match self.listeners.len() {
            0 => "nothing listens in the container".to_owned(),
            1..=NAMED_MAX => format!("the container listens on {named}"),
            count => format!("the container listens on {named} and {} more", count - NAMED_MAX),
        };
        if limit.is_zero() || self.unchanged < limit {
            return format!("{WAITING} {port}: {found}");
        }
        format!(
            "{UNREACHABLE} {port}: {found}; make it listen on 0.0.0.0:{port}, or set {HTTP_PORT} to its port \
             (for a slow start, set {PROGRESS_DEADLINE})"
        )
    }

    /// Zero for none.
    fn time_limit(&self, task: &Task) -> Duration {
        let labels = &task.service.labels;
        if self.listeners.is_empty() || labels.contains_key(PROGRESS_DEADLINE) {
            start::progress_deadline(labels, &task.spec).unwrap_or(start::DEADLINE_DEFAULT)
        } else if self.is_healthy || self.listeners.iter().any(|own| own.port() == self.port) {
            STARTED_TIMEOUT
        } else {
            OTHER_PORT_TIMEOUT
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weaker_evidence_gets_more_time() {
        for (listener, is_healthy, deadline, seconds) in [
            ("127.0.0.1:80", false, None, 20),
            ("[::]:3000", true, None, 20),
            ("0.0.0.0:9010", false, None, 120),
            ("", true, None, 600),
            ("127.0.0.1:80", true, Some("1h"), 3600),
        ] {
            let mut task = Task::default();
            let label = deadline.map(|value: &str| (PROGRESS_DEADLINE.to_owned(), value.to_owned()));
            task.service.labels.extend(label);
            let listeners = &listener.parse().into_iter().collect();
            for (seconds, verdict) in [(seconds - 1, WAITING), (seconds, UNREACHABLE)] {
                let unchanged = Duration::from_secs(seconds);
                let text = ClosedPort {
                    port: 80,
                    is_healthy,
                    listeners,
                    unchanged,
                }
                .describe(&task);
                assert!(text.starts_with(verdict) && text.contains(listener), "{text}");
            }
        }
    }
}
