//! The requests that a rootless host cannot fulfil. The engine refuses them, and the scheduler avoids such a node.
//!
//! Each reason is a clause with its remedy, and completes "a rootless node …".

mod report;
#[cfg(test)]
mod tests;

use crate::task;
use shoal_api_types::container::{HostConfig, Resources};
use shoal_raft_objects::{PortConfig, Task};
use std::collections::{BTreeMap, BTreeSet};

/// A host whose daemon runs as root has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restrictions {
    pub uid_max: u32,
    pub gid_max: u32,
    /// The lowest port that the daemon can bind.
    pub port_min: u16,
    /// The daemon's hard limits by Docker's names, except the unlimited ones.
    pub ulimits: BTreeMap<String, u64>,
    /// The cgroup controllers that are not delegated, by their names in v2.
    pub missing_controllers: BTreeSet<String>,
}

/// The parts of a task that restrictions apply to.
pub struct TaskNeeds {
    host: HostConfig,
    uids: Vec<u32>,
    gids: Vec<u32>,
    host_ports: Vec<PortConfig>,
    /// The drivers of those networks that need an interface of the host, if they are macvlan or ipvlan.
    network_drivers: Vec<String>,
}

impl TaskNeeds {
    pub fn of(task: &Task) -> TaskNeeds {
        let spec = task.spec.container_spec.clone().unwrap_or_default();
        let (user, group) = spec.user.split_once(':').unwrap_or((&spec.user, ""));
        let secrets = spec.secrets.iter().flat_map(|secret| &secret.file);
        let files = secrets.chain(spec.configs.iter().flat_map(|config| &config.file));
        let uids = files.clone().map(|file| file.uid.as_str()).chain([user]);
        let gids = files
            .map(|file| &file.gid)
            .chain(&spec.groups)
            .map(String::as_str);
        let networks = task.node_networks.iter().filter(|network| {
            !network.config_from.is_empty()
                || network
                    .settings
                    .iter()
                    .any(|own| own.options.contains_key("parent"))
        });
        TaskNeeds {
            host: task::requested_host_config(task),
            // Only the node can resolve a name.
            uids: uids.flat_map(str::parse).collect(),
            gids: gids.chain([group]).flat_map(str::parse).collect(),
            host_ports: task
                .ports
                .iter()
                .filter(|port| port.publish_mode == "host")
                .cloned()
                .collect(),
            network_drivers: networks.map(|network| network.driver.clone()).collect(),
        }
    }
}

/// Joins reasons into a message. Returns `None` if there are none.
pub fn message(reasons: impl IntoIterator<Item = String>) -> Option<String> {
    let reasons = Vec::from_iter(reasons);
    (!reasons.is_empty()).then(|| format!("a rootless node {}", reasons.join(", and ")))
}

impl Restrictions {
    /// A task has no client that would show [`Self::warnings`], so these count against it too.
    pub fn against_task(&self, task: &TaskNeeds) -> Vec<String> {
        let mut reasons = self.against_container(&task.host);
        reasons.extend(self.warnings(&task.host));
        reasons.extend(
            task.host_ports
                .iter()
                .find_map(|port| self.against_port(port.published_port, &port.protocol)),
        );
        reasons.extend(
            task.network_drivers
                .iter()
                .find_map(|driver| self.against_parent(driver)),
        );
        for (kind, ids, max) in [
            ("uid", &task.uids, self.uid_max),
            ("gid", &task.gids, self.gid_max),
        ] {
            let beyond = ids.iter().find(|id| **id > max);
            reasons.extend(beyond.map(|id| {
                format!("cannot use {kind} {id} (its range is 0 to {max}: extend it in /etc/sub{kind})")
            }));
        }
        if task.host.oom_score_adj < 0 {
            reasons.push("cannot lower an OOM score (remove oom-score-adj)".into());
        }
        reasons
    }

    /// Port numbers and ids are left to the container's start, which binds the former and resolves the latter.
    pub fn against_container(&self, host: &HostConfig) -> Vec<String> {
        let mut reasons = self.against_limits(&host.resources);
        let drivers = host
            .mounts
            .iter()
            .filter_map(|mount| mount.volume_options.as_ref()?.driver_config.as_ref());
        reasons.extend(
            drivers.filter_map(|driver| self.against_volume(&driver.name, driver.options.0.as_ref()?)),
        );
        if host.storage_opt.contains_key("size") {
            reasons.push(NO_QUOTAS.into());
        }
        reasons.extend(
            host.port_bindings
                .keys()
                .find_map(|port| self.against_port(0, port.split_once('/')?.1)),
        );
        reasons
    }

