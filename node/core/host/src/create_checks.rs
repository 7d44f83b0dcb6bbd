//! Values that no host accepts for a container, with Docker's errors. The engine checks them, and a deploy does so beforehand.

use crate::signals;
use shoal_api_types::container::{Config, HostConfig};

pub fn working_dir(config: &Config) -> Result<(), String> {
    if !config.working_dir.is_empty() && !config.working_dir.starts_with('/') {
        return Err(format!(
            "the working directory '{}' is invalid, it needs to be an absolute path",
            config.working_dir
        ));
    }
    Ok(())
}

pub fn stop_signal(config: &Config) -> Result<(), String> {
    if !config.stop_signal.is_empty() && signals::number(&config.stop_signal).is_none() {
        return Err(format!("invalid signal: {}", config.stop_signal));
    }
    Ok(())
}

pub fn dns(host: &HostConfig) -> Result<(), String> {
    for server in host.dns.iter() {
        let address = server
            .split_once('%')
            .map_or(server.as_str(), |(address, _zone)| address);
        if address.parse::<std::net::IpAddr>().is_err() {
            return Err(format!("bad nameserver address {server}: unable to parse IP"));
        }
    }
    Ok(())
}

pub fn oom_score(host: &HostConfig) -> Result<(), String> {
    if !(-1000..=1000).contains(&host.oom_score_adj) {
        return Err(format!(
            "Invalid value {}, range for oom score adj is [-1000, 1000]",
            host.oom_score_adj
        ));
    }
    Ok(())
}

pub fn ulimits(host: &HostConfig) -> Result<(), String> {
    for limit in host.resources.ulimits.iter() {
        if limit.hard >= 0 && (limit.soft > limit.hard || limit.soft < 0) {
            return Err(format!(
                "ulimit soft limit must be less than or equal to hard limit: {} > {}",
                limit.soft, limit.hard
            ));
        }
    }
    Ok(())
}

pub fn extra_hosts(host: &HostConfig) -> Result<(), String> {
    host.extra_hosts.iter().try_for_each(|entry| extra_host(entry))
}

fn extra_host(entry: &str) -> Result<(), String> {
    let bad = || format!("bad format for add-host: {entry:?}");
    let (name, address) = entry.split_once(['=', ':']).ok_or_else(bad)?;
    let bare = address.trim_start_matches('[').trim_end_matches(']');
    if name.is_empty() {
        return Err(bad());
    }
    if bare != "host-gateway" && bare.parse::<std::net::IpAddr>().is_err() {
        return Err(format!("invalid IP address in add-host: {address:?}"));
    }
    Ok(())
}

pub fn sysctls(host: &HostConfig) -> Result<(), String> {
    const IPC: [&str; 8] = [
        "kernel.msgmax",
        "kernel.msgmnb",
        "kernel.msgmni",
        "kernel.sem",
        "kernel.shmall",
        "kernel.shmmax",
        "kernel.shmmni",
        "kernel.shm_rmid_forced",
    ];
    for given in host.sysctls.keys() {
        // As in sysctl.conf, the name may be a path.
        let key = &given.replace('/', ".");
        let of_ipc = IPC.contains(&key.as_str()) || key.starts_with("fs.mqueue.");
        let of_network = key.starts_with("net.");
        let of_uts = matches!(key.as_str(), "kernel.domainname" | "kernel.hostname");
        if of_network && host.network_mode == "host" {
            return Err(format!(
                "sysctl '{key}' is not allowed in the host network namespace"
            ));
        }
        if of_ipc && host.ipc_mode == "host" {
            return Err(format!("sysctl '{key}' is not allowed in the host ipc namespace"));
        }
        // Everything else belongs to the whole host.
        if !(of_ipc || of_network || of_uts) || key.contains("..") {
            return Err(format!("sysctl {key:?} is not in a separate kernel namespace"));
        }
    }
    Ok(())
}
