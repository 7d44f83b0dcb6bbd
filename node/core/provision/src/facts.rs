//! The state of a host, as `cli/provision/src/scripts/facts.sh` and its daemon report it.

use crate::package::Format;
use ipnet::Ipv4Net;
use shoal_api_types::system::Info;
use std::collections::BTreeSet;
use std::fmt;
use std::net::Ipv4Addr;

#[derive(Debug, Clone, Default)]
pub struct Facts {
    pub hostname: String,
    /// Equal only for two connections to one host.
    pub identity: String,
    /// As `uname -s` prints it.
    pub system: String,
    pub kernel: String,
    /// Debian's name if Shoal supports it, such as `amd64`.
    pub architecture: String,
    pub has_systemd: bool,
    pub has_wireguard: bool,
    /// How far the host's clock is ahead of the client's.
    pub clock_offset_s: i64,
    pub addresses: Vec<Address>,
    /// The host's end of the ssh connection.
    pub ssh_address: Option<Ipv4Addr>,
    /// The addresses that the client's ssh resolves the host to. Behind NAT they are on no interface.
    pub dialed: Vec<Ipv4Addr>,
    /// The login user, if that is neither root nor in the group `docker`.
    pub user_without_access: Option<String>,
    /// `ufw`, `firewalld` or `iptables`, if it closes ports by default.
    pub firewall: Option<String>,
    /// The file from which iptables' rules are loaded at boot.
    pub iptables_file: Option<String>,
    pub lacks_iptables_chain: bool,
    /// The addresses to which earlier commands opened the cluster's ports.
    pub open_to: BTreeSet<Ipv4Addr>,
    /// The format of the host's package manager.
    pub native_format: Option<Format>,
    /// How Shoal was installed; `None` also for programs that were copied by hand.
    pub installed_format: Option<Format>,
    /// The version of the installed deb or rpm.
    pub package_version: Option<String>,
    pub is_half_installed: bool,
    /// The `shoald` on disk, if it can be run.
    pub installed: Option<Build>,
    /// That of the `shoald` on disk.
    pub feature_level: Option<u32>,
    pub data_root: String,
    pub data_format: Option<String>,
    pub engine_id: Option<String>,
    pub has_swarm_state: bool,
    /// Whether a `shoald` process exists.
    pub is_running: bool,
    /// The response of the running daemon.
    pub info: Option<Info>,
    /// Why a running daemon gave no `info`.
    pub daemon_error: Option<String>,
    /// Why another engine has Docker's socket, or will take it.
    pub other_engine: Option<String>,
    pub has_docker_swarm_state: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub interface: String,
    pub net: Ipv4Net,
}

/// The identity of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Build {
    pub version: String,
    pub commit: String,
}

impl Facts {
    /// Reads lines of `KEY VALUE`. `now_s` is the client's Unix time.
    pub fn parse(text: &str, now_s: i64) -> Facts {
        let all = |key: &'static str| {
            let values = text
                .lines()
                .filter_map(move |line| line.strip_prefix(key)?.strip_prefix(' '));
            values
                .map(|value| value.trim().replace(char::is_control, ""))
                .filter(|value| !value.is_empty())
        };
        let one = |key| all(key).next();
        let has = |key: &str| text.lines().any(|line| line == key);
        let format = |key| {
            Format::ALL
                .into_iter()
                .find(|format| one(key).as_deref() == Some(format.name()))
        };
        Facts {
            hostname: one("hostname").unwrap_or_default(),
            identity: one("identity").unwrap_or_default(),
            system: one("system").unwrap_or_default(),
            kernel: one("kernel").unwrap_or_default(),
            architecture: crate::package::architecture(&one("architecture").unwrap_or_default()).into(),
            has_systemd: has("systemd"),
            has_wireguard: has("wireguard"),
            clock_offset_s: one("time")
                .and_then(|time| time.parse::<i64>().ok())
                .map_or(0, |time| time.saturating_sub(now_s)),
            addresses: all("address").filter_map(|line| Address::parse(&line)).collect(),
            ssh_address: one("connection").and_then(|line| line.split(' ').nth(2)?.parse().ok()),
            user_without_access: one("user-without-access"),
            dialed: Vec::new(),
            firewall: one("firewall"),
            iptables_file: one("iptables-file"),
            lacks_iptables_chain: has("lacks-iptables-chain"),
            open_to: all("open-to").filter_map(|text| text.parse().ok()).collect(),
            feature_level: one("installed").map(|line| Build::feature_level(&line)),
            data_format: one("data-format"),
            native_format: format("native-format"),
            installed_format: format("installed-format"),
            package_version: one("package-version"),
            is_half_installed: has("half-installed"),
            installed: one("installed").and_then(|line| Build::parse(&line)),
            data_root: one("data-root").unwrap_or_default(),
            engine_id: one("engine-id"),
            has_swarm_state: has("swarm-state"),
            is_running: has("running"),
            info: None,
            daemon_error: None,
            other_engine: one("other-engine"),
            has_docker_swarm_state: has("docker-swarm-state"),
        }
    }
}

impl Address {
    fn parse(line: &str) -> Option<Address> {
        let (interface, net) = line.split_once(' ')?;
        // A point-to-point address has no prefix length.
        let net = net.parse().or_else(|_| format!("{net}/32").parse()).ok()?;
        Some(Address {
            interface: interface.into(),
            net,
        })
    }
}

impl Build {
    /// Reads the output of `shoald --version`, which has the level from 8 on. Returns 0 for releases before 0.4.0.
    pub fn feature_level(line: &str) -> u32 {
        let printed = line
            .trim()
            .split(", ")
            .find_map(|part| part.strip_prefix("feature level ")?.parse().ok());
        let is_known = Build::parse(line).is_some_and(|build| {
            !["0.1.", "0.2.", "0.3."]
                .iter()
                .any(|old| build.version.starts_with(old))
        });
        printed.unwrap_or(if is_known { 7 } else { 0 })
    }

    /// Reads the output of `shoald --version`.
    pub fn parse(line: &str) -> Option<Build> {
        let mut parts = line.trim().strip_prefix("shoald ")?.split(", ");
        Some(Build {
            version: parts.next()?.into(),
            commit: parts
                .find_map(|part| part.strip_prefix("commit "))
                .unwrap_or("unknown")
                .into(),
        })
    }
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (commit {})", self.version, self.commit)
    }
}
