//! The order of an update where the file sets none: a service that takes requests starts its successor first.
//! A file does not tell a backend from a scheduler or a cache, so the leader judges those by the ports of the old task.
//! A rollback follows the order of the update.

use crate::stack::dependencies;
use crate::{Finding, Service, Stack};
use shoal_api_types::labels::{EXPOSE, has_http_routes};
use shoal_api_types::swarm::{ServiceSpec, UpdateConfig};
use shoal_node_core_cluster::data::groups::network_owner;
use shoal_node_core_cluster::{defaults, may_overlap};
use shoal_node_core_host::task::traefik;
use shoal_node_core_host::task::unpublished_ports::IF_SERVER;

const START_FIRST: &str = "start-first";

pub(crate) fn starts_first(config: &Option<UpdateConfig>) -> bool {
    config.as_ref().is_some_and(|it| it.order == START_FIRST)
}

/// A deployed service keeps its order, unless two of its tasks could now disturb each other, or it is behind Traefik, where a
/// stop costs a whole polling period.
pub(crate) fn apply(stack: &Stack, service: &Service, old: Option<&ServiceSpec>, spec: &mut ServiceSpec) {
    if stack.target.lacks_records {
        return;
    }
    let set = |config: &mut Option<UpdateConfig>| {
        let one_at_a_time = UpdateConfig {
            parallelism: 1,
            ..UpdateConfig::default()
        };
        config.get_or_insert(one_at_a_time).order = START_FIRST.into();
    };
    let gains = match old {
        Some(old) => starts_first(&old.update_config) || is_behind_traefik(spec),
        None => is_public(spec) || may_be_backend(stack, spec),
    };
    if !service.has_update_order && gains && can_overlap(stack, spec) {
        // A file that lets rollbacks start first allows two tasks.
        if !is_public(spec) && !starts_first(&spec.rollback_config) {
            spec.labels.insert(IF_SERVER.into(), "true".into());
        }
        set(&mut spec.update_config);
    }
    // An unchanged file must not change the service, which would lose its previous spec.
    let keeps_own =
        |old: &ServiceSpec| starts_first(&old.update_config) && !starts_first(&old.rollback_config);
    if !service.has_rollback_order && starts_first(&spec.update_config) && !old.is_some_and(keeps_own) {
        set(&mut spec.rollback_config);
    }
    defaults::complete(spec);
}

/// For a deployed service that stops first, although a new one would not.
pub(crate) fn note(stack: &Stack, service: &Service, spec: &ServiceSpec) -> Option<Finding> {
    let starts_first = starts_first(&spec.update_config);
    let message = "is down during its updates: set deploy.update_config.order to start-first, or to stop-first if it must not run twice";
    // An explicit order would hold for a cache too, which depends on nothing.
    let is_server = is_public(spec) || (may_be_backend(stack, spec) && !dependencies(spec).is_empty());
    let gains = is_server && can_overlap(stack, spec);
    (!stack.target.lacks_records && !service.has_update_order && !starts_first && gains)
        .then(|| Finding::new(&spec.name, message))
}

fn is_public(spec: &ServiceSpec) -> bool {
    has_http_routes(&spec.labels)
        || spec.endpoint_spec.iter().any(|it| !it.ports.is_empty())
        || is_behind_traefik(spec)
}

/// Its Swarm provider reads the service's labels, and its Docker provider the container's.
fn is_behind_traefik(spec: &ServiceSpec) -> bool {
    let mut containers = spec.task_template.container_spec.iter();
    traefik::has_route(&spec.labels) || containers.any(|container| traefik::has_route(&container.labels))
}

fn may_be_backend(stack: &Stack, spec: &ServiceSpec) -> bool {
    let is_front = |other: &Service| is_public(&other.spec) && dependencies(&other.spec).contains(&spec.name);
    spec.labels.contains_key(EXPOSE) || stack.services.iter().any(is_front)
}

fn can_overlap(stack: &Stack, spec: &ServiceSpec) -> bool {
    let task = &spec.task_template;
    let ports = || spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    let mut options = task
        .container_spec
        .iter()
        .flat_map(|container| container.labels.keys());
    // A successor would fail beside its predecessor, or avoid it by leaving the node that its clients know.
    let holds_node = ports().any(|port| port.publish_mode == "host")
        || options.any(|key| key == "shoal.run.device" || key == "shoal.run.privileged");
    let is_joined = |other: &Service| network_owner(&other.spec) == Some(spec.name.as_str());
    !holds_node && may_overlap(spec) && !stack.services.iter().any(is_joined)
}
