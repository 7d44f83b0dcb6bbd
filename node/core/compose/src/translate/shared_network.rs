//! `network_mode: service:` and `container:`, which join the network namespace of another service of the file.

use super::{Project, short_name};
use crate::reader::Entry;
use shoal_api_types::labels::NETWORK_OF;
use shoal_api_types::swarm::ContainerSpec;

pub(super) fn is_shared(mode: &str) -> bool {
    mode.starts_with("service:") || mode.starts_with("container:")
}

/// The key of the service whose namespace `service` joins.
pub(super) fn owner<'a>(project: &Project<'a>, service: &Entry<'_>) -> Option<&'a str> {
    let (kind, name) = service.value["network_mode"].as_str()?.split_once(':')?;
    let compose_name = project.root.value["name"].as_str().unwrap_or(project.name);
    let mut services = project.root.value["services"].as_object()?.iter();
    let (key, _) = services.find(|(key, other)| match (kind, other["container_name"].as_str()) {
        ("service", _) => *key == name,
        ("container", Some(given)) => given == name,
        ("container", None) => [
            format!("{compose_name}-{key}-1"),
            format!("{compose_name}_{key}_1"),
        ]
        .contains(&name.into()),
        _ => false,
    })?;
    Some(key)
}

pub(super) fn translate(project: &Project<'_>, service: &Entry<'_>, container: &mut ContainerSpec) {
    let mode = service.get("network_mode");
    if !mode.text().is_some_and(is_shared) {
        return;
    }
    let Some(key) = owner(project, service) else {
        return mode.refuse("names no service of the file: add the service whose network this one uses, or enable its profile");
    };
    let is_global = |service: &Entry<'_>| {
        service
            .at("deploy.mode")
            .text()
            .is_some_and(|it| it.starts_with("global"))
    };
    if is_global(service) && !is_global(&project.service(key)) {
        mode.refuse(format!(
            "{key} does not run on every node, as this service does: give both the same deploy.mode"
        ));
    }
    let name = format!("{}_{}", project.name, short_name(project.name, key));
    container.labels.insert(NETWORK_OF.into(), name);
}
