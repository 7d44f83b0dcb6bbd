//! The host's half of a task's container: mounts, limits, rights and name resolution.

use super::container::or_nil;
use crate::{project_files, selinux};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use shoal_api_types::container::{HostConfig, LogConfig, Resources};
use shoal_api_types::swarm::{ContainerSpec, Privileges, ResourceRequirements, TaskSpec};

/// `container` is the task's, with its templates expanded.
pub fn host_config(task: &TaskSpec, container: ContainerSpec) -> Result<HostConfig, String> {
    let dns = container.dns_config.unwrap_or_default();
    let log = task.log_driver.clone().unwrap_or_default();
    Ok(HostConfig {
        mounts: or_nil(
            container
                .mounts
                .into_iter()
                .map(project_files::resolved)
                .collect(),
        ),
        readonly_rootfs: container.read_only,
        init: container.init,
        sysctls: container.sysctls.into(),
        cap_add: or_nil(container.capability_add),
        cap_drop: or_nil(container.capability_drop),
        group_add: or_nil(container.groups),
        security_opt: or_nil(security(container.privileges.unwrap_or_default())?),
        oom_score_adj: container.oom_score_adj,
        extra_hosts: or_nil(
            container
                .hosts
                .iter()
                .flat_map(|line| extra_hosts(line))
                .collect(),
        ),
        dns: or_nil(dns.nameservers),
        dns_search: or_nil(dns.search),
        dns_options: or_nil(dns.options),
        log_config: LogConfig {
            kind: log.name,
            config: log.options,
        },
        resources: Resources {
            ulimits: or_nil(container.ulimits),
            ..resources(task.resources.clone().unwrap_or_default())
        },
        ..HostConfig::default()
    })
}

/// A service has lines of `/etc/hosts` ("address name…"), and a container takes "name:address".
fn extra_hosts(line: &str) -> impl Iterator<Item = String> {
    let mut words = line.split_whitespace();
    let address = words.next().unwrap_or_default();
    words.map(move |name| format!("{name}:{address}"))
}

fn resources(asked: ResourceRequirements) -> Resources {
    let limits = asked.limits.unwrap_or_default();
    Resources {
        nano_cpus: limits.nano_cpus,
        memory: limits.memory_bytes,
        pids_limit: (limits.pids != 0).then_some(limits.pids),
        memory_reservation: asked.reservations.map_or(0, |reserved| reserved.memory_bytes),
        memory_swappiness: asked.memory_swappiness,
        // A service limits swap alone, a container memory and swap together.
        memory_swap: match asked.swap_bytes.filter(|_| limits.memory_bytes > 0) {
            None => 0,
            Some(..0) => -1,
            Some(swap) => limits.memory_bytes.saturating_add(swap),
        },
        ..Resources::default()
    }
}

fn security(privileges: Privileges) -> Result<Vec<String>, String> {
    let mut options = Vec::new();
    if privileges.no_new_privileges {
        options.push("no-new-privileges=true".to_owned());
    }
    if privileges
        .app_armor
        .is_some_and(|profile| profile.mode == "disabled")
    {
        options.push("apparmor=unconfined".into());
    }
    options.extend(
        privileges
            .selinux_context
            .iter()
            .flat_map(selinux::security_options),
    );
    let seccomp = privileges.seccomp.unwrap_or_default();
    match seccomp.mode.as_str() {
        "" | "default" => {}
        "unconfined" => options.push("seccomp=unconfined".into()),
        "custom" => {
            let profile = STANDARD
                .decode(seccomp.profile)
                .map_err(|e| format!("seccomp profile: {e}"))?;
            options.push(format!("seccomp={}", String::from_utf8_lossy(&profile)));
        }
        other => return Err(format!("unknown seccomp mode {other:?}")),
    }
    Ok(options)
}
