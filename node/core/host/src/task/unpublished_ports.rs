//! The ports of a stack's task that only other services reach, such as a backend's behind nginx. A file need not name them, and
//! an update may change them, so a server's successor has to be a server, but not on the same port.

use super::exposed_ports;
use super::routed_port::{is_watched, watched_ports};
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::labels::has_http_routes;
use shoal_raft_objects::Task;
use std::collections::BTreeSet;
use std::net::SocketAddr;

/// A service's label: its order `start-first` holds only for a task that [is an application's server](serves_application).
/// It is outside `shoal.`, where an earlier manager would not know it.
pub const IF_SERVER: &str = "stack.start-first-if-server";
/// The defaults of databases, caches and brokers, whose clients two instances would divide.
#[rustfmt::skip]
const STORES: [u16; 24] = [
    1433, 1521, 1883, 2181, 2379, 3306, 4150, 4222, 5432, 5672, 5701, 5984, 6379, 7687, 7700, 8123, 9042, 9092, 9200, 11211,
    11300, 26257, 27017, 61616,
];
/// From here on, the kernel picks a port for a program that asks for any.
const RANDOM_FIRST: u16 = 32768;
/// The defaults of Delve, the JVM, debugpy and Node.js.
const DEBUGGERS: [u16; 4] = [2345, 5005, 5678, 9229];
/// Xdebug's port is often published, although the container is its client.
const XDEBUG: u16 = 9003;
/// Begins the error of a running task that is [misdirected]. It fails no update.
pub const MISDIRECTED: &str = "closed published port";
/// Bounds a task's status.
const REPORTED_MAX: usize = 16;
/// Parts of the names of runtimes whose sockets the host's kernel does not list.
const SANDBOXES: [&str; 3] = ["runsc", "gvisor", "kata"];

/// The TCP ports that the service or its image exposes. `None` if the list of sockets says nothing about the container itself.
pub fn declared(container: &ContainerInspect) -> Option<BTreeSet<u16>> {
    let host = &container.host_config;
    let is_hidden = host.network_mode.starts_with("container:")
        || SANDBOXES.iter().any(|name| host.runtime.contains(name));
    let keys = container.config.exposed_ports.keys();
    (!is_hidden).then(|| keys.filter_map(|key| tcp_number(key)).collect())
}

/// The ports that make a task a server.
pub fn served(listeners: &BTreeSet<SocketAddr>, declared: &BTreeSet<u16>) -> BTreeSet<u16> {
    let counts = |port: &u16| declared.contains(port) || (*port < RANDOM_FIRST && !DEBUGGERS.contains(port));
    open(listeners).filter(counts).take(REPORTED_MAX).collect()
}

pub fn is_store(port: u16) -> bool {
    STORES.contains(&port)
}

/// Whether the task has shown that it is neither a scheduler or worker, which does not listen, nor a store.
pub fn serves_application(task: &Task) -> bool {
    let ports = task.status.served_ports.as_deref().unwrap_or_default();
    !ports.is_empty() && !ports.iter().copied().any(is_store)
}

/// The error of a task that listens on none of its published ports, but on another. A port that opens only at times is no fault
/// beside a working one, or if it is a debugger's, or if the service names its server's port in `expose`.
pub fn misdirected(task: &Task, listeners: &BTreeSet<SocketAddr>) -> Option<String> {
    let published = Vec::from_iter(watched_ports(task).filter(|port| !port.is_interim()));
    let (open, exposed) = (
        BTreeSet::from_iter(listeners.iter().map(SocketAddr::port)),
        exposed(task),
    );
    if published.len() < task.ports.len()
        || published.iter().any(|port| open.contains(&port.target_port))
        || !open.is_disjoint(&exposed)
    {
        return None;
    }
    let mut targets = published.iter().map(|port| port.target_port);
    let closed = targets.find(|port| *port != XDEBUG && !DEBUGGERS.contains(port))?;
    let servers = listeners
        .iter()
        .filter(|own| own.port() < RANDOM_FIRST && !DEBUGGERS.contains(&own.port()));
    let server = servers.min_by_key(|own| own.ip().is_loopback())?;
    Some(format!(
        "{MISDIRECTED}: it leads to port {closed}, but the container listens on {server}; correct `ports`, or make it listen on \
         0.0.0.0:{closed} (if that port opens only at times, add {} to `expose`)",
        server.port()
    ))
}

