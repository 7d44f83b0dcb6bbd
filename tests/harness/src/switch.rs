//! A bridge in a network namespace of its own, and the links to it.

use crate::process::{run, run_ok};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

pub(crate) const NAMESPACES: &str = "/run/netns";

/// Addresses are IPv4 addresses in a /24 subnet.
pub(crate) struct Switch {
    /// The name of its namespace.
    pub name: String,
}

impl Switch {
    pub fn netns(&self) -> PathBuf {
        Path::new(NAMESPACES).join(&self.name)
    }

    /// A command in its namespace.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command
            .arg(format!("--net={}", self.netns().display()))
            .arg(program);
        command
    }

    pub fn create(&self, address: Option<&str>) {
        let netns = add_netns(&self.name);
        run_ok(&mut ip(&netns, "link add br0 up type bridge"));
        if let Some(address) = address {
            run_ok(&mut ip(&netns, &format!("address add {address}/24 dev br0")));
        }
    }

    /// Creates the link `device` in `netns`, with its other end on the bridge.
    pub fn plug(&self, host: &str, netns: &Path, device: &str, address: &str, gateway: Option<&str>) {
        let veth = format!(
            "link add {} up master br0 type veth peer name {device} netns",
            port(host)
        );
        run_ok(ip(&self.netns(), &veth).arg(netns));
        run_ok(&mut ip(netns, &format!("link set {device} up")));
        run_ok(&mut ip(netns, &format!("address add {address}/24 dev {device}")));
        if let Some(gateway) = gateway {
            run_ok(&mut ip(netns, &format!("route add default via {gateway}")));
        }
    }

    /// Deletes a link now, if it exists. The kernel deletes those of a removed namespace only later.
    pub fn unplug(&self, host: &str) {
        run(&mut ip(&self.netns(), &format!("link del {}", port(host))));
    }

    pub fn set_link(&self, host: &str, up: bool) {
        let state = if up { "up" } else { "down" };
        run_ok(&mut ip(
            &self.netns(),
            &format!("link set {} {state}", port(host)),
        ));
    }

    pub fn remove(&self) {
        run(Command::new("ip").args(["netns", "del", &self.name]));
    }
}

/// Creates a named network namespace with its loopback up, and returns its path.
pub(crate) fn add_netns(name: &str) -> PathBuf {
    run_ok(Command::new("ip").args(["netns", "add", name]));
    let netns = Path::new(NAMESPACES).join(name);
    run_ok(&mut ip(&netns, "link set lo up"));
    netns
}

/// Eight hex digits, because the name of a link has at most 15 characters.
pub(crate) fn short_hash(value: impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    format!("{:08x}", hasher.finish() >> 32)
}

pub(crate) fn port(host: &str) -> String {
    format!("p{}", short_hash(host))
}

fn ip(netns: &Path, line: &str) -> Command {
    let mut command = Command::new("nsenter");
    command
        .arg(format!("--net={}", netns.display()))
        .arg("ip")
        .args(line.split(' '));
    command
}
