//! The temporary service of `stack run`: a job with a deployed service's settings, which takes no part in serving.
//!
//! Its container stays idle, and the client runs the command in it as an exec. So the command has exact streams from its first
//! byte, and its output reaches no log. The leader removes the service when the client is gone.

use crate::names::{NAME_MAX, fitted};
use crate::placement::constraints_mut;
use crate::{Cluster, STACK_LABEL};
use shoal_api_types::container::HealthConfig;
use shoal_api_types::labels::{
    COMPOSE, GRANTED_FOLDERS, NETWORK_OF, SHARED_PATHS, ServiceOptions, Shared, VOLUME_AFFINITY,
    VOLUME_SHARED,
};
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::swarm::run_options::LABEL_PREFIX;
use shoal_api_types::swarm::{
    CopyState, ResolvedImage, RestartPolicy, Service, ServiceMode, ServiceSpec, Task, VolumeRecord,
};
use shoal_node_core_cluster::data::groups;
use shoal_node_core_cluster::one_off::LABEL;
use shoal_node_core_cluster::volumes::is_system_path;
use shoal_node_core_host::task::volume_name;

pub use shoal_node_core_cluster::one_off::{is_one_off, token};

/// While it is 1, the daemon's init starts no command.
pub const IDLE_VARIABLE: &str = "SHOAL_INIT_IDLE";

pub struct Request<'a> {
    pub service: &'a Service,
    /// The service's tasks, and the images that it runs.
    pub tasks: &'a [Task],
    pub images: &'a [ResolvedImage],
    pub records: &'a [VolumeRecord],
    /// Empty for the service's own.
    pub command: Vec<String>,
    pub entrypoint: Option<&'a str>,
    /// `--write-data`.
    pub writes_data: bool,
    pub random: u32,
}

pub struct Run {
    pub spec: ServiceSpec,
    /// The targets of the mounts that the service writes to, and the run does not.
    pub read_only: Vec<String>,
}

pub fn plan(request: Request<'_>, cluster: &Cluster) -> Result<Run, String> {
    let old = &request.service.spec;
    let stack = old.labels.get(STACK_LABEL).map_or("", String::as_str);
    let key = old.name.strip_prefix(&format!("{stack}_")).unwrap_or(&old.name);
    let mut spec = ServiceSpec {
        name: format!(
            "{stack}_{}",
            fitted(stack, &format!("{key}-run-{:08x}", request.random), NAME_MAX)
        ),
        labels: old.labels.clone(),
        task_template: old.task_template.clone(),
        mode: ServiceMode {
            replicated_job: Some(Default::default()),
            ..ServiceMode::default()
        },
        ..ServiceSpec::default()
    };
    spec.labels
        .retain(|key, _| [STACK_LABEL, COMPOSE, SHARED_PATHS].contains(&key.as_str()));
    spec.labels.insert(LABEL.into(), spec.name.clone());
    // It is no owner of the data: the records, groups and backups stay as they are.
    spec.labels.insert(VOLUME_AFFINITY.into(), "none".into());
    let task = &mut spec.task_template;
    task.restart_policy = Some(RestartPolicy {
        condition: "none".into(),
        ..RestartPolicy::default()
    });
    task.networks
        .iter_mut()
        .for_each(|network| network.aliases.clear());
    if let Some(reserved) = task.resources.as_mut().and_then(|all| all.reservations.as_mut()) {
        (reserved.nano_cpus, reserved.memory_bytes) = (0, 0);
    }
    let container = (task.container_spec.as_mut()).ok_or("it runs no container")?;
    container.labels.retain(|key, _| {
        let option = key.strip_prefix(LABEL_PREFIX);
        [STACK_LABEL, NETWORK_OF, GRANTED_FOLDERS].contains(&key.as_str())
            || option.is_some_and(|name| name != "publish-address")
    });
    container.hostname.clear();
    container.hooks = None;
    container.healthcheck = Some(HealthConfig {
        test: vec!["NONE".to_owned()].into(),
        ..HealthConfig::default()
    });
    (container.init, container.stop_signal) = (Some(true), "SIGTERM".into());
    container.env.push(format!("{IDLE_VARIABLE}=1"));
    if let Some(program) = request.entrypoint {
        (container.command, container.args) = (vec![program.into()], Vec::new());
    }
    if !request.command.is_empty() {
        container.args.clone_from(&request.command);
    }
    // Nothing tells a client from a second server, so only a declaration or the flag permits writes.
    let may_write =
        request.writes_data || old.mode.is_job() || ServiceOptions::of(&old.labels).shared != Shared::No;
    let mut read_only = Vec::new();
    for mount in &mut container.mounts {
        name_as_first_replica(mount, request.service)?;
        if !may_write && !mount.read_only && is_data(mount) {
            mount.read_only = true;
            read_only.push(mount.target.clone());
        }
    }
    if container
        .mounts
        .iter()
        .any(|mount| !mount.read_only && is_data(mount))
    {
        spec.labels.insert(VOLUME_SHARED.into(), "true".into());
    }
    let node = node(&request, &spec, cluster)?;
    let platform = cluster
        .nodes
        .iter()
        .find(|known| Some(&known.id) == node.as_ref());
    let architecture = platform.map_or("", |node| &node.description.platform.architecture);
    if let Some(container) = &mut spec.task_template.container_spec {
        pin(&mut container.image, request.images, architecture);
    }
    constraints_mut(&mut spec).extend(node.map(|id| format!("node.id=={id}")));
    Ok(Run { spec, read_only })
}