/// What `old` has served, unless the update suggests that `new` is no server. A route has its own check.
pub fn inherited(old: &Task, new: &Task) -> Vec<u16> {
    let has_route = [old, new]
        .iter()
        .any(|task| has_http_routes(&task.service.labels));
    if has_route || !is_watched(new) {
        return Vec::new();
    }
    let mut ports = old.status.served_ports.clone().unwrap_or_default();
    if !exposed(new).is_empty() || super::traefik::polls(&new.service.labels) {
        return ports;
    }
    let mut withdrawn = exposed(old);
    withdrawn.extend(watched_ports(old).map(|port| port.target_port));
    if ports.iter().any(|port| withdrawn.contains(port)) {
        return Vec::new();
    }
    // Another command may be another program, unless it names the port.
    let words = command(new);
    if words != command(old) {
        let numbers = words
            .iter()
            .flat_map(|word| word.split(|c: char| !c.is_ascii_digit()));
        let numbers: BTreeSet<u16> = numbers.filter_map(|number| number.parse().ok()).collect();
        ports.retain(|port| numbers.contains(port));
    }
    ports
}

/// One of the `inherited` ports, while the task is no server. If some of them are declared, the others do not count: a port for
/// metrics opens although the application hangs. A new port does, since the server may have moved.
pub fn missing(inherited: &[u16], declared: &BTreeSet<u16>, listeners: &BTreeSet<SocketAddr>) -> Option<u16> {
    let Some(main) = inherited.iter().copied().find(|port| declared.contains(port)) else {
        return inherited
            .first()
            .copied()
            .filter(|_| open(listeners).next().is_none());
    };
    let counts = |port: &u16| declared.contains(port) || !inherited.contains(port);
    (!served(listeners, declared).iter().any(counts)).then_some(main)
}

/// Ends the error of a task that misses `port`.
pub(super) fn remedy(task: &Task, port: u16) -> String {
    let other = match exposed(task).contains(&port) {
        true => "remove `expose` or add a health check",
        false => "add a health check",
    };
    format!(
        "the previous task served this port, so make it listen on 0.0.0.0:{port}; if it is no longer a server, {other}"
    )
}

fn open(listeners: &BTreeSet<SocketAddr>) -> impl Iterator<Item = u16> {
    let reachable = listeners.iter().filter(|own| !own.ip().is_loopback());
    reachable.map(SocketAddr::port)
}

/// By the service, not by its image.
fn exposed(task: &Task) -> BTreeSet<u16> {
    let keys = exposed_ports(&task.service.labels).unwrap_or_default();
    keys.iter().filter_map(|key| tcp_number(key)).collect()
}

fn tcp_number(key: &str) -> Option<u16> {
    key.trim_end_matches("/tcp").parse().ok()
}

