//! The fields of a service's spec. Networks, volumes, secrets, configs and ports are judged in `references`.

use super::{Findings, is_default_capability, is_private, is_reserved_label, one_of};
use crate::grants::allows_folder;
use shoal_api_types::access::Grant;
use shoal_api_types::mount::{BindOptions, Driver, Mount, MountType, TmpfsOptions, VolumeOptions};
use shoal_api_types::sizes;
use shoal_api_types::swarm::run_options::{Kind, LABEL_PREFIX, RunOption, publish_address};
use shoal_api_types::swarm::{
    ConfigReference, ContainerSpec, DnsConfig, Hook, Hooks, NetworkAttachmentConfig, Privileges,
    ResourceRequirements, Resources, ServiceSpec, TaskSpec,
};
use shoal_node_core_host::project_files;
use std::net::IpAddr;

/// The other drivers connect to addresses and sockets from the host.
const LOG_DRIVERS: [&str; 4] = ["", "json-file", "local", "none"];
/// Without a driver's name the options go to the daemon's default driver, so they need their own list.
const LOG_OPTIONS: [&str; 9] = [
    "max-size",
    "max-file",
    "compress",
    "mode",
    "max-buffer-size",
    "labels",
    "labels-regex",
    "env",
    "env-regex",
];
/// These apply to the container's network namespace only.
const SYSCTLS: [&str; 10] = [
    "net.core.somaxconn",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_max_syn_backlog",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_tw_reuse",
];
/// The others grant priority or locked memory, or write core dumps on the host.
pub(crate) const ULIMITS: [&str; 5] = ["nofile", "nproc", "stack", "fsize", "cpu"];
/// The others allow devices or setuid programs, change the mount's propagation, or choose NUMA nodes.
#[rustfmt::skip]
const TMPFS_OPTIONS: [&str; 11] = [
    "exec", "noexec", "uid", "gid", "size", "nr_inodes", "nr_blocks", "noatime", "nodiratime", "relatime", "strictatime",
];
/// In bytes. Databases and browsers ask for less, and the files there take the node's memory.
const SHM_SIZE_MAX: i64 = 4 << 30;

/// Describes each setting of `spec` that needs an admin, and not only this grant.
pub fn host_access(grant: &Grant, spec: &ServiceSpec) -> Vec<String> {
    let ServiceSpec {
        name: _,
        labels,
        task_template,
        mode: _,
        update_config: _,
        rollback_config: _,
        networks,
        endpoint_spec: _,
        unknown,
    } = spec;
    let mut found = Findings::default();
    found.labels(labels.iter());
    found.networks(networks);
    found.add_unless("the unknown field", unknown.keys(), |_| false);
    found.task(grant, task_template);
    found.0
}

/// Whether a container's label is an option of `docker run` that a deployer may set. `ports` judges the addresses.
fn is_harmless_option(key: &str, value: &str) -> bool {
    let option = key
        .strip_prefix(LABEL_PREFIX)
        .and_then(|name| RunOption::named(name).ok());
    match option.map(|option| option.kind) {
        Some(Kind::ShmSize) => sizes::bytes(value.trim()).is_some_and(|size| size <= SHM_SIZE_MAX),
        Some(Kind::Umask) => true,
        Some(Kind::PublishAddress) => value
            .split(',')
            .all(|item| publish_address(item.trim()).is_some()),
        _ => false,
    }
}