    /// The options that a container gets with less effect than under root.
    pub fn warnings(&self, host: &HostConfig) -> Vec<String> {
        let mut warnings = Vec::new();
        if host.network_mode == "host" {
            warnings.push("has a private namespace as its host network, which cannot be reached from outside (publish ports instead)".into());
        }
        for device in host.resources.devices.iter() {
            let (path, access) = (&device.path_on_host, &device.cgroup_permissions);
            if !(access.is_empty() || access.contains('r') && access.contains('w')) {
                warnings.push(format!("cannot restrict {path} to the access \"{access}\" (use the device's file permissions instead)"));
            }
        }
        warnings
    }

    pub fn against_limits(&self, limits: &Resources) -> Vec<String> {
        let throttles = [
            &limits.blkio_device_read_bps,
            &limits.blkio_device_write_bps,
            &limits.blkio_device_read_iops,
            &limits.blkio_device_write_iops,
        ];
        let has_io_weight = limits.blkio_weight > 0 || !limits.blkio_weight_device.is_empty();
        let controllers = [
            ("memory", limits.memory > 0),
            ("pids", limits.pids_limit > Some(0)),
            (
                "cpu",
                limits.nano_cpus > 0 || limits.cpu_quota > 0 || limits.cpu_shares > 0,
            ),
            (
                "cpuset",
                !limits.cpuset_cpus.is_empty() || !limits.cpuset_mems.is_empty(),
            ),
            (
                "io",
                has_io_weight || throttles.iter().any(|devices| !devices.is_empty()),
            ),
        ];
        let missing = controllers
            .into_iter()
            .filter(|(name, is_needed)| *is_needed && self.missing_controllers.contains(*name));
        let missing = missing.map(|(name, _)| {
            format!(
                "cannot enforce {name} limits without that cgroup controller (delegate it to the user: \
                 Delegate=cpu cpuset io memory pids in user@.service)"
            )
        });
        let too_high = limits.ulimits.iter().filter_map(|limit| {
            let name = limit.name.to_ascii_lowercase();
            let max = *self.ulimits.get(&name)?;
            (u64::try_from(limit.hard).unwrap_or(u64::MAX) > max).then(|| {
                format!(
                    "cannot raise the ulimit {name} above its user's hard limit of {max} (lower it, or raise Limit{} in user@.service)",
                    name.to_ascii_uppercase()
                )
            })
        });
        missing.chain(too_high).collect()
    }

    /// Port 0 is one that the host chooses.
    pub fn against_port(&self, port: u16, protocol: &str) -> Option<String> {
        if protocol == "sctp" {
            return Some("cannot publish SCTP ports (use a node with root)".into());
        }
        (1..self.port_min).contains(&port).then(|| {
            format!(
                "cannot open the privileged port {port} (use {} or higher, or set the sysctl net.ipv4.ip_unprivileged_port_start={port})",
                self.port_min
            )
        })
    }

    pub fn against_volume(&self, driver: &str, options: &BTreeMap<String, String>) -> Option<String> {
        if !matches!(driver, "" | "local") {
            return None;
        }
        if options.contains_key("size") {
            return Some(NO_QUOTAS.into());
        }
        let mut flags = options.get("o").into_iter().flat_map(|text| text.split(','));
        let kind = options.get("type")?.as_str();
        let is_possible = flags.any(|flag| matches!(flag, "bind" | "rbind"))
            || matches!(kind, "" | "none" | "tmpfs" | "ramfs" | "overlay");
        (!is_possible).then(|| {
            format!("cannot mount a volume of type {kind} (mount it on the host, and bind that directory)")
        })
    }

    /// For a network whose `parent` is an interface of the host.
    pub fn against_parent(&self, driver: &str) -> Option<String> {
        matches!(driver, "macvlan" | "ipvlan").then(|| {
            format!(
                "cannot attach {driver} networks to the host's interfaces (use a bridge or overlay network)"
            )
        })
    }
}

const NO_QUOTAS: &str = "cannot set disk quotas (remove the option size)";
