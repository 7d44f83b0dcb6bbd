//! Exec and attach: a shell in a container has all the access that the container has.

use super::{Findings, is_default_capability, is_private, one_of};
use crate::admit::{Denied, Verdict, refuse_if};
use crate::grants::allows_folder;
use shoal_api_types::access::Grant;
use shoal_api_types::container::{ContainerInspect, HostConfig};
use shoal_api_types::exec::{ExecCreateRequest, ExecInspect};
use shoal_api_types::mount::{MountPoint, MountType};
use shoal_api_types::volume::Volume;

pub fn check_exec(request: &ExecCreateRequest) -> Verdict {
    let ExecCreateRequest {
        privileged,
        user: _,
        tty: _,
        console_size: _,
        attach_stdin: _,
        attach_stderr: _,
        attach_stdout: _,
        detach: _,
        detach_keys: _,
        env: _,
        working_dir: _,
        cmd: _,
    } = request;
    refuse_if(*privileged, "a privileged exec")
}

/// Judges an exec that exists already, which an admin may have created.
pub fn check_process(exec: &ExecInspect) -> Verdict {
    refuse_if(exec.process_config.privileged == Some(true), "a privileged exec")
}

/// Refuses a container that has access to another container, or to more of its host than the user's folders.
pub fn check_container(grant: &Grant, container: &ContainerInspect) -> Verdict {
    let mut found = Findings::default();
    found.host_config(&container.host_config);
    for mount in &container.mounts {
        let is_granted = allows_folder(grant, &mount.source, !mount.rw) && is_private(&mount.propagation);
        found.add_if(mount.kind == MountType::Bind && !is_granted, "a bind mount");
    }
    match found.0.first() {
        Some(what) => Err(Denied::needs_admin(format_args!("a container with {what}"))),
        None => Ok(()),
    }
}

/// A container does not show that a volume which existed before it binds a folder of the host.
pub fn check_mounted_volume(grant: &Grant, mount: &MountPoint, volume: &Volume) -> Verdict {
    let option = |key: &str| volume.options.get(key).map_or("", String::as_str);
    let is_bind = option("o")
        .split(',')
        .any(|word| matches!(word, "bind" | "rbind"));
    refuse_if(
        is_bind && !allows_folder(grant, option("device"), !mount.rw),
        "a container with a volume that is a bind mount",
    )
}

impl Findings {
    fn host_config(&mut self, host: &HostConfig) {
        let HostConfig {
            privileged,
            cap_add,
            security_opt,
            masked_paths,
            readonly_paths,
            network_mode,
            pid_mode,
            ipc_mode,
            uts_mode,
            userns_mode,
            volumes_from,
            mounts,
            resources,
            // The container's mount points include these.
            binds: _,
            // `host` is the default with cgroup v1, and the mount is read-only.
            cgroupns_mode: _,
            container_id_file: _,
            log_config: _,
            port_bindings: _,
            restart_policy: _,
            auto_remove: _,
            volume_driver: _,
            console_size: _,
            annotations: _,
            cap_drop: _,
            dns: _,
            dns_options: _,
            dns_search: _,
            extra_hosts: _,
            group_add: _,
            cgroup: _,
            links: _,
            oom_score_adj: _,
            publish_all_ports: _,
            readonly_rootfs: _,
            storage_opt: _,
            tmpfs: _,
            shm_size: _,
            sysctls: _,
            runtime: _,
            isolation: _,
            init: _,
            umask: _,
        } = host;
        self.add_if(*privileged, "all privileges");
        self.add_unless("the capability", cap_add, is_default_capability);
        let only_confines = |option: &String| option.starts_with("no-new-privileges");
        self.add_if(!security_opt.iter().all(only_confines), "a security option");
        for paths in [masked_paths, readonly_paths] {
            self.add_if(!paths.is_nil() && paths.is_empty(), "unconfined system paths");
        }
        let is_own = |mode: &str| mode != "host" && !mode.starts_with("container:");
        self.add_unless("the network mode", [network_mode], is_own);
        let modes = [pid_mode, ipc_mode, uts_mode, userns_mode];
        self.add_unless(
            "the namespace mode",
            modes,
            one_of(&["", "none", "private", "shareable"]),
        );
        self.add_if(!volumes_from.is_empty(), "another container's volumes");
        let has_devices = !resources.devices.is_empty()
            || !resources.device_cgroup_rules.is_empty()
            || !resources.device_requests.is_empty();
        self.add_if(has_devices, "a device");
        let volumes = mounts.iter().filter_map(|mount| mount.volume_options.as_ref());
        for driver in volumes.filter_map(|volume| volume.driver_config.as_ref()) {
            self.add_unless("the volume option", driver.options.keys(), |_| false);
        }
    }
}
