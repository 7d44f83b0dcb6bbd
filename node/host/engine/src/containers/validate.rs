//! What `docker create` refuses before anything is made, in Docker's words.

use crate::config::{Defaults, Settings};
use crate::control_groups::ControlGroups;
use crate::error::{Result, invalid, system};
use crate::launch::Confinement;
use crate::runtimes;
use shoal_api_types::container::{Config, HostConfig};
use shoal_api_types::go::parse_bool;
use shoal_node_core_host::lifecycle::Policy;
use shoal_node_core_host::{binds, caps, create_checks as checks, devices, ports, restrictions};
use std::sync::Arc;

/// What this host can do, and what the daemon's settings say of containers that do not ask.
pub struct Checks {
    pub groups: ControlGroups,
    pub confinement: Arc<Confinement>,
    pub settings: Settings,
    pub defaults: Defaults,
    /// Whether the data root's file system can hold directories to a size.
    pub has_quotas: bool,
}

impl Checks {
    /// Checks both halves; answers warnings for the user.
    pub fn check(&self, config: &Config, host: &mut HostConfig) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        checks::working_dir(config).map_err(invalid)?;
        for entry in config.env.iter() {
            if entry.is_empty() || entry.starts_with('=') || entry.contains('\0') {
                return Err(invalid(format!("invalid environment variable: {entry}")));
            }
        }
        checks::stop_signal(config).map_err(invalid)?;
        health(config)?;
        for port in config.exposed_ports.keys() {
            ports::parse_exposed(port).map_err(invalid)?;
        }
        checks::extra_hosts(host).map_err(invalid)?;
        published(host)?;
        let policy = Policy::parse(&host.restart_policy.name, host.restart_policy.maximum_retry_count)
            .map_err(invalid)?;
        if host.auto_remove && policy != Policy::No {
            return Err(invalid("can't create 'AutoRemove' container with restart policy"));
        }
        caps::normalize(&host.cap_add, "CapAdd").map_err(invalid)?;
        caps::normalize(&host.cap_drop, "CapDrop").map_err(invalid)?;
        self.confinement.host.admit(|own| own.against_container(host))?;
        self.confinement
            .host
            .admit(|_| (host.userns_mode == "private").then(|| crate::subids::NO_REMAPPING.into()))?;
        let own = self.confinement.host.restrictions.iter();
        warnings.extend(restrictions::message(own.flat_map(|own| own.warnings(host))));
        self.limits(&mut host.resources, false, &mut warnings)?;
        for rule in host.resources.device_cgroup_rules.iter() {
            devices::parse_rule(rule).map_err(invalid)?;
        }
        for (destination, options) in host.tmpfs.iter() {
            if !destination.starts_with('/') {
                return Err(invalid(format!(
                    "invalid mount path: '{destination}' mount path must be absolute"
                )));
            }
            if binds::clean(destination) == "/" {
                return Err(invalid("invalid specification: destination can't be '/'"));
            }
            binds::tmpfs_options(options).map_err(invalid)?;
        }
        if let Some(key) = host.storage_opt.keys().find(|key| *key != "size") {
            return Err(system(format!("Unknown option {key}")));
        }
        if let Some(size) = host.storage_opt.get("size") {
            if !self.has_quotas {
                return Err(system(
                    "--storage-opt is supported only for overlay over xfs with 'pquota' mount option",
                ));
            }
            if shoal_node_drivers_volumes::size(size).is_none() {
                return Err(invalid(format!("invalid size: '{size}'")));
            }
        }
        if !matches!(host.isolation.as_str(), "" | "default") {
            return Err(invalid(format!(
                "invalid isolation ({}): linux only supports 'default'",
                host.isolation
            )));
        }
        if host.annotations.contains_key("") {
            return Err(invalid(
                "invalid Annotations: the empty string is not permitted as an annotation key",
            ));
        }
        checks::dns(host).map_err(invalid)?;
        for link in host.links.iter() {
            match link.split(':').count() {
                _ if link.is_empty() => return Err(invalid("empty string specified for links")),
                1 | 2 => {}
                _ => return Err(invalid(format!("bad format for links: {link}"))),
            }
        }
        if let Some(value) = host.resources.memory_swappiness.filter(|value| *value < -1) {
            return Err(invalid(format!(
                "Invalid value: {value}, valid memory swappiness range is 0-100"
            )));
        }
        if host.shm_size < 0 {
            return Err(invalid("SHM size can not be less than 0"));
        }
        if let Some(umask) = host.umask.filter(|umask| *umask > 0o777) {
            return Err(invalid(format!(
                "invalid umask 0{umask:o}: the range is 0 to 0777"
            )));
        }
        checks::oom_score(host).map_err(invalid)?;
        let lowest = self.confinement.host.oom_score_adj_min;
        if host.oom_score_adj < lowest {
            warnings.push(format!(
                "The daemon is not permitted to set an OOM score below {lowest} on this host. The container gets the daemon's score."
            ));
        }
        self.groups.slice(&host.resources.cgroup_parent)?;
        checks::ulimits(host).map_err(invalid)?;
        security(host)?;
        super::modes::check(config, host, self.confinement.subids.remaps())?;
        checks::sysctls(host).map_err(invalid)?;
        self.log(host)?;
        runtimes::find(&self.settings.get(), &host.runtime)?;
        if host.network_mode == "host" && !host.port_bindings.is_empty() {
            warnings.push("Published ports are discarded when using host network mode".into());
        }
        Ok(warnings)
    }

    fn log(&self, host: &HostConfig) -> Result<()> {
        let log = self.log_config(&host.log_config);
        crate::logging::check(&log.kind, &log.config.into_map())
    }
}

