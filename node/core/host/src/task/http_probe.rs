//! Judges a routed task without a health check by one HTTP request, which holds it back only if its predecessor has passed it.
//!
//! As with a [closed port](super::routed_port), the verdict is then the task's error while it stays `Starting`. Any other task
//! may have no use for the probe's path, so it runs, with a [doubt](Probe::doubt) as its error.

use super::routed_port::{UNREACHABLE, WAITING, is_watched};
use super::start;
use shoal_api_types::labels::{HttpProtocol, HttpTls, PROGRESS_DEADLINE, http_protocol, http_routes};
use shoal_raft_objects::Task;
use std::time::Duration;

/// For an application that has started and fails by itself.
const ERROR_TIMEOUT: Duration = Duration::from_secs(60);
/// Outlasts the restart of a database, which must not let a broken version in.
const SHARED_TIMEOUT: Duration = Duration::from_secs(30);
const FAILS: &str = ", which the previous version served";
/// Ends within a deploy's watch, so that the deploy warns.
const DOUBT_ERROR_AFTER: Duration = Duration::from_secs(2);
const DOUBT_WARM_UP_AFTER: Duration = Duration::from_secs(60);
const DOUBT: &str = "failing probe of port";

/// The proxy's probe, for the shortest route to the task's first HTTP port.
#[derive(Debug, PartialEq, Eq)]
pub struct Probe {
    /// As the task gets it.
    pub path: String,
    host: String,
    is_https: bool,
}

impl Probe {
    /// `None` unless the task is a stack's and speaks HTTP/1.1 without TLS there.
    pub fn of(task: &Task) -> Option<Self> {
        if !is_watched(task) {
            return None;
        }
        let labels = &task.service.labels;
        let routes = http_routes(labels).ok()?;
        let forwarded = routes.iter().filter(|route| route.is_forwarded());
        let route = forwarded.min_by_key(|route| (route.port, route.rank()))?;
        let host = route.hosts.first()?;
        let protocol = route.protocol.or(http_protocol(labels).ok())?;
        let sent = route.rules.request_headers.get("host").unwrap_or(host);
        (protocol == HttpProtocol::Http1).then(|| Self {
            path: if route.rules.strip {
                "/"
            } else {
                route.path.as_str()
            }
            .to_owned(),
            host: sent.replace('*', "www"),
            is_https: route.tls != Some(HttpTls::Off),
        })
    }

    pub fn request(&self) -> String {
        let Self { path, host, is_https } = self;
        let scheme = if *is_https { "https" } else { "http" };
        format!(
            "GET {path} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: shoal-proxy\r\nX-Forwarded-Proto: {scheme}\r\n\
             Connection: close\r\n\r\n"
        )
    }

    /// The error of a task that has failed for `failing`. `status` is that of its last response.
    pub fn describe(&self, task: &Task, port: u16, status: Option<u16>, failing: Duration) -> String {
        let labels = &task.service.labels;
        // The other statuses are those of a server that warms up, or of a gateway in front of one.
        let limit = match status == Some(500) && !labels.contains_key(PROGRESS_DEADLINE) {
            true => ERROR_TIMEOUT,
            false => start::progress_deadline(labels, &task.spec).unwrap_or(start::DEADLINE_DEFAULT),
        };
        let is_waiting = limit.is_zero() || failing < limit;
        format!(
            "{} {port}: {} for GET {}{FAILS}; see its logs, or add a health check if that is intended \
             (for a slow start, set {PROGRESS_DEADLINE})",
            if is_waiting { WAITING } else { UNREACHABLE },
            response(status),
            self.path
        )
    }

    /// The error of a running task that has never passed, once it has failed for longer than a start explains. It fails no update.
    pub fn doubt(&self, task: &Task, port: u16, status: Option<u16>, failing: Duration) -> Option<String> {
        let labels = &task.service.labels;
        let limit = match status {
            _ if labels.contains_key(PROGRESS_DEADLINE) => {
                start::progress_deadline(labels, &task.spec).unwrap_or(start::DEADLINE_DEFAULT)
            }
            Some(500) => DOUBT_ERROR_AFTER,
            _ => DOUBT_WARM_UP_AFTER,
        };
        (!limit.is_zero() && failing >= limit).then(|| {
            format!(
                "{DOUBT} {port}: {} for GET {}; see its logs, or add a health check if that is intended \
                 (for a slow start, set {PROGRESS_DEADLINE})",
                response(status),
                self.path
            )
        })
    }
}

fn response(status: Option<u16>) -> String {
    status.map_or("no HTTP response".into(), |status| format!("status {status}"))
}

