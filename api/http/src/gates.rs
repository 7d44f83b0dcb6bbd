//! What changed between API versions: requests lose what their version did not have, replies get or lose what a client of
//! that age relies on. One function per object, newest gates last.

mod create;

pub(crate) use create::create;

use serde_json::{Map, Value, json};
use shoal_api_backend::{ApiVersion, Listed};
use shoal_api_types::build::BuildCache;
use shoal_api_types::container::{ContainerInspect, ContainerSummary, CreateRequest, Resources};
use shoal_api_types::event::EventMessage;
use shoal_api_types::exec::ExecCreateRequest;
use shoal_api_types::image::{ImageInspect, ImageSummary};
use shoal_api_types::network::NetworkCreateRequest;
use shoal_api_types::swarm::{InitRequest, ServiceSpec};
use shoal_api_types::system::{DiskUsage, Info};

/// Clients before 1.41 know no cgroup namespaces, and expect the host's on cgroup v1.
pub(crate) fn old_cgroupns_mode(request: &mut CreateRequest, version: ApiVersion) {
    if !version.at_least(41) && request.host_config.cgroupns_mode.is_empty() {
        request.host_config.cgroupns_mode = "host".into();
    }
}

/// In an update before 1.40 no client could tell "no limit" from "leave it".
pub(crate) fn old_pids_limit(resources: &mut Resources, version: ApiVersion) {
    if !version.at_least(40) {
        resources.pids_limit = None;
    }
}

pub(crate) fn exec(request: &mut ExecCreateRequest, version: ApiVersion) {
    if !version.at_least(42) {
        request.console_size = None;
    }
}

/// A container as inspect shows it; answers JSON because members come and go.
pub(crate) fn inspect(mut container: ContainerInspect, version: ApiVersion) -> ContainerInspect {
    if !version.at_least(45) {
        // Aliases of user-defined networks used to end with the short ID and the hostname.
        let short: String = container.id.chars().take(12).collect();
        if let Some(networks) = &mut container.network_settings.networks.0 {
            for (name, endpoint) in networks {
                let predefined = matches!(name.as_str(), "bridge" | "host" | "none");
                for alias in [&short, &container.config.hostname] {
                    if !predefined && !endpoint.aliases.contains(alias) {
                        endpoint.aliases.push(alias.clone());
                    }
                }
                let mut seen = std::collections::HashSet::new();
                if let (Some(aliases), false) = (&mut endpoint.aliases.0, predefined) {
                    aliases.retain(|alias| seen.insert(alias.clone()));
                }
            }
        }
    }
    if !version.at_least(48) {
        container.image_manifest_descriptor = None;
    }
    let on_build = container.config.on_build.take();
    if version.at_least(52) {
        container.network_settings.default_network = None;
        container.config.mac_address.clear();
        container.config.on_build = on_build.filter(|list| !list.is_nil());
    } else {
        container.config.on_build = Some(on_build.unwrap_or_default());
        container.storage = None;
    }
    container
}

/// The versions since which containers in lists have had another member each.
const SUMMARY_GREW: [u16; Listed::SHAPES - 1] = [46, 48, 52];

/// Which of the shapes that a container in a list has had since is that of a version.
pub(crate) fn summary_shape(version: ApiVersion) -> usize {
    SUMMARY_GREW
        .iter()
        .filter(|minor| version.at_least(**minor))
        .count()
}

/// A container as lists show it in one of these shapes.
pub(crate) fn summary(container: &mut ContainerSummary, shape: usize) {
    if shape < 1 {
        container.host_config.annotations = Default::default();
    }
    if shape < 2 {
        container.image_manifest_descriptor = None;
    }
    if shape < 3 {
        container.health = None;
    }
}

pub(crate) fn images(list: &mut [ImageSummary], version: ApiVersion, manifests: bool) {
    for image in list {
        if !version.at_least(43) && image.repo_tags.is_empty() && image.repo_digests.is_empty() {
            image.repo_tags.push("<none>:<none>".into());
            image.repo_digests.push("<none>@<none>".into());
        }
        if !version.at_least(44) {
            image.virtual_size = image.size;
        }
        if !version.at_least(47) || !manifests {
            image.manifests = Default::default();
        }
        if !version.at_least(48) {
            image.descriptor = None;
        }
        if !version.at_least(51) {
            image.containers = -1;
        }
    }
}

