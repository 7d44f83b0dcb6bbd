//! `docker inspect`.

use super::{Containers, Describer};
use crate::clock;
use crate::error::Result;
use crate::launch::{HOSTNAME, HOSTS, RESOLV_CONF};
use crate::state::{Handle, Owner, Record, View};
use shoal_api_types::container::{
    Config, ContainerInspect, DefaultNetworkSettings, DriverData, Health, NetworkSettings, State,
};
use shoal_api_types::network::EndpointSettings;
use shoal_api_types::{Dict, Slice};
use shoal_node_core_host::lifecycle::Phase;
use shoal_node_core_host::ocispec;
use shoal_node_networks::{Driver, Endpoint, endpoint_names, port_map};
use std::path::Path;

impl Containers {
    pub async fn inspect(&self, reference: &str, size: bool) -> Result<ContainerInspect> {
        let handle = self.registry.get(reference)?;
        let view = handle.view();
        let mut out = self.describer.describe(&view, &handle);
        if size {
            let image = crate::images::find(&self.images, &view.record.image_id).map_or(0, |i| i.size);
            let own = self.images.usage(handle.id()).await.unwrap_or(0);
            let signed = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
            out.size_rw = Some(signed(own));
            out.size_root_fs = Some(signed(own.saturating_add(image)));
        }
        Ok(out)
    }
}

impl Describer {
    fn describe(&self, view: &View, handle: &Handle) -> ContainerInspect {
        let (record, dir) = (&view.record, handle.dir());
        // A shared network comes with the files of its owner.
        let owner = self.registry.network_owner(handle);
        let files = owner.as_ref().map_or(dir, Handle::dir);
        // These are written at the first start, one that fails too.
        let started = view.state.started_at.0 > 0 || dir.join(HOSTS).exists();
        let path = |name: &str| {
            if started {
                files.join(name).to_string_lossy().into_owned()
            } else {
                String::new()
            }
        };
        let log_path = match record.host.log_config.kind.as_str() {
            _ if record.owner() == Owner::Kubelet => crate::logging::file(record, dir)
                .map(|(path, _)| path.to_string_lossy().into_owned())
                .unwrap_or_default(),
            "json-file" if started => record.log_path(dir).to_string_lossy().into_owned(),
            _ => String::new(),
        };
        let mut host = record.host.clone();
        // Docker shows a container that was created as unlimited like one without the option.
        host.resources.pids_limit.take_if(|limit| *limit < 0);
        record.inherited.remove_dns(&mut host);
        if !host.privileged {
            let thermal_cpus = &self.confinement.host.thermal_cpus;
            host.masked_paths
                .0
                .get_or_insert_with(|| ocispec::masked_paths(thermal_cpus));
            host.readonly_paths.0.get_or_insert_with(ocispec::readonly_paths);
        }
        // Links of other networks are shown there.
        let links = crate::launch::links(&self.registry, record)
            .map(|(alias, to)| format!("/{}:/{}/{alias}", to.record.name, record.name));
        let links: Vec<String> = links.collect();
        host.links = if links.is_empty() {
            Slice::nil()
        } else {
            links.into()
        };
        let execs = self.execs.of(&record.id);
        let pid = view.phase().is_live().then_some(view.state.pid);
        let labels = self.confinement.selinux.shown(record, pid);
        ContainerInspect {
            id: record.id.clone(),
            created: clock::timestamp(record.created),
            path: record.path.clone(),
            args: record.args.clone().into(),
            state: state(view),
            image: record.image_id.clone(),
            image_manifest_descriptor: record.image_manifest.clone(),
            resolv_conf_path: path(RESOLV_CONF),
            hostname_path: path(HOSTNAME),
            hosts_path: path(HOSTS),
            log_path,
            name: format!("/{}", record.name),
            restart_count: i64::try_from(view.state.restart_count).unwrap_or(i64::MAX),
            driver: crate::version::STORAGE_DRIVER.into(),
            platform: "linux".into(),
            exec_ids: if execs.is_empty() {
                Slice::nil()
            } else {
                execs.into()
            },
            app_armor_profile: match self.confinement.apparmor(record) {
                Some(profile) => profile,
                None if self.confinement.host.apparmor => "unconfined".into(),
                None => String::new(),
            },
            process_label: labels.map(|labels| labels.process.clone()).unwrap_or_default(),
            mount_label: labels.map(|labels| labels.mount.clone()).unwrap_or_default(),
            host_config: host,
            graph_driver: Some(self.graph_driver(record)),
            mounts: record.mounts.iter().map(|m| m.point.clone()).collect(),
            config: config(record),
            network_settings: self.network_settings(view),
            ..ContainerInspect::default()
        }
    }

    fn graph_driver(&self, record: &Record) -> DriverData {
        let mut data = Dict::new();
        if let Ok(shoal_node_drivers_shim::Rootfs::Overlay {
            lower, upper, work, ..
        }) = self.roots.of(record)
        {
            let text = |p: &Path| p.to_string_lossy().into_owned();
            data.insert("ID", record.id.clone());
            data.insert(
                "LowerDir",
                lower.iter().map(|p| text(p)).collect::<Vec<_>>().join(":"),
            );
            data.insert("UpperDir", text(&upper));
            data.insert("WorkDir", text(&work));
            // There is no mount of it in the host's tree; a running one is seen through its process.
            data.insert(
                "MergedDir",
                upper
                    .parent()
                    .map(|p| text(&p.join("merged")))
                    .unwrap_or_default(),
            );
        }
        DriverData {
            data,
            name: crate::version::STORAGE_DRIVER.into(),
        }
    }

