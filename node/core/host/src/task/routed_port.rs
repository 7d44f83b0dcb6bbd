//! Judges a starting task whose HTTP port or published port accepts no connection from outside its container.
//!
//! The verdict is the task's error while it stays `Starting`. It fails an update or a deploy, but never stops the task: one that
//! was only slow becomes ready when it listens.

use super::{start, unpublished_ports};
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::labels::{
    HTTP_PORT, HTTP_ROUTES, PROGRESS_DEADLINE, STACK_REVISION, ServiceOptions, has_http_routes, http_ports,
};
use shoal_raft_objects::{PortConfig, Task};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

/// The beginnings of the task's error before and after its time limit. Managers and clients of other releases read them.
pub const WAITING: &str = "waiting for TCP port";
pub const UNREACHABLE: &str = "unreachable TCP port";
/// Ends the revision label of a version that keeps its previous routes until its stack is ready.
pub const INTERIM: &str = ",interim";
/// The same for a stop-first version that then loses them all, and need not serve them.
pub const INTERIM_ROUTES: &str = ",interim-routes";
/// For a start-first service whose new version cannot serve the port or route that it gives up.
pub const STILL_SERVES: &str = "it serves until its successor is ready. If this version cannot, give it another service name and \
                                pass --prune, or accept a gap with deploy.update_config.order: stop-first";
/// For a server that has evidently started.
const STARTED_TIMEOUT: Duration = Duration::from_secs(20);
/// A port for metrics or debugging may open long before the application's.
const OTHER_PORT_TIMEOUT: Duration = Duration::from_secs(120);
/// A task that [serves only other services](Misbound::is_internal) becomes ready after its verdict has had time to fail an update.
/// Its published port may be a leftover, and a restart or a rollback must bring such a service back.
pub const INTERNAL_HOLD: Duration = Duration::from_secs(STARTED_TIMEOUT.as_secs() + 10);
const NAMED_MAX: usize = 4;

/// Whether its node reports the ports that the task serves. Services of other clients behave as in Docker.
pub fn is_watched(task: &Task) -> bool {
    task.job_iteration.is_none() && ServiceOptions::of(&task.service.labels).compose
}

/// The published ports for which a node reports whether the task serves them.
pub fn watched_ports(task: &Task) -> impl Iterator<Item = &PortConfig> {
    let is_watched = !task.ports.is_empty() && is_watched(task);
    let is_tcp = |port: &PortConfig| matches!(port.protocol.as_str(), "" | "tcp");
    task.ports.iter().filter(move |port| is_watched && is_tcp(port))
}

pub fn is_published(task: &Task, port: u16) -> bool {
    watched_ports(task).any(|own| own.target_port == port)
}

/// The container's addresses to which none of its published ports leads. Its host name resolves to one of them.
/// `ingress` is its address on the ingress network. A port in host mode may lead to any network of the node itself.
pub fn internal_addresses(
    task: &Task,
    container: &ContainerInspect,
    ingress: Option<Ipv4Addr>,
) -> BTreeSet<IpAddr> {
    let has_host_port = task.ports.iter().any(|port| port.publish_mode == "host");
    let mut internal = BTreeSet::new();
    for endpoint in container.network_settings.networks.values() {
        let address = endpoint.ip_address.parse::<Ipv4Addr>().ok();
        let is_overlay = task.networks.iter().any(|on| Some(on.address) == address);
        if address != ingress && (is_overlay || !has_host_port) {
            internal.extend(address.map(IpAddr::V4));
            internal.extend(endpoint.global_ipv6_address.parse::<IpAddr>().ok());
        }
    }
    internal
}

/// The servers on `ports` that listen only on an [internal address](internal_addresses), as one does that binds to its host name.
/// Under Compose a published port reaches them, so the node leads visitors there.
pub fn internal_servers(
    ports: &BTreeSet<u16>,
    listeners: &BTreeSet<SocketAddr>,
    internal: &BTreeSet<IpAddr>,
) -> BTreeSet<SocketAddrV4> {
    let server = |port: &u16| {
        let mut own = listeners
            .iter()
            .filter(|own| own.port() == *port && !own.ip().is_loopback());
        own.clone()
            .all(|own| internal.contains(&own.ip()))
            .then_some(())?;
        own.find_map(|own| match own {
            SocketAddr::V4(own) => Some(*own),
            SocketAddr::V6(_) => None,
        })
    };
    ports.iter().filter_map(server).collect()
}