fn command(task: &Task) -> Vec<&String> {
    let spec = task.spec.container_spec.iter();
    spec.flat_map(|spec| spec.command.iter().chain(&spec.args))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::labels::{COMPOSE, EXPOSE};
    use std::sync::Arc;

    fn sockets(text: &str) -> BTreeSet<SocketAddr> {
        text.split_whitespace().map(|own| own.parse().unwrap()).collect()
    }

    fn task(command: &str, expose: &str) -> Task {
        let mut task = Task::default();
        task.service.labels.insert(COMPOSE.into(), "true".into());
        if !expose.is_empty() {
            task.service.labels.insert(EXPOSE.into(), expose.into());
        }
        let spec = Arc::make_mut(&mut task.spec);
        spec.container_spec.get_or_insert_default().args = vec![command.into()];
        task
    }

    #[test]
    fn a_server_beside_its_published_ports_is_misdirected() {
        for (published, expose, listeners, is_misdirected) in [
            (&[8000][..], "", "0.0.0.0:5000", true),
            (&[8000], "", "127.0.0.1:5000", true),
            (&[9229, 8000], "", "0.0.0.0:5000", true),
            (&[8000], "8000", "0.0.0.0:5000", true),
            (&[8000], "5000", "0.0.0.0:5000", false),
            (&[8000], "", "", false),
            (&[8000], "", "0.0.0.0:9229 0.0.0.0:41234", false),
            (&[8000], "", "127.0.0.1:8000 0.0.0.0:5000", false),
            (&[5000, 4000], "", "0.0.0.0:5000 0.0.0.0:9100", false),
            (&[9229, 9003], "", "0.0.0.0:5000", false),
            (&[], "", "0.0.0.0:5000", false),
        ] {
            let mut task = task("serve", expose);
            task.ports
                .extend(published.iter().map(|port| shoal_raft_objects::PortConfig {
                    target_port: *port,
                    ..Default::default()
                }));
            let error = misdirected(&task, &sockets(listeners));
            assert_eq!(
                error.is_some(),
                is_misdirected,
                "{published:?} {expose} {listeners}"
            );
        }
    }

    #[test]
    fn loopback_random_and_debugger_ports_make_no_server() {
        let listeners = sockets("127.0.0.1:80 0.0.0.0:9229 0.0.0.0:41234 [::]:50051 0.0.0.0:8000");
        assert_eq!(Vec::from_iter(served(&listeners, &BTreeSet::new())), [8000]);
        assert_eq!(
            Vec::from_iter(served(&listeners, &BTreeSet::from([80, 50051]))),
            [8000, 50051]
        );
    }

    #[test]
    fn a_successor_is_a_server_unless_the_update_suggests_otherwise() {
        for (was_exposed, command, expose, is_held) in [
            ("", "serve", "", true),
            ("", "serve --bind 127.0.0.1:8000", "", true),
            ("", "work", "", false),
            ("8000", "work", "8000", true),
            ("8000", "serve", "9000", true),
            ("8000", "serve", "", false),
        ] {
            let (mut old, new) = (task("serve", was_exposed), task(command, expose));
            assert!(inherited(&old, &new).is_empty());
            old.status.served_ports = Some(vec![8000]);
            assert_eq!(inherited(&old, &new) == [8000], is_held, "{command}, {expose}");
            assert!(inherited(&old, &Task::default()).is_empty());
        }
    }

    #[test]
    fn schedulers_and_stores_serve_no_application() {
        for (ports, expected) in [
            (None, false),
            (Some(vec![]), false),
            (Some(vec![6379]), false),
            (Some(vec![4222, 8222]), false),
            (Some(vec![8000]), true),
        ] {
            let mut task = Task::default();
            task.status.served_ports = ports;
            assert_eq!(
                serves_application(&task),
                expected,
                "{:?}",
                task.status.served_ports
            );
        }
    }

    #[test]
    fn a_server_may_change_its_port() {
        for (listeners, undeclared, declared) in [
            ("", Some(4369), Some(8000)),
            ("127.0.0.1:8000", Some(4369), Some(8000)),
            ("0.0.0.0:4369 0.0.0.0:41234", None, Some(8000)),
            ("[::]:8000", None, None),
            ("0.0.0.0:9000", None, None),
        ] {
            let with = |ports: BTreeSet<u16>| missing(&[4369, 8000], &ports, &sockets(listeners));
            assert_eq!(with(BTreeSet::new()), undeclared, "{listeners}");
            assert_eq!(with(BTreeSet::from([8000])), declared, "{listeners}");
        }
        assert_eq!(missing(&[], &BTreeSet::from([8000]), &sockets("")), None);
    }
}