pub(crate) fn image(mut image: ImageInspect, version: ApiVersion) -> Value {
    image.virtual_size = if version.at_least(44) { 0 } else { image.size };
    if !version.at_least(48) {
        image.descriptor = None;
        image.manifests = Default::default();
    }
    let built = Some(std::mem::take(&mut image.container_config));
    let mut value = to_value(&image);
    let Value::Object(members) = &mut value else {
        return value;
    };
    if !version.at_least(50) {
        let old = old_config(members.remove("Config"));
        members.insert("Config".into(), old);
    }
    if !version.at_least(45) {
        members.insert("ContainerConfig".into(), old_config(built));
        if !image.container.is_empty() {
            members.insert("Container".into(), image.container.into());
        }
    }
    if version.at_least(52) {
        for key in ["Parent", "DockerVersion", "Comment", "Author"] {
            if members.get(key).is_some_and(|text| text == "") {
                members.remove(key);
            }
        }
        if let Some(Value::Object(config)) = members.get_mut("Config") {
            config.retain(|_, member| !member.is_null() && *member != "");
        }
    }
    value
}

/// An image's configuration as it was shown while it was a container's.
fn old_config(config: Option<Value>) -> Value {
    let mut old = json!({
        "Hostname": "", "Domainname": "", "User": "", "AttachStdin": false, "AttachStdout": false, "AttachStderr": false,
        "Tty": false, "OpenStdin": false, "StdinOnce": false, "Env": null, "Cmd": null, "Image": "", "Volumes": null,
        "WorkingDir": "", "Entrypoint": null, "OnBuild": null, "Labels": null
    });
    if let (Value::Object(old), Some(Value::Object(config))) = (&mut old, config) {
        old.extend(config);
    }
    old
}

pub(crate) fn network(request: &mut NetworkCreateRequest, version: ApiVersion) {
    if !version.at_least(48) {
        request.enable_ipv4 = None;
    }
    // Names have been unique since 1.44; what a client says about it no longer counts.
    request.check_duplicate = Some(true);
}

pub(crate) fn info(mut info: Info, version: ApiVersion) -> Value {
    if !version.at_least(25) {
        // They print the bare names.
        for option in info.security_options.iter_mut() {
            if let Some(name) = option.strip_prefix("name=") {
                *option = name.split(',').next().unwrap_or_default().to_owned();
            }
        }
    }
    if version.at_least(42) {
        info.kernel_memory = false;
    }
    if version.at_least(52) {
        info.kernel_memory_tcp = false;
    }
    if !version.at_least(46) {
        info.containerd = None;
    }
    if !version.at_least(49) {
        info.runc_commit.expected.clone_from(&info.runc_commit.id);
        info.containerd_commit
            .expected
            .clone_from(&info.containerd_commit.id);
        info.init_commit.expected.clone_from(&info.init_commit.id);
    }
    if !version.at_least(49) {
        info.firewall_backend = None;
    }
    if !version.at_least(50) {
        info.discovered_devices = Default::default();
    }
    let mut value = to_value(&info);
    if let (Value::Object(members), false) = (&mut value, version.at_least(50)) {
        members.insert("BridgeNfIptables".into(), json!(false));
        members.insert("BridgeNfIp6tables".into(), json!(false));
    }
    if let (Some(Value::Object(registries)), false) = (value.get_mut("RegistryConfig"), version.at_least(48))
    {
        for key in [
            "AllowNondistributableArtifactsCIDRs",
            "AllowNondistributableArtifactsHostnames",
        ] {
            registries.entry(key).or_insert(Value::Null);
        }
    }
    value
}

pub(crate) fn event(event: &mut EventMessage, version: ApiVersion) {
    if !version.at_least(57) && event.action == "die" {
        event.actor.attributes.to_mut().remove("restarting");
    }
    // Copies of newer members, kept for clients that never learned those.
    if !version.at_least(52) && matches!(event.kind.as_str(), "container" | "image") {
        event.status.clone_from(&event.action);
        event.id.clone_from(&event.actor.id);
        if event.kind == "container" {
            event.from = event.actor.attributes.get("image").cloned().unwrap_or_default();
        }
    } else if version.at_least(52) {
        event.status.clear();
        event.id.clear();
        event.from.clear();
    }
}