/// A published port on which the task listens, but at an address that the port's visitors do not reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Misbound {
    pub port: u16,
    /// Other services reach it there, as at an IPv6 address, to which no visitor can be [led](internal_servers). Otherwise it is on loopback.
    pub is_internal: bool,
}

/// Such a port, if the task has no listener that a visitor could reach. Other closed ports are allowed, as in Docker.
pub fn misbound(
    task: &Task,
    listeners: &BTreeSet<SocketAddr>,
    internal: &BTreeSet<IpAddr>,
) -> Option<Misbound> {
    let is_tcp = task
        .ports
        .iter()
        .all(|port| matches!(port.protocol.as_str(), "" | "tcp"));
    let is_hidden = |own: &SocketAddr| own.ip().is_loopback() || internal.contains(&own.ip());
    if !is_tcp || !listeners.iter().all(is_hidden) {
        return None;
    }
    // Beside a server for other services, a listener on loopback is meant to be private.
    let is_internal = listeners.iter().any(|own| !own.ip().is_loopback());
    let counts = |own: &&SocketAddr| !is_internal || !own.ip().is_loopback();
    let mut published = task.ports.iter().map(|port| port.target_port);
    let port = published.find(|port| listeners.iter().filter(counts).any(|own| own.port() == *port))?;
    Some(Misbound { port, is_internal })
}

/// The error of a running task that is misbound: it was slow to listen, or its hold has ended. `unchanged` is as in [`ClosedPort`].
pub fn running_verdict(
    task: &Task,
    Misbound { port, is_internal }: Misbound,
    listeners: &BTreeSet<SocketAddr>,
    may_initialize: bool,
    unchanged: Duration,
) -> Option<String> {
    let closed = ClosedPort {
        port,
        is_inherited: false,
        is_internal,
        is_healthy: false,
        lacks_tls: false,
        may_initialize,
        listeners,
        // The verdict of the hold must not lapse.
        unchanged: if is_internal { INTERNAL_HOLD } else { unchanged },
    };
    Some(closed.describe(task)).filter(|text| text.starts_with(UNREACHABLE))
}

/// Whether the task serves other ports in place of routes that it has only until a deploy has moved them to another service.
pub fn has_given_up_routes(task: &Task, listeners: &BTreeSet<SocketAddr>) -> bool {
    let revision = task.service.labels.get(STACK_REVISION);
    revision.is_some_and(|label| label.ends_with(INTERIM_ROUTES))
        && listeners.iter().any(|own| !own.ip().is_loopback())
}

/// The port that a starting task's error names. Its node looks at the ports of its routes first, and in their order.
pub fn closed_port(error: &str) -> Option<u16> {
    let rest = error.strip_prefix(WAITING).or(error.strip_prefix(UNREACHABLE))?;
    rest.split_once(':')?.0.trim_start().parse().ok()
}

pub struct ClosedPort<'a> {
    pub port: u16,
    /// It is awaited only because the task's predecessor served it.
    pub is_inherited: bool,
    /// It is awaited only because it is [bound to an internal address](Misbound::is_internal).
    pub is_internal: bool,
    /// It has passed a health check.
    pub is_healthy: bool,
    /// The port is open, but its route's protocol is HTTPS and the handshake fails.
    pub lacks_tls: bool,
    /// It may be a database that initializes its files. Images such as MongoDB's listen on loopback meanwhile.
    pub may_initialize: bool,
    pub listeners: &'a BTreeSet<SocketAddr>,
    /// Since the listeners last changed.
    pub unchanged: Duration,
}

