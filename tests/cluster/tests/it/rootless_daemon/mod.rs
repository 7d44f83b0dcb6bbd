//! The start, the helper processes and the network of a daemon that an ordinary user runs.

mod network;
mod start;

use crate::across_nodes::{LIMIT, ok};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use shoal_tests_cluster::IMAGE;
use shoal_tests_harness::{Host, World, busybox_tar, eventually};
use std::fs;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

fn rootless_host(world: &mut World) -> Host {
    let mut host = world.host();
    host.make_rootless();
    host
}

/// Starts the daemon, and an idle container named `app`.
fn start_with_container(host: &mut Host, options: &str) {
    host.start();
    ok(host, &format!("import {} {IMAGE}", busybox_tar().display()));
    ok(
        host,
        &format!("run -d --name app --stop-signal KILL {options} {IMAGE} sleep 1000"),
    );
}

fn pid_of(host: &Host, container: &str) -> String {
    host.docker_ok(&["inspect", "-f", "{{.State.Pid}}", container])
        .trim()
        .to_owned()
}

fn in_network_of<T: Send>(pid: &str, work: impl FnOnce() -> T + Send) -> T {
    let namespace = fs::File::open(format!("/proc/{pid}/ns/net")).unwrap();
    let enter = || {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
        work()
    };
    std::thread::scope(|scope| scope.spawn(enter).join().unwrap())
}

fn address(host: &Host, port: u16) -> SocketAddr {
    SocketAddr::new(host.address.parse().unwrap(), port)
}

fn connect(to: SocketAddr) -> Option<TcpStream> {
    let stream = TcpStream::connect_timeout(&to, Duration::from_secs(2)).ok()?;
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    Some(stream)
}

/// Returns the client's end, the server's end, and the client's address as the server sees it.
fn connection(client: &Host, to: SocketAddr, server: &TcpListener) -> (TcpStream, TcpStream, IpAddr) {
    let near = eventually(&format!("{to} accepts"), LIMIT, || client.within(|| connect(to)));
    server.set_nonblocking(true).unwrap();
    let (far, peer) = eventually(&format!("{to} is relayed"), LIMIT, || server.accept().ok());
    far.set_read_timeout(Some(LIMIT)).unwrap();
    (near, far, peer.ip().to_canonical())
}

fn processes_named(host: &Host, name: &str) -> Vec<u32> {
    let mut pids = host.processes();
    pids.retain(|pid| {
        fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.starts_with(name.as_bytes()))
    });
    pids
}

fn kill_named(host: &Host, name: &str) {
    let pids = eventually(&format!("{name} runs"), LIMIT, || {
        Some(processes_named(host, name)).filter(|pids| !pids.is_empty())
    });
    for pid in pids {
        let _ = kill(Pid::from_raw(pid as i32), Signal::SIGKILL);
        eventually(&format!("{name} exits"), LIMIT, || {
            (!host.processes().contains(&pid)).then_some(())
        });
    }
}
