//! `docker info`. Clients decide by these fields; the `Swarm` member is the manager's.

use super::System;
use crate::clock;
use crate::config::{Live, OWN_RUNTIMES, SeccompDefault};
use shoal_api_types::Slice;
use shoal_api_types::system::{
    AddressPool, Commit, DeviceInfo, FirewallInfo, IndexInfo, Info, PluginsInfo, RegistryServiceConfig,
    Runtime,
};
use shoal_node_core_host::image_gc::Policy;
use shoal_node_core_host::masked;
use shoal_node_drivers_plugins::kind;
use std::collections::BTreeMap;
use std::path::Path;

const HUB: &str = "https://index.docker.io/v1/";

impl System {
    /// The built-in drivers of a kind, then the enabled managed plugins.
    fn with_managed(&self, kind: &str, built_in: &[&str]) -> Slice<String> {
        let mut managed = self.config.plugins.managed(kind);
        // Docker also lists the plain network plugins that it has used.
        if kind == kind::NETWORK {
            managed.extend(self.config.plugins.known(kind));
        }
        let names = built_in
            .iter()
            .copied()
            .chain(managed.iter().map(|plugin| plugin.name()));
        names.map(str::to_owned).collect()
    }

    /// Reads a few files: blocks.
    pub(super) fn describe(&self) -> Info {
        let (config, host, live) = (&self.config, &self.confinement.host, self.live());
        let support = self.groups.support;
        let text = |yes: bool| if yes { "true" } else { "false" };
        let commit = || Commit {
            id: "N/A".into(),
            expected: String::new(),
        };
        let ours = |name: &str| {
            let shown = Runtime {
                path: "runc".into(),
                ..Runtime::default()
            };
            (name.to_owned(), shown)
        };
        let others = live.runtimes.iter().map(|(name, runtime)| {
            let args = runtime.args.clone();
            let shown = Runtime {
                path: runtime.path.clone(),
                runtime_args: args.into(),
                ..Runtime::default()
            };
            (name.clone(), shown)
        });
        let mut security: Vec<String> = Vec::new();
        if host.apparmor {
            security.push("name=apparmor".into());
        }
        if host.seccomp {
            let profile = match &config.defaults.seccomp {
                SeccompDefault::Builtin => "builtin",
                SeccompDefault::Unconfined => "unconfined",
                SeccompDefault::Profile { path, .. } => path,
            };
            security.push(format!("name=seccomp,profile={profile}"));
        }
        if config.rootless {
            security.push("name=rootless".into());
        }
        if self.confinement.selinux.policy().is_some() {
            security.push("name=selinux".into());
        }
        if host.cgroup_v2 {
            security.push("name=cgroupns".into());
        }
        if self.confinement.subids.remaps() {
            security.push("name=userns".into());
        }
        if config.defaults.no_new_privileges {
            security.push("name=no-new-privileges".into());
        }
        Info {
            images: self.images.store().list().len() as i64,
            driver_status: [
                ["Backing Filesystem", self.backing_fs.name],
                ["Supports d_type", text(self.backing_fs.has_d_type)],
                ["Using metacopy", "false"],
                ["Native Overlay Diff", "true"],
                ["userxattr", text(shoal_node_os::overlay::uses_userxattr())],
                // Clients infer from this row that the store keeps indexes. Without it buildx and Compose refuse to load an
                // image that has attestations or several platforms.
                ["driver-type", "io.containerd.snapshotter.v1"],
            ]
            .map(|pair| pair.map(String::from))
            .into_iter()
            .chain(kept(&live.images.policy))
            .collect(),
            plugins: PluginsInfo {
                volume: self.with_managed(kind::VOLUME, &["local"]),
                network: self.with_managed(
                    kind::NETWORK,
                    &["bridge", "host", "ipvlan", "macvlan", "null", "overlay"],
                ),
                authorization: if live.authorization_plugins.is_empty() {
                    Slice::nil()
                } else {
                    live.authorization_plugins.clone().into()
                },
                log: self.with_managed(
                    kind::LOG,
                    &[
                        "awslogs",
                        "fluentd",
                        "gcplogs",
                        "gelf",
                        "journald",
                        "json-file",
                        "local",
                        "splunk",
                        "syslog",
                    ],
                ),
            },
            memory_limit: support.memory,
            kernel_memory: kernel_memory("limit_in_bytes"),
            kernel_memory_tcp: kernel_memory("tcp.limit_in_bytes"),
            swap_limit: support.swap,
            cpu_cfs_period: support.cpu_quota,
            cpu_cfs_quota: support.cpu_quota,
            cpu_shares: support.cpu_shares,
            cpu_set: support.cpuset,
            pids_limit: support.pids,
            ipv4_forwarding: shoal_node_drivers_network::forwarding::is_enabled(false).unwrap_or(false),
            debug: live.debug,
            oom_kill_disable: support.oom_kill_disable,
            n_goroutines: tokio::runtime::Handle::try_current()
                .map_or(0, |h| h.metrics().num_alive_tasks() as i64),
            system_time: clock::timestamp(clock::now()).to_string(),
            logging_driver: config.defaults.log_driver.clone(),
            cgroup_driver: "cgroupfs".into(),
            cgroup_version: if host.cgroup_v2 { "2" } else { "1" }.into(),
            index_server_address: HUB.into(),
            registry_config: Some(registries(&live)),
            generic_resources: Slice::nil(),
            docker_root_dir: config.data_root.to_string_lossy().into_owned(),
            http_proxy: masked::url(&config.proxies.http),
            https_proxy: masked::url(&config.proxies.https),
            no_proxy: config.proxies.no.clone(),
            name: crate::host::Host::name_now(),
            labels: live.labels.clone().into(),
            experimental_build: false,
            runtimes: others
                .chain(OWN_RUNTIMES[..2].iter().map(|name| ours(name)))
                .collect(),
            default_runtime: live.default_runtime.clone(),
            default_address_pools: config
                .bridge
                .pools
                .iter()
                .map(|(base, size)| AddressPool {
                    base: base.to_string(),
                    size: i64::from(*size),
                })
                .collect(),
            live_restore_enabled: live.live_restore,
            init_binary: "docker-init".into(),
            containerd_commit: commit(),
            runc_commit: commit(),
            init_commit: commit(),
            security_options: security.into(),
            firewall_backend: Some(FirewallInfo {
                driver: "nftables".into(),
                info: Slice::nil(),
            }),
            cdi_spec_dirs: config.cdi_dirs.iter().map(|d| d.display().to_string()).collect(),
            discovered_devices: crate::launch::requests::discovered(&config.cdi_dirs)
                .into_iter()
                .map(|id| DeviceInfo {
                    source: "cdi".into(),
                    id,
                })
                .collect(),
            warnings: self.warnings(),
            ..self.summary()
        }
    }

