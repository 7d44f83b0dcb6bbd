//! Waits until a task accepts connections: its first process runs well before it listens. The kernel's list of sockets decides
//! where it can, so that most tasks see no connection of ours.

use crate::detours::Detours;
use crate::{TaskRunner, handshake, health, networks};
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::labels;
use shoal_node_core_host::task::routed_port::{
    ClosedPort, INTERNAL_HOLD, has_given_up_routes, internal_addresses, is_published, is_watched, misbound,
    running_verdict, watched_ports,
};
use shoal_node_core_host::task::{start, unpublished_ports};
use shoal_raft_objects::{Attachment, PortConfig, Task};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::Instant;

/// A task that publishes a port and does not listen there is not kept back for longer: it may do so when it likes.
const PATIENCE: Duration = Duration::from_secs(5);
/// Between two looks; longer each time.
const LOOK_FIRST: Duration = Duration::from_millis(4);
const LOOK_MAX: Duration = Duration::from_millis(100);
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two handshakes, each of which a server without TLS logs.
const HANDSHAKE_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two reports of a closed port, each of which is a write to the Raft log.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// Between two looks at a running task that publishes no port or does not serve all; longer each time.
const WATCH_FIRST: Duration = Duration::from_millis(250);
const WATCH_MAX: Duration = Duration::from_secs(30);
/// Between two extra health checks; longer each time.
const PROBE_FIRST: Duration = Duration::from_millis(250);
const PROBE_MAX: Duration = Duration::from_secs(5);
/// The first one of a task that shows no listener of its own. Docker's default interval brings a check then too.
const PROBE_LATEST: Duration = Duration::from_secs(30);
/// The daemon's DNS resolver, which listens in every container.
const RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);

/// Returns once the process listens on every TCP port that the task publishes through the ingress network (a stack's task: in
/// any mode), once it is gone, or after five seconds. `pid` is the container's first process.
pub async fn await_listening(task: &Task, pid: i64) {
    let _ = tokio::time::timeout(PATIENCE, await_published(task, pid)).await;
}

async fn await_published(task: &Task, pid: i64) {
    let published = tcp_ports(task).filter(|p| p.publish_mode != "host" || is_watched(task));
    let began = Instant::now();
    for wanted in published.map(|p| p.target_port).collect::<Vec<_>>() {
        while read_listeners(pid)
            .await
            .is_some_and(|all| all.iter().all(|own| own.port() != wanted))
        {
            pause(began).await;
        }
    }
}

/// Returns once the task accepts connections on its HTTP ports, with TLS where a route asks for it, and on the ports that its
/// predecessor served (for [unpublished ones](unpublished_ports::missing), another may do), or once its process is gone.
/// A task without a route is also held back while it [listens where no visitor reaches it](misbound).
/// False if it has ended with such a port still closed.
pub async fn await_reachable(
    runner: &TaskRunner,
    task: &Task,
    container: &ContainerInspect,
    report_delay: &(dyn Fn(String) + Sync),
) -> bool {
    let routed = http_ports(task, container);
    let has_no_ports = task.ports.is_empty() && task.awaited_ports.is_empty();
    if routed.is_empty() && (has_no_ports || container.network_settings.networks.contains_key("host")) {
        return true;
    }
    let address = ingress_address(runner, task).await;
    let internal = internal_addresses(task, container, address);
    let secure = resolved(labels::http_tls_ports(&task.service.labels), task, container);
    let is_checked = health::is_checked(container);
    let is_moving = |port: &u16| {
        task.ports
            .iter()
            .any(|own| own.target_port == *port && own.is_interim())
    };
    let (inherited, unpublished): (Vec<u16>, Vec<u16>) = task
        .awaited_ports
        .iter()
        .copied()
        .filter(|port| !is_checked || is_moving(port))
        .partition(|port| is_published(task, *port));
    let declared = unpublished_ports::declared(container);
    let find_missing = |listeners: &BTreeSet<SocketAddr>| {
        unpublished_ports::missing(&unpublished, declared.as_ref()?, listeners)
    };
    let mut missing = find_missing(&BTreeSet::new());
    let mut awaited: Vec<_> = inherited
        .into_iter()
        .rev()
        .chain(routed.iter().rev().copied())
        .collect();
    let began = Instant::now();
    let (mut known, mut changed_at) = (BTreeSet::new(), began);
    let (mut reported, mut reported_at) = (String::new(), began);
    let mut detours = Detours::new(runner, task, container, &internal);
    while let Some(listeners) = detours.read_listeners().await {
        missing = find_missing(&listeners);
        let required = awaited.last().copied().or(missing);
        let hidden =
            misbound(task, &listeners, &internal).filter(|_| required.is_none() && routed.is_empty());
        let Some(port) = required.or(hidden.map(|own| own.port)) else {
            break;
        };
        let is_internal = hidden.is_some_and(|own| own.is_internal);
        // Only a connection to the ingress address can prove the list wrong.
        let is_open =
            (hidden.is_none() || address.is_some()) && is_reachable(&listeners, address, port).await;
        let lacks_tls = match address {
            Some(address) if is_open && secure.contains(&port) => {
                handshake::lacks_tls((address, port).into()).await
            }
            _ => false,
        };
        if is_open && !lacks_tls {
            match awaited.pop() {
                Some(_) => continue,
                None => return true,
            }
        }
        if listeners != known {
            (known, changed_at) = (listeners, Instant::now());
        }
        if is_internal && changed_at.elapsed() >= INTERNAL_HOLD {
            break;
        }
        if routed.contains(&port)
            && has_given_up_routes(task, &known)
            && changed_at.elapsed() >= PATIENCE
            && awaited.pop().is_some()
        {
            continue;
        }
        let closed = ClosedPort {
            port,
            is_inherited: !routed.contains(&port) && (!awaited.is_empty() || missing.is_some()),
            is_internal,
            is_healthy: is_checked,
            lacks_tls,
            may_initialize: !routed.contains(&port) && container.mounts.iter().any(|mount| mount.rw),
            listeners: &known,
            unchanged: changed_at.elapsed(),
        };
        let text = closed.describe(task);
        if text != reported && reported_at.elapsed() >= REPORT_INTERVAL {
            report_delay(text.clone());
            (reported, reported_at) = (text, Instant::now());
        }
        match lacks_tls {
            true => tokio::time::sleep(HANDSHAKE_INTERVAL).await,
            false => pause(began).await,
        }
    }
    awaited.is_empty() && missing.is_none()
}

