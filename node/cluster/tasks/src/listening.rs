//! Whether a task without a health check takes connections yet: its first process runs well before it listens, and the
//! nodes would lead requests to a closed door. Learned from the kernel's list of sockets, so that nothing connects to it.

use shoal_api_types::container::ContainerInspect;
use shoal_api_types::labels;
use shoal_raft_objects::{PortConfig, Task};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// A task that publishes a port and does not listen there is not kept back for longer: it may do so when it likes.
const PATIENCE: Duration = Duration::from_secs(5);
/// Between two looks; longer each time.
const LOOK_FIRST: Duration = Duration::from_millis(4);
const LOOK_MAX: Duration = Duration::from_millis(100);

/// Returns once the process listens on every TCP port that the task publishes through the ingress network, once it is gone, or
/// after five seconds. `pid` is the container's first process.
pub async fn await_listening(task: &Task, pid: i64) {
    let _ = tokio::time::timeout(PATIENCE, await_published(task, pid)).await;
}

async fn await_published(task: &Task, pid: i64) {
    let published = tcp_ports(task).filter(|p| p.publish_mode != "host");
    let wanted = published.map(|p| p.target_port).collect();
    await_ports(wanted, pid, |_| true).await;
}

/// Has no time limit, like a health check: an update must not replace working tasks with ones that take no requests.
pub async fn await_http(port: u16, pid: i64) {
    await_ports([port].into(), pid, |address| !is_loopback(address)).await;
}

/// The port for the HTTPS ingress, if the task has a route.
pub fn http_port(task: &Task, container: &ContainerInspect) -> Option<u16> {
    let own = &task.service.labels;
    own.get(labels::HTTP_HOST)?;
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

/// `address` is as the kernel prints it: hexadecimal words in the host's byte order.
fn is_loopback(address: &str) -> bool {
    let word = |at: usize| u32::from_str_radix(address.get(at * 8..at * 8 + 8)?, 16).ok();
    let words: Vec<u32> = (0..4).map_while(word).map(u32::from_be).collect();
    match words[..] {
        [four] | [0, 0, 0xffff, four] => four >> 24 == 127,
        _ => words == [0, 0, 0, 1],
    }
}

async fn await_ports(wanted: BTreeSet<u16>, pid: i64, counts: fn(&str) -> bool) {
    if wanted.is_empty() || pid <= 0 {
        return;
    }
    let began = Instant::now();
    let mut pause = LOOK_FIRST;
    loop {
        let there = tokio::task::spawn_blocking(move || ports(pid, counts)).await;
        match there {
            Ok(Ok(there)) if !wanted.is_subset(&there) => {}
            // What became of it is told by who waits for its end.
            _ => return,
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min((began.elapsed() / 50).clamp(LOOK_MAX, LOOK_MAX * 10));
    }
}

/// The ports on which anybody listens in the network namespace of a process.
fn ports(pid: i64, counts: fn(&str) -> bool) -> std::io::Result<BTreeSet<u16>> {
    let mut found = listeners(&std::fs::read_to_string(format!("/proc/{pid}/net/tcp"))?, counts);
    // A kernel without IPv6 has no such file.
    if let Ok(six) = std::fs::read_to_string(format!("/proc/{pid}/net/tcp6")) {
        found.extend(listeners(&six, counts));
    }
    Ok(found)
}

/// Of the text of `/proc/net/tcp` or `tcp6`: number, local address and port, the other end's, state, …
fn listeners(table: &str, counts: fn(&str) -> bool) -> BTreeSet<u16> {
    const LISTEN: &str = "0A";
    let port = |line: &str| {
        let mut fields = line.split_whitespace().skip(1);
        let (local, _, state) = (fields.next()?, fields.next()?, fields.next()?);
        let (address, port) = local.rsplit_once(':')?;
        (state == LISTEN && counts(address)).then(|| u16::from_str_radix(port, 16).ok())?
    };
    table.lines().filter_map(port).collect()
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
        assert_eq!(listeners(table, |_| true), [0x1F90, 80].into());
        assert_eq!(listeners(table, |address| !is_loopback(address)), [80].into());
        assert!(is_loopback("00000000000000000000000001000000"));
        assert!(listeners("", |_| true).is_empty());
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
