//! Tasks that use the network namespace of another service's task, its owner.

use shoal_api_types::labels::{ADDRESSES, EXPOSE, NETWORK_OF};
use shoal_raft_objects::{ServiceSpec, Task, TaskSpec};
use std::collections::BTreeMap;

pub const SERVICE_NAME: &str = "com.docker.swarm.service.name";
const STACK: &str = "com.docker.stack.namespace";
/// Begins the error of a task that ended, or did not start, for lack of its owner's container.
pub const OWNER_LOST: &str = "the container whose network it uses is not running";

/// The name of the owner's service.
pub fn owner(spec: &TaskSpec) -> Option<&str> {
    let labels = &spec.container_spec.as_ref()?.labels;
    labels.get(NETWORK_OF).map(String::as_str)
}

/// Whether `task` may join the container with these labels. A namespace is never shared between stacks.
pub fn may_join(task: &Task, container: &BTreeMap<String, String>) -> bool {
    let name = container.get(SERVICE_NAME).map(String::as_str);
    name.is_some() && name == owner(&task.spec) && container.get(STACK) == task.service.labels.get(STACK)
}

pub fn lost(task: &Task) -> String {
    format!(
        "{OWNER_LOST}: see the service {}",
        owner(&task.spec).unwrap_or_default()
    )
}

/// Refuses the settings that belong to the namespace's owner.
pub fn check(service: &ServiceSpec) -> Result<(), String> {
    let template = &service.task_template;
    let (Some(owner), Some(container)) = (owner(template), &template.container_spec) else {
        return Ok(());
    };
    if owner.eq_ignore_ascii_case(&service.name) {
        return Err(format!(
            "invalid label {NETWORK_OF}: {owner} is this service itself"
        ));
    }
    let (endpoint, dns) = (service.endpoint_spec.as_ref(), container.dns_config.as_ref());
    let settings = [
        ("networks", !template.networks.is_empty()),
        ("addresses", container.labels.contains_key(ADDRESSES)),
        ("published ports", endpoint.is_some_and(|it| !it.ports.is_empty())),
        ("exposed ports", service.labels.contains_key(EXPOSE)),
        ("a host name", !container.hostname.is_empty()),
        ("extra hosts", !container.hosts.is_empty()),
        ("DNS servers", dns.is_some_and(|it| !it.nameservers.is_empty())),
    ];
    match settings.into_iter().find(|(_, is_set)| *is_set) {
        Some((what, _)) => Err(format!(
            "a service that uses the network of {owner} cannot have {what} of its own: set that on {owner}"
        )),
        None => Ok(()),
    }
}
