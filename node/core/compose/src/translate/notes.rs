//! Differences from Compose that follow from no single key.

use super::Project;
use crate::Service;
use crate::names::listed;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::task::traefik;

pub(super) fn add(project: &Project<'_>, services: &[Service]) {
    restarts(project, services);
    if project.nodes.len() > 1 {
        services
            .iter()
            .for_each(|service| socket(project, service, services));
    }
}

/// Compose's default would leave a server down after its node's reboot, and `docker stack deploy` writes another spec.
fn restarts(project: &Project<'_>, services: &[Service]) {
    let lacks_policy = |service: &&Service| {
        let file = project.service(&service.key).value;
        !service.spec.mode.is_job() && file["restart"].is_null() && file["deploy"]["restart_policy"].is_null()
    };
    let keys = listed(
        services
            .iter()
            .filter(lacks_policy)
            .map(|service| service.key.as_str()),
    );
    if !keys.is_empty() {
        project.root.at("services.*.restart").note(format!(
            "without it a task starts again even after exit status 0, unlike under Compose ({keys}), unless it ends during its first deploy: set \"no\" to run it once"
        ));
    }
}

/// A proxy finds its backends by the containers' labels.
fn socket(project: &Project<'_>, service: &Service, all: &[Service]) {
    let mut mounts = service.spec.task_template.mounts();
    let is_socket = |path: &str| path.ends_with("/docker.sock") || path.ends_with("/shoal.sock");
    if service.spec.mode.global.is_some()
        || !mounts.any(|mount| mount.kind == MountType::Bind && is_socket(&mount.source))
    {
        return;
    }
    let has_labels =
        |other: &&Service| other.key != service.key && !project.service(&other.key).value["labels"].is_null();
    let is_beside = |other: &Service| pinned_node(other) == pinned_node(service);
    let shares_node = pinned_node(service).is_some() && all.iter().filter(has_labels).all(is_beside);
    if shares_node || uses_swarm_mode(service, all) {
        return;
    }
    let labelled = listed(all.iter().filter(has_labels).map(|other| other.key.as_str()));
    let missed = match labelled.is_empty() {
        true => String::new(),
        false => format!(", so it may miss the labels of {labelled}"),
    };
    project.service(&service.key).get("volumes").note(format!(
        "the Docker socket lists only the containers of its own node{missed}: use the \
         program's Swarm mode with deploy.labels, or constrain these services to one node"
    ));
}

/// The mode may be set in a file of the program. Then only the place of Traefik's labels shows it.
fn uses_swarm_mode(proxy: &Service, all: &[Service]) -> bool {
    let containers = proxy.spec.task_template.container_spec.iter();
    let mut words = containers.flat_map(|own| own.command.iter().chain(&own.args).chain(&own.env));
    words.any(|word| word.to_lowercase().contains("swarm"))
        || (proxy.image().contains("traefik")
            && all.iter().any(|other| traefik::has_route(&other.spec.labels)))
}

/// The constraint that names the service's only node.
fn pinned_node(service: &Service) -> Option<String> {
    let rules = service.spec.task_template.placement.iter();
    let mut rules = rules
        .flat_map(|placement| &placement.constraints)
        .map(|rule| rule.replace(' ', ""));
    rules.find(|rule| rule.starts_with("node.id==") || rule.starts_with("node.hostname=="))
}
