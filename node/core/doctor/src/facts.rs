//! A host as the CLI has observed it. Text is kept as the kernel or a program printed it.

use crate::{Finding, Status};
use shoal_node_core_host::conditions::Space;
use shoal_node_core_rootless::Problem;

#[derive(Debug, Default)]
pub enum Observed<T> {
    Known(T),
    /// The program or file is not on this host.
    #[default]
    Absent,
    NeedsRoot,
    Failed(String),
}

impl<T> Observed<T> {
    pub fn known(&self) -> Option<&T> {
        match self {
            Self::Known(value) => Some(value),
            _ => None,
        }
    }

    /// The finding for a `subject` that exists and could not be read.
    pub(crate) fn skipped(&self, subject: &str) -> Option<Finding> {
        let (why, fix) = match self {
            Self::Known(_) | Self::Absent => return None,
            Self::NeedsRoot => ("that needs root", "run `sudo shoal doctor`"),
            Self::Failed(error) => (error.as_str(), "remove the cause, and run `shoal doctor` again"),
        };
        Some(Status::Skipped.finding(format!("could not check {subject}: {why}"), fix))
    }
}

#[derive(Debug, Default)]
pub struct Facts {
    pub kernel: Kernel,
    pub firewall: Firewall,
    pub docker: Docker,
    pub units: Observed<Units>,
    pub daemon: Daemon,
    /// The daemon's configuration file.
    pub config: Observed<()>,
    pub listeners: Vec<Listener>,
    /// Seconds since 1970.
    pub now: i64,
    /// `timedatectl show`.
    pub clock: Observed<String>,
    pub disk: Observed<Disk>,
    /// `restic version`, of the one that the daemon would run.
    pub restic: Observed<String>,
    /// `None` for root.
    pub user: Option<User>,
}

#[derive(Debug, Default)]
pub struct User {
    pub name: String,
    /// The examined daemon is this user's, and so are the units, the configuration and the data root.
    pub is_rootless: bool,
    pub config_file: String,
    pub problems: Vec<Problem>,
    pub manager: Option<UserManager>,
}

/// systemd's `user@.service`.
#[derive(Debug)]
pub struct UserManager {
    pub lingers: bool,
    /// Its `cgroup.controllers`, on cgroup v2.
    pub controllers: Option<String>,
    pub stop_timeout: String,
}

#[derive(Debug, Default)]
pub struct Kernel {
    pub release: String,
    /// `/proc/modules` and `modules.builtin`.
    pub loaded: String,
    /// `modules.dep`.
    pub installed: Option<String>,
    /// The options that the kernel was built with.
    pub config: Option<String>,
    /// The files of `modprobe.d`.
    pub modprobe: String,
    pub cgroup_controllers: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Firewall {
    /// `nft list ruleset`.
    pub nftables: Observed<String>,
    /// `iptables-save`.
    pub iptables: Observed<String>,
    /// `ufw status verbose`, if ufw is enabled.
    pub ufw: Observed<String>,
    /// `firewall-cmd --list-all-zones`, if firewalld runs.
    pub firewalld: Observed<String>,
}

#[derive(Debug, Default)]
pub struct Docker {
    /// The host's own dockerd, not one in a container.
    pub pid: Option<u32>,
    /// `shoal-switch` has replaced Docker's units.
    pub is_switched: bool,
    /// The directories of Docker's data root whose content hides ours from a bind.
    pub data: Observed<Vec<String>>,
}

/// The output of `systemctl show`.
#[derive(Debug, Default)]
pub struct Units(pub String);

impl Units {
    pub fn property(&self, unit: &str, name: &str) -> &str {
        let is_unit = |block: &&str| block.lines().any(|line| line.strip_prefix("Id=") == Some(unit));
        let block = self.0.split("\n\n").find(is_unit).unwrap_or_default();
        block
            .lines()
            .find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
            .unwrap_or_default()
    }

    /// Whether a connection to the socket of `daemon` would start it, or wait for its start.
    pub fn starts_on_demand(&self, daemon: &str) -> bool {
        let is_active = |kind: &str| self.property(&format!("{daemon}.{kind}"), "ActiveState") == "active";
        is_active("socket") && !is_active("service")
    }
}

#[derive(Debug, Default)]
pub enum Daemon {
    Running(Running),
    #[default]
    Stopped,
    /// Another engine serves the socket.
    Foreign,
    /// The user may not query it.
    Denied,
    Failed(String),
}

#[derive(Debug, Default)]
pub struct Running {
    pub warnings: Vec<String>,
    pub in_cluster: bool,
    pub has_peers: bool,
    pub control_port: Option<u16>,
    pub data_path_port: Option<u16>,
}

#[derive(Debug)]
pub struct Listener {
    pub port: u16,
    pub protocol: &'static str,
    /// Absent for a socket of the kernel, such as VXLAN's.
    pub program: Observed<String>,
}

#[derive(Debug)]
pub struct Disk {
    pub space: Space,
    /// `f_type` of statfs(2).
    pub magic: u32,
}

impl Facts {
    pub(crate) fn rootless(&self) -> Option<&User> {
        self.user.as_ref().filter(|user| user.is_rootless)
    }

    pub(crate) fn running(&self) -> Option<&Running> {
        match &self.daemon {
            Daemon::Running(running) => Some(running),
            _ => None,
        }
    }

    pub(crate) fn unit(&self, unit: &str, property: &str) -> &str {
        self.units
            .known()
            .map_or("", |units| units.property(unit, property))
    }

    /// The ports between nodes: control, overlay networks, encrypted overlay networks.
    pub fn cluster_ports(&self) -> [(u16, &'static str); 3] {
        let control = self
            .running()
            .and_then(|daemon| daemon.control_port)
            .unwrap_or(2377);
        let data = self
            .running()
            .and_then(|daemon| daemon.data_path_port)
            .unwrap_or(4789);
        [(control, "tcp"), (data, "udp"), (data.saturating_add(1), "udp")]
    }
}