/// Disk usage; since 1.52 one object per kind, beside the lists of before unless `verbose` asks for them inside: who takes the
/// newest version there is still looks for those.
pub(crate) fn usage(mut usage: DiskUsage, version: ApiVersion, verbose: bool) -> Value {
    // Here the number of containers was always told; lists of images learned it in 1.51.
    for image in usage.images.0.iter_mut().flatten() {
        let containers = image.containers;
        images(std::slice::from_mut(image), version, false);
        image.containers = containers;
    }
    for container in usage.containers.0.iter_mut().flatten() {
        summary(container, summary_shape(version));
    }
    if !version.at_least(52) {
        return to_value(&usage);
    }
    let mut members = match (verbose, to_value(&usage)) {
        (false, Value::Object(before)) => before,
        _ => Map::new(),
    };
    members.retain(|_, list| !list.is_null());
    let mut add = |name: &str, list: Option<Value>, active: usize, total: i64, reclaimable: i64| {
        let Some(Value::Array(items)) = list else { return };
        let mut one = json!({
            "ActiveCount": active, "TotalCount": items.len(), "Reclaimable": reclaimable, "TotalSize": total
        });
        if verbose && let Value::Object(one) = &mut one {
            one.insert("Items".into(), Value::Array(items));
        }
        members.insert(name.into(), one);
    };
    let used = usage.images.iter().filter(|image| image.containers > 0);
    let used_bytes: i64 = used
        .clone()
        .map(|image| image.size - image.shared_size.max(0))
        .sum();
    add(
        "ImageUsage",
        usage.images.0.as_ref().map(to_value),
        used.count(),
        usage.layers_size,
        (usage.layers_size - used_bytes).max(0),
    );
    let running = |state: &str| matches!(state, "running" | "paused" | "restarting");
    add(
        "ContainerUsage",
        usage.containers.0.as_ref().map(to_value),
        usage
            .containers
            .iter()
            .filter(|container| running(&container.state))
            .count(),
        usage.containers.iter().map(|container| container.size_rw).sum(),
        usage
            .containers
            .iter()
            .filter(|container| !running(&container.state))
            .map(|container| container.size_rw)
            .sum(),
    );
    let refs = |volume: &shoal_api_types::volume::Volume| {
        volume.usage_data.as_ref().map_or(0, |data| data.ref_count)
    };
    let size = |volume: &shoal_api_types::volume::Volume| {
        volume.usage_data.as_ref().map_or(0, |data| data.size.max(0))
    };
    add(
        "VolumeUsage",
        usage.volumes.0.as_ref().map(to_value),
        usage.volumes.iter().filter(|volume| refs(volume) > 0).count(),
        usage.volumes.iter().map(size).sum(),
        usage
            .volumes
            .iter()
            .filter(|volume| refs(volume) <= 0)
            .map(size)
            .sum(),
    );
    // What images have too is counted with them.
    let own = |one: &BuildCache| if one.shared { 0 } else { one.size };
    add(
        "BuildCacheUsage",
        usage.build_cache.0.as_ref().map(to_value),
        usage.build_cache.iter().filter(|one| one.in_use).count(),
        usage.build_cache.iter().map(own).sum(),
        usage.build_cache.iter().filter(|one| !one.in_use).map(own).sum(),
    );
    Value::Object(members)
}

pub(crate) fn swarm_init(request: &mut InitRequest, version: ApiVersion) {
    if !version.at_least(39) {
        request.default_addr_pool = Default::default();
        request.subnet_size = 0;
    }
    if !version.at_least(40) {
        request.data_path_port = 0;
    }
}

pub(crate) fn service(spec: &mut ServiceSpec, version: ApiVersion) {
    let task = &mut spec.task_template;
    if let Some(container) = &mut task.container_spec {
        if !version.at_least(40) {
            container.sysctls = Default::default();
        }
        if !version.at_least(41) {
            container.capability_add = Default::default();
            container.capability_drop = Default::default();
            container.ulimits = Default::default();
        }
        if !version.at_least(44) {
            if let Some(check) = &mut container.healthcheck {
                check.start_interval = 0;
            }
            if let Some(privileges) = &mut container.privileges {
                privileges.seccomp = None;
                privileges.app_armor = None;
                privileges.no_new_privileges = false;
            }
        }
        if !version.at_least(46) {
            container.oom_score_adj = 0;
            for mount in &mut container.mounts {
                if let Some(tmpfs) = &mut mount.tmpfs_options {
                    tmpfs.options = Default::default();
                }
            }
        }
    }
    if let Some(resources) = &mut task.resources {
        if let (Some(limits), false) = (&mut resources.limits, version.at_least(41)) {
            limits.pids = 0;
        }
        if !version.at_least(52) {
            resources.swap_bytes = None;
            resources.memory_swappiness = None;
        }
    }
    if let (Some(placement), false) = (&mut task.placement, version.at_least(40)) {
        placement.max_replicas = 0;
    }
    if !version.at_least(41) {
        spec.mode.replicated_job = None;
        spec.mode.global_job = None;
    }
}

fn to_value<T: serde::Serialize>(value: &T) -> Value {
    // Our own types: nothing in them can fail to encode.
    serde_json::to_value(value).unwrap_or_default()
}