/// Has a Compose task's health checked from the moment that it listens, so that its clients need not wait for a whole interval.
/// Not earlier: the temporary server of a database's first start passes checks, and listens only on loopback or a socket file.
pub async fn hasten_health_check(runner: &TaskRunner, task: &Task, container: &ContainerInspect) -> ! {
    if !labels::ServiceOptions::of(&task.service.labels).compose {
        std::future::pending::<!>().await
    }
    let mode = &container.host_config.network_mode;
    let has_own_network =
        !container.network_settings.networks.contains_key("host") && !mode.starts_with("container:");
    let began = Instant::now();
    let is_closed =
        |all: BTreeSet<SocketAddr>| !has_own_network || all.iter().all(|own| own.ip().is_loopback());
    while began.elapsed() < PROBE_LATEST && read_listeners(container.state.pid).await.is_some_and(is_closed) {
        pause(began).await;
    }
    let began = Instant::now();
    loop {
        runner.engine.probe_now(&container.id);
        tokio::time::sleep((began.elapsed() / 4).clamp(PROBE_FIRST, PROBE_MAX)).await;
    }
}

/// Reports the ports that a running task serves, until it serves all its published ones or the time that a successor would get is over.
/// With them goes the [verdict](running_verdict) on a server that visitors cannot reach, which is watched for as long as that holds.
pub async fn watch_served(runner: &TaskRunner, task: &Task, report: &(dyn Fn(Vec<u16>, String) + Sync)) {
    if !is_watched(task) {
        return;
    }
    let published: BTreeSet<_> = watched_ports(task).map(|port| port.target_port).collect();
    let Ok(container) = runner.inspect(task).await else {
        return;
    };
    if container.network_settings.networks.contains_key("host") {
        return;
    }
    let declared = unpublished_ports::declared(&container);
    // Most tasks publish nothing and are watched to the end, and each look makes the kernel walk all its sockets.
    let (address, pace) = match published.is_empty() {
        true => (None, 3),
        false => (ingress_address(runner, task).await, 10),
    };
    let deadline = start::progress_deadline(&task.service.labels, &task.spec);
    let limit = deadline.unwrap_or_default().max(start::DEADLINE_DEFAULT);
    let internal = internal_addresses(task, &container, address);
    let has_no_routes = http_ports(task, &container).is_empty();
    let (began, mut known) = (Instant::now(), None);
    let (mut served, mut changed_at) = (Vec::new(), began);
    let mut detours = Detours::new(runner, task, &container, &internal);
    while let Some(all) = detours.read_listeners().await {
        let mut listeners = all.clone();
        let others = declared
            .as_ref()
            .map(|ports| unpublished_ports::served(&listeners, ports));
        let mut others = others.unwrap_or_default();
        others.retain(|port| !published.contains(port));
        listeners.retain(|own| published.contains(&own.port()) || others.contains(&own.port()));
        // Servers log a connection without a request, and some block its client, so there is none without a change.
        if known.as_ref() != Some(&listeners) {
            served.clear();
            for port in BTreeSet::from_iter(listeners.iter().map(SocketAddr::port)) {
                if others.contains(&port) || is_reachable(&listeners, address, port).await {
                    served.push(port);
                }
            }
            (known, changed_at) = (Some(listeners), Instant::now());
        }
        let hidden =
            misbound(task, &all, &internal).filter(|own| has_no_routes && !served.contains(&own.port));
        let may_initialize = container.mounts.iter().any(|mount| mount.rw);
        let verdict =
            hidden.and_then(|own| running_verdict(task, own, &all, may_initialize, changed_at.elapsed()));
        let misdirected =
            unpublished_ports::misdirected(task, &all).filter(|_| has_no_routes && declared.is_some());
        let is_faulty = hidden.is_some() || misdirected.is_some();
        report(served.clone(), verdict.or(misdirected).unwrap_or_default());
        let serves_all = !published.is_empty() && published.iter().all(|port| served.contains(port));
        if serves_all || (began.elapsed() >= limit && !is_faulty) {
            return;
        }
        tokio::time::sleep((began.elapsed() / pace).clamp(WATCH_FIRST, WATCH_MAX)).await;
    }
}

