//! Kills and partitions.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, run_ok};

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Fault {
    Crash,
    KillDaemon,
    KillShims,
    KillDaemonAndShims,
    /// Only the watchdog is left to stop the container.
    KillDaemonAndIsolate,
    Isolate,
    DropInput,
    DropOutput,
    /// From the host with this index alone.
    CutFrom(usize),
}

impl Fault {
    pub fn inject(self, c: &mut Cluster, victim: usize) {
        let host = &mut c.hosts[victim];
        match self {
            Self::Crash => host.crash(),
            Self::KillDaemon => host.kill(),
            Self::KillShims => signal_all(host, "shoal-shim", Signal::SIGKILL),
            Self::KillDaemonAndShims => [Self::KillDaemon, Self::KillShims]
                .into_iter()
                .for_each(|fault| fault.inject(c, victim)),
            Self::KillDaemonAndIsolate => [Self::KillDaemon, Self::Isolate]
                .into_iter()
                .for_each(|fault| fault.inject(c, victim)),
            Self::Isolate => [Self::DropInput, Self::DropOutput]
                .into_iter()
                .for_each(|fault| fault.inject(c, victim)),
            Self::DropInput => drop_packets(host, "input", "iifname eth0"),
            Self::DropOutput => drop_packets(host, "output", "oifname eth0"),
            Self::CutFrom(other) => drop_packets(
                &c.hosts[victim],
                "input",
                &format!("iifname eth0 ip saddr {}", c.hosts[other].address),
            ),
        }
    }
}

/// Ends all faults.
pub fn heal(c: &mut Cluster) {
    for host in &mut c.hosts {
        reconnect(host);
        if host.daemon_pid().is_none() {
            host.spawn();
        }
    }
    c.hosts.iter_mut().for_each(Host::await_ping);
}

pub fn reconnect(host: &Host) {
    run_ok(
        host.command("nft")
            .arg("add table inet fault; delete table inet fault"),
    );
}

/// Signals the host's processes of this name.
pub fn signal_all(host: &Host, name: &str, signal: Signal) {
    for pid in host.processes() {
        if std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|comm| comm.trim() == name) {
            let _ = kill(Pid::from_raw(pid as i32), signal);
        }
    }
}

fn drop_packets(host: &Host, hook: &str, matches: &str) {
    let chain = format!("chain {hook} {{ type filter hook {hook} priority -500; {matches} drop; }}");
    run_ok(
        host.command("nft")
            .arg(format!("table inet fault {{ {chain}; }}")),
    );
}