    /// Every network of the container: as it is on the ones it holds, as asked for otherwise.
    pub(super) fn networks(&self, view: &View) -> Dict<EndpointSettings> {
        let mut out: Dict<EndpointSettings> = Dict::new();
        let started = view.state.started_at.0 > 0;
        if view.record.config.network_disabled {
            return out;
        }
        let shown = view.record.networks.iter();
        for (name, asked) in shown.filter(|(name, _)| view.record.is_shown_on(name)) {
            let held: Option<&Endpoint> = view
                .endpoints
                .iter()
                .find(|e| e.network == *name || e.network_id == *name);
            let settings = match held {
                Some(endpoint) => endpoint.settings(Some(asked)),
                None => {
                    let mut settings = asked.clone();
                    // Nothing is known of the network before the first start, and what was known stays as long as it is there.
                    if started {
                        let _ = self.networks.look(name, |network| {
                            settings.network_id.clone_from(&network.id);
                            if !network.is_predefined() {
                                settings.dns_names = endpoint_names(view.record.endpoint_request(), asked);
                            }
                        });
                    }
                    if view.record.owner() == Owner::Cluster {
                        // The cluster chose it, not a user.
                        settings.mac_address.clear();
                    }
                    settings
                }
            };
            out.insert(held.map_or(name.clone(), |e| e.network.clone()), settings);
        }
        out
    }

    fn network_settings(&self, view: &View) -> NetworkSettings {
        let record = &view.record;
        let live = view.phase().is_live();
        let exposed = record.config.exposed_ports.keys().cloned();
        let exposed: Vec<String> = if shows_exposed_ports(view) {
            exposed.collect()
        } else {
            Vec::new()
        };
        let mut out = NetworkSettings {
            ports: port_map(&view.endpoints, exposed.into_iter()),
            networks: self.networks(view),
            ..NetworkSettings::default()
        };
        if live && !record.host.network_mode.starts_with("container:") {
            out.sandbox_id = record.id.clone();
            out.sandbox_key = format!("/proc/{}/ns/net", view.state.pid);
        }
        let first = view.endpoints.iter().find(|e| e.network == "bridge");
        let asked_mac = out.networks.get("bridge").map(|asked| asked.mac_address.clone());
        out.default_network = Some(match first.map(|first| first.settings(None)) {
            None => DefaultNetworkSettings {
                mac_address: asked_mac.unwrap_or_default(),
                ..DefaultNetworkSettings::default()
            },
            Some(settings) => DefaultNetworkSettings {
                endpoint_id: settings.endpoint_id,
                gateway: settings.gateway,
                ip_address: settings.ip_address,
                ip_prefix_len: settings.ip_prefix_len,
                mac_address: settings.mac_address,
                ipv6_gateway: settings.ipv6_gateway,
                global_ipv6_address: settings.global_ipv6_address,
                global_ipv6_prefix_len: settings.global_ipv6_prefix_len,
                ..DefaultNetworkSettings::default()
            },
        });
        out
    }
}

/// Exposed ports are shown while a network can reach them.
pub(super) fn shows_exposed_ports(view: &View) -> bool {
    let mut drivers = view.endpoints.iter().map(|endpoint| &endpoint.driver);
    view.phase().is_live() && drivers.any(|d| !matches!(d, Driver::Host | Driver::Null | Driver::Plugin(_)))
}

/// Adds the MAC address that was requested on the main network, where older clients read it.
fn config(record: &Record) -> Config {
    let mut config = record.config.clone();
    let mode = record.host.network_mode.as_str();
    // Endpoints are stored by the network's name, also if the mode is its id.
    let is_id = mode.len() >= 12 && mode.bytes().all(|byte| byte.is_ascii_hexdigit());
    let only = record.networks.values().next();
    let by_id = only.filter(|_| is_id && record.networks.len() == 1);
    if let Some(asked) = record.networks.get(mode).or(by_id)
        && !matches!(mode, "host" | "none")
        && !config.network_disabled
        && config.mac_address.is_empty()
        && record.owner() != Owner::Cluster
    {
        config.mac_address.clone_from(&asked.mac_address);
    }
    config
}

pub fn state(view: &View) -> State {
    let s = &view.state;
    let health = view.health.as_ref().map(|run| Health {
        status: run.health.status.as_str().into(),
        failing_streak: i64::try_from(run.health.failing_streak).unwrap_or(i64::MAX),
        log: run.log.iter().cloned().collect(),
    });
    State {
        status: s.shown().as_str().into(),
        running: s.shown().counts_as_running(),
        paused: s.phase == Phase::Paused,
        restarting: s.phase == Phase::Restarting,
        oom_killed: s.oom_killed,
        dead: s.phase == Phase::Dead,
        pid: i64::from(s.pid),
        exit_code: i64::from(s.exit_code),
        error: view
            .refuse_lease_frozen()
            .map_or_else(|e| e.message, |()| s.error.clone()),
        started_at: clock::timestamp(s.started_at),
        finished_at: clock::timestamp(s.finished_at),
        health,
    }
}