async fn ingress_address(runner: &TaskRunner, task: &Task) -> Option<Ipv4Addr> {
    Some(ingress_attachment(runner, task).await?.address)
}

pub async fn ingress_attachment<'t>(runner: &TaskRunner, task: &'t Task) -> Option<&'t Attachment> {
    let mut found = None;
    for attachment in &task.networks {
        let network = networks::wait(&runner.overlays, attachment.network.as_str()).await;
        if network.is_ok_and(|network| network.ingress) {
            found = Some(attachment);
        }
    }
    found
}

/// `address` is the task's on the ingress network.
async fn is_reachable(listeners: &BTreeSet<SocketAddr>, address: Option<Ipv4Addr>, port: u16) -> bool {
    let bound = || {
        listeners
            .iter()
            .filter(|own| own.port() == port)
            .map(SocketAddr::ip)
    };
    let Some(address) = address else {
        return bound().any(|ip| !ip.is_loopback());
    };
    if bound().any(|ip| ip == Ipv4Addr::UNSPECIFIED || ip == address) {
        return true;
    }
    // The list shows neither whether [::] takes IPv4, nor the sockets of a sandbox with its own kernel.
    match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port))).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => false,
        // A fault of this host's network is not the task's.
        _ => bound().any(|ip| ip.is_unspecified()),
    }
}

/// The ports of the task's routes. Its own is the first, if a route uses it.
pub fn http_ports(task: &Task, container: &ContainerInspect) -> Vec<u16> {
    resolved(
        labels::http_ports(&task.service.labels).into_iter(),
        task,
        container,
    )
}

fn resolved(ports: impl Iterator<Item = Option<u16>>, task: &Task, container: &ContainerInspect) -> Vec<u16> {
    ports
        .filter_map(|port| port.or_else(|| own_http_port(task, container)))
        .collect()
}

fn own_http_port(task: &Task, container: &ContainerInspect) -> Option<u16> {
    let own = &task.service.labels;
    let only = |ports: BTreeSet<u16>| ports.first().copied().filter(|_| ports.len() == 1);
    let number = |key: &String| key.trim_end_matches("/tcp").parse::<u16>().ok();
    let exposed = shoal_node_core_host::task::exposed_ports(own).unwrap_or_default();
    let of_service = tcp_ports(task)
        .map(|p| p.target_port)
        .chain(exposed.iter().filter_map(number));
    let port = labels::http_port(own)
        .ok()?
        .or_else(|| only(of_service.collect()))
        .or_else(|| only(container.config.exposed_ports.keys().filter_map(number).collect()));
    Some(port.unwrap_or(80))
}

fn tcp_ports(task: &Task) -> impl Iterator<Item = &PortConfig> {
    task.ports
        .iter()
        .filter(|p| matches!(p.protocol.as_str(), "" | "tcp"))
}

async fn pause(began: Instant) {
    let longest = (began.elapsed() / 50).clamp(LOOK_MAX, LOOK_MAX * 10);
    tokio::time::sleep(began.elapsed().clamp(LOOK_FIRST, longest)).await;
}