/// The status in the beginning of a response.
pub fn status(response: &[u8]) -> Option<u16> {
    let digits = response.strip_prefix(b"HTTP/1.")?.get(2..5)?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// As in the proxy: 501 and 505 reject the request's method or version.
pub fn is_error(status: u16) -> bool {
    matches!(status, 500 | 502..=504 | 506..)
}

/// Whether a task's error is [the probe's](Probe::describe).
pub fn is_failing(error: &str) -> bool {
    error.contains(FAILS)
}

/// Whether a task's error is a [doubt](Probe::doubt).
pub fn is_doubt(error: &str) -> bool {
    error.starts_with(DOUBT)
}

/// Tells a broken version from a fault that it shares with its running predecessor, such as a database that is down.
#[derive(Default)]
pub struct Blame {
    is_shared: bool,
    since: Duration,
}

impl Blame {
    /// Takes a failed probe at the time `now`, with the predecessor's status. Returns how long the task has failed alone, or `None`
    /// once both have failed for so long that it is no worse than what it replaces.
    pub fn observe(&mut self, predecessor: Option<u16>, now: Duration) -> Option<Duration> {
        let is_shared = predecessor.is_some_and(is_error);
        if is_shared != self.is_shared {
            (self.is_shared, self.since) = (is_shared, now);
        }
        let lasted = now.saturating_sub(self.since);
        match is_shared {
            true => (lasted < SHARED_TIMEOUT).then_some(Duration::ZERO),
            false => Some(lasted),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::labels::{COMPOSE, HTTP_HOST, HTTP_PATH, HTTP_PROTOCOL, HTTP_STRIP};

    fn task(more: &[(&str, &str)]) -> Task {
        let mut task = Task::default();
        for (key, value) in [(COMPOSE, "true"), (HTTP_HOST, "shop.example")]
            .iter()
            .chain(more)
        {
            task.service.labels.insert(key.to_string(), value.to_string());
        }
        task
    }

    #[test]
    fn the_probe_is_a_request_of_the_route() {
        let path = |labels: &[(&str, &str)]| Probe::of(&task(labels)).map(|probe| probe.path);
        assert_eq!(path(&[(HTTP_PATH, "/api")]).unwrap(), "/api");
        assert_eq!(path(&[(HTTP_PATH, "/api"), (HTTP_STRIP, "true")]).unwrap(), "/");
        assert_eq!(path(&[(HTTP_PROTOCOL, "h2c")]), None);
        let request = Probe::of(&task(&[])).unwrap().request();
        assert!(request.starts_with("GET / HTTP/1.1\r\nHost: shop.example\r\n"));
        assert_eq!(status(b"HTTP/1.0 500 Oops"), Some(500));
        assert_eq!(status(b"SSH-2.0-OpenSSH"), None);
    }

    #[test]
    fn a_server_that_warms_up_gets_more_time() {
        let task = task(&[]);
        let probe = Probe::of(&task).unwrap();
        for (status, seconds) in [(Some(500), 60), (Some(503), 600), (None, 600)] {
            for (seconds, verdict) in [(seconds - 1, WAITING), (seconds, UNREACHABLE)] {
                let text = probe.describe(&task, 80, status, Duration::from_secs(seconds));
                assert!(text.starts_with(verdict) && is_failing(&text), "{text}");
            }
        }
    }

    #[test]
    fn a_running_task_is_doubted_once_no_start_explains_its_errors() {
        let slow = [(PROGRESS_DEADLINE, "5m")];
        for (labels, status, seconds) in [
            (&[][..], Some(500), 2),
            (&[], Some(503), 60),
            (&[], None, 60),
            (&slow, Some(500), 300),
        ] {
            let task = task(labels);
            let probe = Probe::of(&task).unwrap();
            let doubt = |seconds| probe.doubt(&task, 80, status, Duration::from_secs(seconds));
            assert_eq!(doubt(seconds - 1), None);
            let text = doubt(seconds).unwrap();
            assert!(is_doubt(&text) && !is_failing(&text), "{text}");
        }
    }

    #[test]
    fn only_a_lasting_fault_of_both_versions_excuses_the_successor() {
        let mut blame = Blame::default();
        for (now, predecessor, alone) in [
            (0, Some(500), Some(0)),
            (29, Some(500), Some(0)),
            (31, Some(200), Some(0)),
            (50, None, Some(19)),
            (60, Some(503), Some(0)),
            (90, Some(500), None),
        ] {
            let found = blame.observe(predecessor, Duration::from_secs(now));
            assert_eq!(found, alone.map(Duration::from_secs), "at {now} s");
        }
    }
}