    fn warnings(&self) -> Slice<String> {
        let (support, mut out) = (self.groups.support, Vec::new());
        out.extend(
            self.confinement
                .selinux
                .warning()
                .map(|text| format!("WARNING: {text}")),
        );
        for (supported, feature) in [
            (support.memory, "memory limit"),
            (support.swap, "swap limit"),
            (support.cpu_quota, "cpu cfs quota"),
            (support.cpu_shares, "cpu shares"),
            (support.cpuset, "cpuset"),
            (support.pids, "pids limit"),
        ] {
            if !supported {
                out.push(format!("WARNING: No {feature} support"));
            }
        }
        out.extend(self.backing_fs.warning().map(|text| format!("WARNING: {text}")));
        if !shoal_node_drivers_network::forwarding::is_enabled(false).unwrap_or(false) {
            out.push("WARNING: IPv4 forwarding is disabled".into());
        } else {
            for name in shoal_node_drivers_network::forwarding::disabled_uplinks() {
                out.push(format!(
                    "WARNING: IPv4 forwarding is disabled on {name}, so published ports do not work there: run \
                     `sysctl -w net/ipv4/conf/{name}/forwarding=1` on that host, and correct its network configuration"
                ));
            }
        }
        if let Some(chain) = self.networks.foreign_drop() {
            out.push(format!("WARNING: chain {chain} of the host's firewall drops forwarded traffic: containers may be unable to reach other hosts"));
        }
        out.extend(
            self.networks
                .data_path_warning()
                .map(|text| format!("WARNING: {text}")),
        );
        let firewall = self.networks.firewall_warnings();
        out.extend(firewall.iter().map(|text| format!("WARNING: {text}")));
        let visitors = self.networks.visitor_warnings();
        out.extend(visitors.iter().map(|text| format!("WARNING: {text}")));
        let conflicts = self.networks.conflicts();
        out.extend(conflicts.iter().map(|conflict| format!("WARNING: {conflict}")));
        if out.is_empty() { Slice::nil() } else { out.into() }
    }
}

fn registries(live: &Live) -> RegistryServiceConfig {
    let mut indexes: BTreeMap<String, IndexInfo> = BTreeMap::new();
    let with_slash = |url: &String| format!("{}/", url.trim_end_matches('/'));
    let urls: Vec<String> = live.registry_mirrors.iter().map(with_slash).collect();
    let mirrors: Slice<String> = match live.registry_mirrors.is_empty() {
        true => Slice::nil(),
        false => urls.clone().into(),
    };
    indexes.insert(
        "docker.io".into(),
        IndexInfo {
            name: "docker.io".into(),
            mirrors: urls.into(),
            secure: true,
            official: true,
        },
    );
    let (cidrs, names): (Vec<&String>, Vec<&String>) = live
        .insecure_registries
        .iter()
        .partition(|r| r.parse::<ipnet::IpNet>().is_ok());
    for name in names {
        let index = IndexInfo {
            name: name.clone(),
            mirrors: Vec::new().into(),
            secure: false,
            official: false,
        };
        indexes.insert(name.clone(), index);
    }
    let mut insecure: Vec<String> = cidrs.into_iter().cloned().collect();
    insecure.push("::1/128".into());
    insecure.push("127.0.0.0/8".into());
    RegistryServiceConfig {
        insecure_registry_cidrs: insecure.into(),
        index_configs: indexes.into(),
        mirrors,
        ..RegistryServiceConfig::default()
    }
}

/// Only version 1 of control groups ever had such limits; old clients warn where they are missing.
fn kernel_memory(file: &str) -> bool {
    Path::new("/sys/fs/cgroup/memory")
        .join(format!("memory.kmem.{file}"))
        .exists()
}

/// Which images leave the disk by themselves: nothing unless some do.
fn kept(policy: &Policy) -> Vec<[String; 2]> {
    let high =
        (policy.high > 0).then(|| format!("above {}% of the disk, down to {}%", policy.high, policy.low));
    let releases = (policy.keep_releases > 0).then(|| policy.keep_releases.to_string());
    let rows = [
        ("Unused Images Removed", high),
        ("Releases Kept for Each Service", releases),
    ];
    let set = rows
        .into_iter()
        .filter_map(|(key, value)| Some([key.to_owned(), value?]));
    set.collect()
}