impl ClosedPort<'_> {
    pub fn describe(&self, task: &Task) -> String {
        let (port, limit) = (self.port, self.time_limit(task));
        let named = self.listeners.iter().take(NAMED_MAX).map(ToString::to_string);
        let named = named.collect::<Vec<_>>().join(", ");
        let mut found = match self.listeners.len() {
            0 => "nothing listens in the container".to_owned(),
            1..=NAMED_MAX => format!("the container listens on {named}"),
            count => format!("the container listens on {named} and {} more", count - NAMED_MAX),
        };
        let is_specific = |ip: IpAddr| !ip.is_loopback() && !ip.is_unspecified();
        if self
            .listeners
            .iter()
            .any(|own| own.port() == port && is_specific(own.ip()))
        {
            found
                .push_str(" (a server that binds to its host name, such as Next.js, needs HOSTNAME=0.0.0.0)");
        }
        let is_waiting = limit.is_zero() || self.unchanged < limit;
        // A deadline or a timeout may end the update before the verdict, so both texts have the remedy.
        if self.lacks_tls {
            return format!(
                "{} {port}: it accepts connections, but no TLS handshake; remove \"protocol: https\" from its route, \
                 or make it serve TLS 1.2 or 1.3 to clients that send no server name",
                if is_waiting { WAITING } else { UNREACHABLE }
            );
        }
        if self.is_internal {
            return format!(
                "{} {port}: {found}; only other services reach it there, so make it listen on 0.0.0.0:{port}, or do not publish it",
                if is_waiting { WAITING } else { UNREACHABLE }
            );
        }
        if self.is_unpublished(task) {
            return format!(
                "{} {port}: {found}; {} (for a slow start, set {PROGRESS_DEADLINE})",
                if is_waiting { WAITING } else { UNREACHABLE },
                unpublished_ports::remedy(task, port)
            );
        }
        let own = task
            .ports
            .iter()
            .find(|own| own.target_port == port && own.is_interim());
        if let Some(own) = own.filter(|_| self.is_inherited) {
            let verdict = if is_waiting { WAITING } else { UNREACHABLE };
            return match own.deferred() {
                Some(number) => format!(
                    "{verdict} {port}: {found}; it is to take over the published port {number}, so make it listen on 0.0.0.0:{port} \
                     (for a slow start, set {PROGRESS_DEADLINE})"
                ),
                None => format!("{verdict} {port}: {found}; {STILL_SERVES}"),
            };
        }
        if self.is_inherited {
            return format!(
                "{} {port}: {found}; the previous task served this published port, so make it listen on 0.0.0.0:{port}, \
                 or stop publishing the port, or add a health check (for a slow start, set {PROGRESS_DEADLINE})",
                if is_waiting { WAITING } else { UNREACHABLE }
            );
        }
        if is_waiting {
            return format!("{WAITING} {port}: {found}");
        }
        let alternative = match has_http_routes(&task.service.labels) {
            true if http_ports(&task.service.labels).contains(&Some(port)) => {
                format!("set {} to its port", HTTP_ROUTES.replace("KEY", "port"))
            }
            true => format!("set {HTTP_PORT} to its port"),
            false => "do not publish it".into(),
        };
        format!(
            "{UNREACHABLE} {port}: {found}; make it listen on 0.0.0.0:{port}, or {alternative} \
             (for a slow start, set {PROGRESS_DEADLINE})"
        )
    }

    fn is_unpublished(&self, task: &Task) -> bool {
        self.is_inherited && !is_published(task, self.port)
    }

    /// Zero for none.
    fn time_limit(&self, task: &Task) -> Duration {
        if self.is_internal {
            return STARTED_TIMEOUT;
        }
        let labels = &task.service.labels;
        let is_bound = self.listeners.iter().any(|own| own.port() == self.port);
        // Any other server would do for an unpublished port, so what listens is no sign of a finished start.
        let may_be_starting = self.listeners.is_empty() || (self.is_unpublished(task) && !is_bound);
        if may_be_starting || self.may_initialize || labels.contains_key(PROGRESS_DEADLINE) {
            start::progress_deadline(labels, &task.spec).unwrap_or(start::DEADLINE_DEFAULT)
        } else if self.is_healthy || is_bound {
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
    fn visitors_are_led_only_to_a_server_that_they_would_miss() {
        let internal = ["10.0.1.3", "fd00::3"]
            .map(|address| address.parse().unwrap())
            .into();
        for (listeners, expected) in [
            ("10.0.1.3:80 10.0.1.3:81 127.0.0.1:80", "10.0.1.3:80"),
            ("10.0.1.3:80 [::]:80", ""),
            ("10.0.1.3:80 10.255.0.3:80", ""),
            ("127.0.0.1:80 [fd00::3]:80", ""),
        ] {
            let all = listeners.split(' ').map(|own| own.parse().unwrap()).collect();
            let found = internal_servers(&[80].into(), &all, &internal);
            assert_eq!(
                String::from_iter(found.iter().map(ToString::to_string)),
                expected,
                "{listeners}"
            );
        }
    }

    #[test]
    fn a_published_port_counts_only_if_the_task_serves_no_client() {
        let mut task = Task::default();
        task.ports.push(shoal_raft_objects::PortConfig {
            target_port: 80,
            ..Default::default()
        });
        let internal = ["10.0.1.3", "fd00::3"].map(|ip| ip.parse().unwrap()).into();
        for (listeners, is_internal) in [
            ("127.0.0.1:80", Some(false)),
            ("", None),
            ("127.0.0.1:81", None),
            ("[::1]:80 0.0.0.0:81", None),
            ("10.0.1.3:80", Some(true)),
            ("[fd00::3]:80 127.0.0.1:80", Some(true)),
            ("10.0.1.3:81 127.0.0.1:80", None),
            ("10.0.1.3:80 10.0.0.3:80", None),
            ("10.0.1.3:80 0.0.0.0:81", None),
            ("[::]:80", None),
        ] {
            let parsed = listeners.split(' ').filter_map(|own| own.parse().ok()).collect();
            let expected = is_internal.map(|is_internal| Misbound {
                port: 80,
                is_internal,
            });
            assert_eq!(misbound(&task, &parsed, &internal), expected, "{listeners}");
        }
    }

    #[test]
    fn a_port_in_host_mode_may_lead_to_a_network_of_the_node() {
        let (ingress, stack, bridge) = ([10, 0, 0, 3], [10, 0, 1, 3], [172, 20, 0, 3]);
        let mut container = ContainerInspect::default();
        container.network_settings.networks = [ingress, stack, bridge]
            .into_iter()
            .map(|ip| {
                let endpoint = shoal_api_types::network::EndpointSettings {
                    ip_address: Ipv4Addr::from(ip).to_string(),
                    ..Default::default()
                };
                (endpoint.ip_address.clone(), endpoint)
            })
            .collect();
        for (mode, expected) in [("ingress", vec![stack, bridge]), ("host", vec![stack])] {
            let mut task = Task::default();
            task.ports.push(PortConfig {
                publish_mode: mode.into(),
                ..Default::default()
            });
            task.networks.push(shoal_raft_objects::Attachment {
                network: "stack".into(),
                address: stack.into(),
                prefix_len: 24,
                address6: None,
                mac: [0; 6],
                aliases: Vec::new(),
            });
            let expected: BTreeSet<_> = expected.into_iter().map(IpAddr::from).collect();
            assert_eq!(
                internal_addresses(&task, &container, Some(ingress.into())),
                expected
            );
        }
    }

    #[test]
    fn an_internal_listener_gets_its_verdict_before_it_is_ready() {
        let mut task = Task::default();
        task.service.labels.insert(PROGRESS_DEADLINE.into(), "1h".into());
        let closed = ClosedPort {
            port: 80,
            is_inherited: false,
            is_internal: true,
            is_healthy: false,
            lacks_tls: false,
            may_initialize: true,
            listeners: &["10.0.1.3:80".parse().unwrap()].into(),
            unchanged: INTERNAL_HOLD - Duration::from_secs(10),
        };
        let text = closed.describe(&task);
        for part in [UNREACHABLE, "10.0.1.3:80", "0.0.0.0:80", "HOSTNAME=0.0.0.0"] {
            assert!(text.contains(part), "{text}");
        }
    }

    #[test]
    fn a_running_task_gets_the_same_verdicts() {
        for (listener, is_internal, may_initialize, seconds, is_judged) in [
            ("10.0.1.3:80", true, true, 0, true),
            ("127.0.0.1:80", false, false, 19, false),
            ("127.0.0.1:80", false, false, 20, true),
            ("127.0.0.1:80", false, true, 599, false),
        ] {
            let (own, listeners) = (
                Misbound {
                    port: 80,
                    is_internal,
                },
                [listener.parse().unwrap()].into(),
            );
            let unchanged = Duration::from_secs(seconds);
            let verdict = running_verdict(&Task::default(), own, &listeners, may_initialize, unchanged);
            assert_eq!(verdict.is_some(), is_judged, "{listener} after {seconds} s");
        }
    }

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
                    is_inherited: false,
                    is_internal: false,
                    is_healthy,
                    lacks_tls: false,
                    may_initialize: false,
                    listeners,
                    unchanged,
                }
                .describe(&task);
                assert!(text.starts_with(verdict) && text.contains(listener), "{text}");
                assert_eq!(closed_port(&text), Some(80));
            }
        }
    }
}