/// The listening TCP sockets in the network namespace of a process. `None` once it is gone.
pub async fn read_listeners(pid: i64) -> Option<BTreeSet<SocketAddr>> {
    let read = move |name| std::fs::read_to_string(format!("/proc/{pid}/net/{name}"));
    // A kernel without IPv6 lacks the second file.
    let both = move || {
        Some(listeners(
            &[read("tcp").ok()?, read("tcp6").unwrap_or_default()].concat(),
        ))
    };
    shoal_node_spawn::spawn_blocking(both).await.ok()?
}

/// Parses `/proc/net/tcp` or `tcp6`: number, local address and port, the other end's, state, …
fn listeners(table: &str) -> BTreeSet<SocketAddr> {
    const LISTEN: &str = "0A";
    let socket = |line: &str| {
        let mut fields = line.split_whitespace().skip(1);
        let (local, _, state) = (fields.next()?, fields.next()?, fields.next()?);
        let (address, port) = local.rsplit_once(':').filter(|_| state == LISTEN)?;
        Some(SocketAddr::new(
            parse_address(address)?,
            u16::from_str_radix(port, 16).ok()?,
        ))
    };
    table
        .lines()
        .filter_map(socket)
        .filter(|own| own.ip() != RESOLVER)
        .collect()
}

/// The kernel prints hexadecimal words in the host's byte order.
fn parse_address(text: &str) -> Option<IpAddr> {
    let word = |at: usize| u32::from_str_radix(text.get(at * 8..at * 8 + 8)?, 16).ok();
    let bytes: Vec<u8> = (0..4).map_while(word).flat_map(u32::to_ne_bytes).collect();
    match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(four) => Some(four.into()),
        Err(_) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_are_read_from_the_kernels_table() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt\n   \
            0: 0100007F:1F90 00000000:0000 0A 00000000:00000000 00:00000000 00000000\n   \
            1: 00000000000000000000000000000000:0050 00000000000000000000000000000000:0000 0A 00000000:00000000\n   \
            2: 0100007F:C350 0100007F:1F90 01 00000000:00000000 00:00000000 00000000\n   \
            3: broken\n";
        let expected = ["127.0.0.1:8080", "[::]:80"].map(|text| text.parse().unwrap());
        assert_eq!(listeners(table), expected.into());
        assert!(
            parse_address("00000000000000000000000001000000")
                .unwrap()
                .is_loopback()
        );
        assert!(listeners("").is_empty());
    }

    #[tokio::test]
    async fn a_connection_decides_what_the_list_cannot() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let (address, port) = (Some(Ipv4Addr::LOCALHOST), socket.local_addr().unwrap().port());
        let ipv6_only = [format!("[::]:{port}").parse().unwrap()].into();
        assert!(!is_reachable(&ipv6_only, address, port).await);
        let _unlisted = socket.listen(1).unwrap();
        assert!(is_reachable(&BTreeSet::new(), address, port).await);
    }

    #[tokio::test]
    async fn it_waits_for_a_listener_and_not_for_what_needs_none() {
        let own = i64::from(std::process::id());
        let task = |port: u16, protocol: &str, mode: &str| {
            let mut task = Task::default();
            task.ports.push(shoal_raft_objects::PortConfig {
                protocol: protocol.into(),
                target_port: port,
                publish_mode: mode.into(),
                ..Default::default()
            });
            task
        };
        let free = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = free.local_addr().expect("an address").port();
        drop(free);
        // Without PATIENCE, a wait for the closed port never ends.
        let hang = Duration::from_secs(60);
        let gone = i64::from(i32::MAX);
        for (protocol, mode, pid) in [
            ("udp", "ingress", own),
            ("tcp", "host", own),
            ("tcp", "ingress", gone),
        ] {
            let ended = tokio::time::timeout(hang, await_published(&task(port, protocol, mode), pid)).await;
            assert!(ended.is_ok(), "it waits for {protocol} {mode} of {pid}");
        }
        let task = task(port, "tcp", "ingress");
        let mut waiting = std::pin::pin!(await_published(&task, own));
        tokio::select! {
            biased;
            () = tokio::time::sleep(Duration::from_millis(150)) => {}
            () = &mut waiting => panic!("nothing listens yet"),
            () = await_listening(&task, own) => panic!("it gave up early"),
        }
        let _listener = std::net::TcpListener::bind(("127.0.0.1", port)).expect("the port");
        tokio::time::timeout(hang, waiting)
            .await
            .expect("the listener is seen");
    }
}