fn health(config: &Config) -> Result<()> {
    const MIN_NS: i64 = 1_000_000;
    let Some(health) = &config.healthcheck else {
        return Ok(());
    };
    for (name, value) in [
        ("Interval", health.interval),
        ("Timeout", health.timeout),
        ("StartPeriod", health.start_period),
        ("StartInterval", health.start_interval),
    ] {
        if value != 0 && value < MIN_NS {
            return Err(invalid(format!("{name} in Healthcheck cannot be less than 1ms")));
        }
    }
    if health.retries < 0 {
        return Err(invalid("Retries in Healthcheck cannot be negative"));
    }
    Ok(())
}

fn published(host: &HostConfig) -> Result<()> {
    for (port, bindings) in host.port_bindings.iter() {
        ports::parse_host(port.split_once('/').map_or(port.as_str(), |(number, _)| number))
            .map_err(invalid)?;
        ports::parse(port).map_err(|e| invalid(format!("invalid port specification: {port:?}: {e}")))?;
        for binding in bindings {
            ports::parse_host(&binding.host_port).map_err(invalid)?;
            if !binding.host_ip.is_empty() && binding.host_ip.parse::<std::net::IpAddr>().is_err() {
                return Err(invalid(format!("invalid IP address: {}", binding.host_ip)));
            }
        }
    }
    Ok(())
}

fn security(host: &HostConfig) -> Result<()> {
    // On or off; by themselves they mean on.
    const SWITCHES: [&str; 2] = ["no-new-privileges", "writable-cgroups"];
    const VALUES: [&str; 4] = ["seccomp", "apparmor", "label", "systempaths"];
    for option in host.security_opt.iter() {
        let (key, value) = match option.split_once(['=', ':']) {
            Some((key, value)) => (key, Some(value)),
            None => (option.as_str(), None),
        };
        let good = match value {
            Some(value) => VALUES.contains(&key) || SWITCHES.contains(&key) && parse_bool(value).is_some(),
            // The old spelling of `label=disable`.
            None => SWITCHES.contains(&key) || key == "disable",
        };
        if !good {
            let number = if value.is_some() { 2 } else { 1 };
            return Err(invalid(format!("invalid --security-opt {number}: {option:?}")));
        }
    }
    Ok(())
}