fn is_data(mount: &Mount) -> bool {
    match mount.kind {
        MountType::Tmpfs | MountType::Image => false,
        MountType::Bind => !is_system_path(&mount.source),
        _ => !mount.source.is_empty(),
    }
}

/// The run has another name and no slot, so a template would give it a new volume.
fn name_as_first_replica(mount: &mut Mount, service: &Service) -> Result<(), String> {
    let source = &mount.source;
    if !source.contains("{{") || !(source.contains(".Task.") || source.contains(".Service.")) {
        return Ok(());
    }
    let replica = shoal_raft_objects::Task {
        service_id: service.id.as_str().into(),
        service: shoal_raft_objects::Annotations {
            name: service.spec.name.clone(),
            labels: service.spec.labels.clone(),
        },
        slot: 1,
        ..Default::default()
    };
    let is_fixed = ![".Node.", ".Task.ID", ".Task.Name"]
        .iter()
        .any(|part| source.contains(part));
    let name = volume_name(&replica, "", source).filter(|_| is_fixed);
    mount.source =
        name.ok_or_else(|| format!("the name {source} differs for each task: use `shoal exec`"))?;
    Ok(())
}

/// The node of the data. Without data, one that runs the service, because that has its image.
fn node(request: &Request<'_>, run: &ServiceSpec, cluster: &Cluster) -> Result<Option<String>, String> {
    let find = |id: &str| cluster.nodes.iter().find(|node| node.id == id);
    let is_usable = |id: &str| {
        find(id).is_some_and(|node| node.status.state == "ready" && node.spec.availability == "active")
    };
    let mut tasks: Vec<&Task> = request
        .tasks
        .iter()
        .filter(|task| !task.node_id.is_empty())
        .collect();
    tasks.sort_by_key(|task| {
        (
            task.desired_state != "running",
            task.slot,
            std::cmp::Reverse(task.meta.created_at),
        )
    });
    let used: Vec<&str> = tasks.iter().map(|task| task.node_id.as_str()).collect();
    let data = groups::data(run);
    let follow = ServiceOptions::of(&request.service.spec.labels).follow;
    let names: Vec<&str> = data.iter().map(|data| data.name).chain(follow).collect();
    let is_live = |copy: &&VolumeRecord| {
        names.contains(&copy.name.as_str()) && matches!(copy.state, CopyState::Current | CopyState::Reserved)
    };
    let copies: Vec<&VolumeRecord> = request.records.iter().filter(is_live).collect();
    let rank = |copy: &&&VolumeRecord| {
        used.iter()
            .position(|id| *id == copy.node_id)
            .unwrap_or(usize::MAX)
    };
    let Some(copy) = copies.iter().min_by_key(rank) else {
        let usable = used.iter().find(|id| is_usable(id)).map(|id| (*id).to_owned());
        return match data.iter().find(|data| !data.is_path()) {
            Some(volume) if usable.is_none() => Err(format!(
                "no available node is known to have its volume {0}: see `shoal volume where {0}`",
                volume.name
            )),
            _ => Ok(usable),
        };
    };
    let (name, node) = (&copy.name, &copy.node);
    if !is_usable(&copy.node_id) {
        return Err(format!(
            "its data {name} is on {node}, which is down, paused or drained"
        ));
    }
    match copies
        .iter()
        .find(|other| other.node_id == copy.node_id && other.missing)
    {
        Some(lost) => Err(format!(
            "its data {} is missing on {node}: see `shoal status`",
            lost.name
        )),
        None => Ok(Some(copy.node_id.clone())),
    }
}

/// The tag may have moved since the deploy.
fn pin(image: &mut String, resolved: &[ResolvedImage], architecture: &str) {
    let architecture = match architecture {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    let known = || resolved.iter().filter(|one| !one.image.is_empty());
    let own = known().find(|one| !one.platform.is_empty() && one.platform.contains(architecture));
    match own.or_else(|| known().find(|one| one.platform.is_empty())) {
        _ if image.contains('@') || image.starts_with("sha256:") => {}
        Some(digest) if digest.platform.is_empty() => *image = format!("{image}@{}", digest.image),
        Some(id) => image.clone_from(&id.image),
        None => {}
    }
}
