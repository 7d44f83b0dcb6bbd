//! From `RunPodSandbox` to a sandbox.

use crate::{Result, known, refuse};
use shoal_api_cri::{DnsConfig, IdMapping, NamespaceMode, NamespaceOption, PodSandboxConfig, Protocol};
use shoal_node_core_pod::{IdRange, PidMode, Sandbox};

/// The kernel's limit.
const HOSTNAME_BYTES_MAX: usize = 64;

/// Validates the configuration. The caller adds the ID and the directories.
pub fn plan(config: &PodSandboxConfig, node_name: &str) -> Result<Sandbox> {
    if config.metadata.is_none() {
        return refuse("the sandbox's config has no metadata");
    }
    if config.hostname.len() > HOSTNAME_BYTES_MAX {
        return refuse(format!("the host name is longer than {HOSTNAME_BYTES_MAX} bytes"));
    }
    for port in &config.port_mappings {
        known::<Protocol>(port.protocol, "protocol")?;
        if u16::try_from(port.host_port)
            .and(u16::try_from(port.container_port))
            .is_err()
        {
            return refuse(format!(
                "invalid port mapping {}:{}",
                port.host_port, port.container_port
            ));
        }
    }
    let linux = config.linux.clone().unwrap_or_default();
    if linux.cgroup_parent.split('/').any(|part| part == "..") {
        return refuse(format!("invalid cgroup parent {:?}", linux.cgroup_parent));
    }
    let options = namespace_options(config).cloned().unwrap_or_default();
    let (uids, gids) = user_namespace(&options)?;
    let sandbox = Sandbox {
        cgroup_parent: linux.cgroup_parent,
        hostname: if config.hostname.is_empty() {
            node_name.into()
        } else {
            config.hostname.clone()
        },
        host_network: mode(options.network)? == NamespaceMode::Node,
        host_ipc: mode(options.ipc)? == NamespaceMode::Node,
        pid: match mode(options.pid)? {
            NamespaceMode::Pod => PidMode::Pod,
            NamespaceMode::Node => PidMode::Host,
            _ => PidMode::Container,
        },
        uids,
        gids,
        ..Sandbox::default()
    };
    if sandbox.is_mapped() && (sandbox.host_network || sandbox.host_ipc || sandbox.pid == PidMode::Host) {
        return refuse("a pod with a user namespace cannot share a namespace of the host");
    }
    match linux.sysctls.keys().find(|name| !owns_sysctl(&sandbox, name)) {
        Some(name) => refuse(format!(
            "sysctl {name:?} does not belong to a namespace of the pod"
        )),
        None => Ok(sandbox),
    }
}

pub fn namespace_options(config: &PodSandboxConfig) -> Option<&NamespaceOption> {
    config
        .linux
        .as_ref()?
        .security_context
        .as_ref()?
        .namespace_options
        .as_ref()
}

/// The pod's SELinux settings as Docker's security options.
pub fn label_options(config: &PodSandboxConfig, sandbox: &Sandbox) -> Vec<String> {
    if sandbox.host_ipc || sandbox.pid == PidMode::Host {
        return vec!["label=disable".into()];
    }
    let security = config
        .linux
        .as_ref()
        .and_then(|linux| linux.security_context.as_ref());
    crate::security::label_options(security.and_then(|security| security.selinux_options.as_ref()))
}

/// Unique among a node's sandboxes.
pub fn name(config: &PodSandboxConfig) -> String {
    let pod = config.metadata.clone().unwrap_or_default();
    format!("{}_{}_{}_{}", pod.name, pod.namespace, pod.uid, pod.attempt)
}

pub fn resolv_conf(dns: &DnsConfig) -> String {
    let line =
        |key: &str, words: &[String]| (!words.is_empty()).then(|| format!("{key} {}\n", words.join(" ")));
    let servers = dns.servers.iter().map(|server| format!("nameserver {server}\n"));
    line("search", &dns.searches)
        .into_iter()
        .chain(servers)
        .chain(line("options", &dns.options))
        .collect()
}

fn mode(value: i32) -> Result<NamespaceMode> {
    match known(value, "namespace mode")? {
        NamespaceMode::Target => refuse("only a container's PID namespace can have a target"),
        mode => Ok(mode),
    }
}

fn owns_sysctl(sandbox: &Sandbox, name: &str) -> bool {
    let name = name.replace('/', ".");
    let is_below =
        |prefixes: &[&str]| !name.contains("..") && prefixes.iter().any(|prefix| name.starts_with(prefix));
    !sandbox.host_network && is_below(&["net.", "kernel.domainname"])
        || !sandbox.host_ipc && is_below(&["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."])
        || sandbox.is_mapped() && is_below(&["user."])
}

pub(crate) fn ranges(mappings: &[IdMapping]) -> Vec<IdRange> {
    mappings
        .iter()
        .map(|ids| IdRange {
            inside: ids.container_id,
            outside: ids.host_id,
            size: ids.length,
        })
        .collect()
}

/// The user and group mappings; empty for the host's namespace.
pub(crate) fn user_namespace(options: &NamespaceOption) -> Result<(Vec<IdRange>, Vec<IdRange>)> {
    let Some(userns) = &options.userns_options else {
        return Ok(Default::default());
    };
    let (uids, gids) = (ranges(&userns.uids), ranges(&userns.gids));
    let maps_root = |ranges: &[IdRange]| {
        matches!(
            ranges,
            [IdRange {
                inside: 0,
                size: 1..,
                ..
            }]
        )
    };
    match mode(userns.mode)? {
        NamespaceMode::Node if uids.is_empty() && gids.is_empty() => Ok((uids, gids)),
        NamespaceMode::Pod if maps_root(&uids) && maps_root(&gids) => Ok((uids, gids)),
        _ => refuse(
            "a user namespace needs the mode NODE without mappings, or POD with one range of users and of groups from 0",
        ),
    }
}