impl Findings {
    /// With their values, so that a rollback from `shoal.run.privileged=false` to `true` differs in its findings.
    fn labels<'a>(&mut self, labels: impl Iterator<Item = (&'a String, &'a String)>) {
        for (key, value) in labels.filter(|(key, _)| is_reserved_label(key)) {
            self.add(format_args!("the label {key:?} with the value {value:?}"));
        }
    }

    fn task(&mut self, grant: &Grant, task: &TaskSpec) {
        let TaskSpec {
            container_spec,
            plugin_spec,
            network_attachment_spec,
            resources,
            restart_policy: _,
            placement: _,
            networks,
            log_driver,
            force_update: _,
            runtime,
            unknown,
        } = task;
        self.add_unless("the runtime", [runtime], one_of(&["", "container"]));
        self.add_if(plugin_spec.is_some(), "a plugin");
        for privilege in plugin_spec.iter().flat_map(|plugin| &plugin.privileges) {
            self.add_unless(
                &format!("the plugin privilege {}", privilege.name),
                &privilege.value,
                |_| false,
            );
        }
        self.add_if(network_attachment_spec.is_some(), "a network attachment");
        self.add_unless("the unknown field", unknown.keys(), |_| false);
        self.networks(networks);
        if let Some(Driver { name, options }) = log_driver {
            self.add_unless("the log driver", [name], one_of(&LOG_DRIVERS));
            // With another driver, a tag can select the stream or route of another stack.
            let keys = options.keys().filter(|key| *key != "tag" || name != "json-file");
            self.add_unless("the log option", keys, one_of(&LOG_OPTIONS));
        }
        if let Some(ResourceRequirements {
            limits: _,
            swap_bytes: _,
            memory_swappiness: _,
            reservations:
                Some(Resources {
                    nano_cpus: _,
                    memory_bytes: _,
                    generic_resources,
                }),
        }) = resources
        {
            self.add_if(!generic_resources.is_empty(), "a generic resource");
        }
        if let Some(container) = container_spec {
            self.container(grant, container);
        }
    }

    fn networks(&mut self, networks: &[NetworkAttachmentConfig]) {
        for network in networks {
            let NetworkAttachmentConfig {
                target,
                aliases: _,
                driver_opts,
            } = network;
            self.add_if(target == "host", "the host's network");
            self.add_unless("the network option", driver_opts.keys(), |_| false);
        }
    }

    fn container(&mut self, grant: &Grant, container: &ContainerSpec) {
        let ContainerSpec {
            image: _,
            labels,
            command: _,
            args: _,
            hostname: _,
            env: _,
            dir: _,
            user: _,
            groups: _,
            privileges,
            init: _,
            stop_signal: _,
            tty: _,
            open_stdin: _,
            read_only: _,
            mounts,
            stop_grace_period: _,
            healthcheck: _,
            hosts: _,
            dns_config,
            secrets: _,
            configs,
            isolation,
            sysctls,
            capability_add,
            capability_drop: _,
            ulimits,
            oom_score_adj,
            hooks,
            // Managers ignore it in a request.
            pull_auth: _,
            unknown,
        } = container;
        self.labels(
            labels
                .iter()
                .filter(|(key, value)| !is_harmless_option(key, value)),
        );
        self.add_unless("the isolation", [isolation], one_of(&["", "default"]));
        self.add_unless("the sysctl", sysctls.keys(), one_of(&SYSCTLS));
        self.add_unless("the capability", capability_add, is_default_capability);
        self.add_unless(
            "the ulimit",
            ulimits.iter().map(|limit| &limit.name),
            one_of(&ULIMITS),
        );
        self.add_if(*oom_score_adj < 0, "a negative OOM score adjustment");
        self.add_unless("the unknown field", unknown.keys(), |_| false);
        for hook in hooks.iter().flat_map(Hooks::all) {
            // A deployer chooses the container's own user too.
            let Hook {
                command: _,
                env: _,
                dir: _,
                user: _,
                privileged,
            } = hook;
            self.add_if(*privileged, "a privileged hook");
        }
        mounts.iter().for_each(|mount| self.mount(grant, mount));
        if let Some(privileges) = privileges {
            self.privileges(privileges);
        }
        if let Some(DnsConfig {
            nameservers,
            search: _,
            options: _,
        }) = dns_config
        {
            // The daemon forwards the container's queries, and a local address would be the host's.
            let is_remote = |ip: IpAddr| !ip.is_loopback() && !ip.is_unspecified();
            let is_remote = |text: &str| text.parse().is_ok_and(|ip: IpAddr| is_remote(ip.to_canonical()));
            self.add_unless("the DNS server", nameservers, is_remote);
        }
        for config in configs {
            let ConfigReference {
                file: _,
                runtime,
                config_id: _,
                config_name: _,
            } = config;
            self.add_if(runtime.is_some(), "a config for the runtime");
        }
    }

    fn privileges(&mut self, privileges: &Privileges) {
        let Privileges {
            credential_spec,
            selinux_context,
            seccomp,
            app_armor,
            no_new_privileges: _,
        } = privileges;
        self.add_if(credential_spec.is_some(), "a credential spec");
        self.add_if(selinux_context.is_some(), "an SELinux context");
        let is_default = one_of(&["", "default"]);
        self.add_unless("the seccomp mode", seccomp.iter().map(|it| &it.mode), &is_default);
        self.add_unless(
            "the AppArmor mode",
            app_armor.iter().map(|it| &it.mode),
            &is_default,
        );
    }

    fn granted_bind(&mut self, grant: &Grant, source: &str, options: &BindOptions) {
        let BindOptions {
            propagation,
            read_only_non_recursive,
            non_recursive: _,
            create_mountpoint: _,
            read_only_force_recursive: _,
        } = options;
        self.add_unless("the bind propagation", [propagation], is_private);
        self.add_if(
            *read_only_non_recursive && !allows_folder(grant, source, false),
            format_args!("writing to the mounts inside {source:?}"),
        );
    }

    fn mount(&mut self, grant: &Grant, mount: &Mount) {
        let Mount {
            kind,
            source,
            target: _,
            read_only,
            consistency: _,
            volume_options,
            tmpfs_options,
            // A path in the image.
            image_options: _,
            bind_options,
            // It applies only to a type that is refused.
            cluster_options: _,
        } = mount;
        let is_granted = *kind == MountType::Bind && allows_folder(grant, source, *read_only);
        if is_granted && let Some(options) = bind_options {
            self.granted_bind(grant, source, options);
        }
        // `volumes` judges whose project files they are.
        if !is_granted
            && !matches!(kind, MountType::Volume | MountType::Tmpfs)
            && project_files::of_mount(mount).is_none()
        {
            let access = if *read_only { "read-only" } else { "writable" };
            self.add(format_args!(
                "a {access} mount of type {:?} from {source:?}",
                kind.as_str()
            ));
        }
        if let Some(VolumeOptions {
            no_copy: _,
            labels,
            subpath: _,
            driver_config,
        }) = volume_options
        {
            self.labels(labels.iter());
            if let Some(Driver { name, options }) = driver_config {
                self.add_unless("the volume driver", [name], one_of(&["", "local"]));
                self.add_unless("the volume option", options.keys(), |_| false);
            }
        }
        if let Some(TmpfsOptions {
            size_bytes: _,
            mode: _,
            options,
        }) = tmpfs_options
        {
            self.add_unless(
                "the tmpfs option",
                options.iter().filter_map(|option| option.first()),
                one_of(&TMPFS_OPTIONS),
            );
        }
    }
}
