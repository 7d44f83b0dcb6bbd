//! The engine's checks of a container, applied before a deploy. A value that fails them would fail every task.

use super::Project;
use crate::reader::Entry;
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_host::ocispec::resources::{self, Limits};
use shoal_node_core_host::{caps, create_checks as checks, mount_checks, task};

/// The kernel's limit for one argument or variable of a program, without its final null byte.
const WORD_BYTES_MAX: usize = (128 << 10) - 1;

pub(super) fn apply(project: &Project<'_>, service: &Entry<'_>, spec: &ServiceSpec) {
    // The daemon's own validation reports this error.
    let Ok(request) = task::example_request(spec) else {
        return;
    };
    let (config, host) = (&request.config, &request.host_config);
    for (key, result) in [
        ("working_dir", checks::working_dir(config)),
        ("stop_signal", checks::stop_signal(config)),
        ("extra_hosts", checks::extra_hosts(host)),
        ("cap_add", caps::normalize(&host.cap_add, "CapAdd").map(drop)),
        ("cap_drop", caps::normalize(&host.cap_drop, "CapDrop").map(drop)),
        ("dns", checks::dns(host)),
        ("oom_score_adj", checks::oom_score(host)),
        ("ulimits", checks::ulimits(host)),
        ("sysctls", checks::sysctls(host)),
    ] {
        result.unwrap_or_else(|why| service.get(key).refuse(why));
    }
    words(service);
    for hook in service
        .set_keys("post_start pre_stop")
        .flat_map(|list| list.items())
    {
        words(&hook);
    }
    let volumes = service.get("volumes").items();
    for mount in host.mounts.iter() {
        let mut mount = mount.clone();
        // The source may still be a path of the client, or a volume that the node names.
        match mount.kind {
            MountType::Bind => mount.source = "/".into(),
            MountType::Volume => mount.source = "name".into(),
            MountType::Tmpfs | MountType::Image => {}
            _ => continue,
        }
        if let Err(why) = mount_checks::check(&mount) {
            let entry = volumes
                .iter()
                .find(|entry| entry.value["target"] == mount.target.as_str());
            match entry {
                Some(entry) => entry.refuse(why),
                None if mount.kind == MountType::Tmpfs => service.get("tmpfs").refuse(why),
                // Its target was refused already.
                None => {}
            }
        }
    }
    limits(project, service, &Limits::of(&host.resources));
}

/// The error names a variable, but not its value.
fn words(owner: &Entry<'_>) {
    let check = |entry: &Entry<'_>, text: &str| {
        if text.len() > WORD_BYTES_MAX {
            entry.refuse(
                "is longer than the 128 KiB that Linux passes to a program: use a config or a secret",
            );
        } else if text.contains('\0') {
            entry.refuse(
                "contains a null byte, which no program can receive: encode the value, or use a secret",
            );
        }
    };
    for (name, variable) in owner.get("environment").entries() {
        if name.is_empty() {
            owner
                .get("environment")
                .refuse("has a variable without a name: remove it");
        }
        check(
            &variable,
            &format!("{name}={}", variable.text().unwrap_or_default()),
        );
    }
    for word in owner.set_keys("command entrypoint").flat_map(|list| list.items()) {
        check(&word, word.text().unwrap_or_default());
    }
}

/// CPUs are compared with the largest node.
fn limits(project: &Project<'_>, service: &Entry<'_>, all: &Limits) {
    let cpus = Limits {
        nano_cpus: all.nano_cpus,
        ..Limits::default()
    };
    let memory = Limits {
        nano_cpus: 0,
        ..all.clone()
    };
    for (keys, limits) in [
        ("deploy.resources.limits.cpus cpus cpu_quota", cpus),
        (
            "deploy.resources.limits.memory mem_limit deploy.resources.reservations.memory mem_reservation mem_swappiness",
            memory,
        ),
    ] {
        if let Err(why) = resources::check(&limits, project.cpus_max, false) {
            service
                .set_keys(keys)
                .next()
                .as_ref()
                .unwrap_or(service)
                .refuse(why);
        }
    }
}
