//! Runs pasta, which turns the packets that leave the engine's namespace into socket calls on the host.

use crate::processes;
use crate::protocol::PastaStatus;
use parking_lot::Mutex;
use shoal_node_drivers_network::rootless::uplink;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The least time between two starts.
const START_INTERVAL: Duration = Duration::from_secs(1);
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Scopes in `/proc/net/if_inet6`.
const GLOBAL: &str = "00";
const LINK_LOCAL: &str = "20";
/// Fixed, so that neighbour entries stay valid after a restart.
const GATEWAY_MAC: &str = "02:5a:00:00:00:01";

pub fn keep_running(netns: PathBuf) -> io::Result<Arc<Mutex<PastaStatus>>> {
    let status = Arc::new(Mutex::new(PastaStatus::default()));
    let shared = status.clone();
    std::thread::Builder::new().spawn(move || {
        // That of a killed holder still has the interface.
        processes::kill_pasta(&netns);
        for exits in 1..u64::MAX {
            let started = Instant::now();
            let last_exit = run(&netns).unwrap_or_else(|error| error.to_string());
            *shared.lock() = PastaStatus { exits, last_exit };
            std::thread::sleep(START_INTERVAL.saturating_sub(started.elapsed()));
        }
    })?;
    Ok(status)
}

/// Returns why pasta exited.
fn run(netns: &Path) -> io::Result<String> {
    // Debian 12's pasta disables IPv6 unless its template interface has a link-local address.
    let template = ipv6_interface(LINK_LOCAL);
    let mut child = command(netns, template.as_deref().unwrap_or("lo"))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let lines = child
        .stderr
        .take()
        .into_iter()
        .flat_map(|errors| BufReader::new(errors).split(b'\n'));
    let lines = lines
        .map_while(Result::ok)
        .filter(|line| !line.is_empty() && !line.ends_with(b"to syslog"));
    let reader = std::thread::Builder::new().spawn(move || lines.last());
    if template.is_none() && wait_for_ipv6(&mut child)? {
        child.kill().and_then(|()| child.wait())?;
        return Ok("stopped to enable IPv6, which the host now has".into());
    }
    let status = child.wait()?;
    let last = reader?.join().ok().flatten();
    Ok(match last.filter(|_| status.code().is_some()) {
        Some(line) => format!("{status}: {:.500}", String::from_utf8_lossy(&line)),
        None => status.to_string(),
    })
}

/// False if pasta exits first. A restart breaks connections, so a link-local address alone does not count.
fn wait_for_ipv6(pasta: &mut Child) -> io::Result<bool> {
    while pasta.try_wait()?.is_none() {
        if ipv6_interface(LINK_LOCAL).is_some() && ipv6_interface(GLOBAL).is_some() {
            return Ok(true);
        }
        std::thread::sleep(ADDRESS_CHECK_INTERVAL);
    }
    Ok(false)
}

/// Uses only options that Debian 12's pasta has. With all addresses given, it needs no network and ignores changes of the host's.
fn command(netns: &Path, template: &str) -> Command {
    let mut command = Command::new("pasta");
    command.args([
        "--foreground",
        "--quiet",
        "--runas",
        "0:0",
        "--no-dhcp",
        "--no-dhcpv6",
        "--no-ra",
    ]);
    command.args(["--ns-ifname", uplink::NAME, "--mac-addr", GATEWAY_MAC]);
    command.args(["--interface", template]);
    for (address, gateway) in uplink::addresses() {
        command.args([
            "--address",
            &address.addr().to_string(),
            "--gateway",
            &gateway.to_string(),
        ]);
    }
    // By default pasta forwards ports in both directions, and maps the gateway to the host's loopback.
    command.args([
        "--no-map-gw",
        "-t",
        "none",
        "-u",
        "none",
        "-T",
        "none",
        "-U",
        "none",
    ]);
    command.args(["--no-netns-quit", "--netns"]).arg(netns);
    command
}

/// An interface of the host that has an address of this scope.
fn ipv6_interface(scope: &str) -> Option<String> {
    let addresses = std::fs::read_to_string("/proc/thread-self/net/if_inet6").ok()?;
    let line = addresses
        .lines()
        .find(|line| line.split_whitespace().nth(3) == Some(scope))?;
    line.split_whitespace().next_back().map(str::to_owned)
}
