//! A deploy pins a service to a node's id for a folder that it uses in place, or for a loopback port. No other host ever has that
//! id, so the pin follows the data when a restore replaces the node, and a port's pin ends when the node is evacuated or removed.

use crate::task::is_lost;
use shoal_api_types::labels::ServiceOptions;
use shoal_api_types::swarm::run_options;
use shoal_node_core_host::data::{host_path, is_system_path};
use shoal_raft_objects::{Availability, NodeId, Service, ServiceSpec, TaskSpec, Write};
use shoal_raft_store::State;

const PIN: &str = "node.id==";

pub fn has_loopback_port(spec: &ServiceSpec) -> bool {
    let settings = run_options::settings(&spec.task_template).unwrap_or_default();
    let bound = settings
        .iter()
        .filter(|setting| setting.option.kind == run_options::Kind::PublishAddress);
    let mut addresses = bound.filter_map(|setting| run_options::publish_address(setting.value));
    addresses.any(|(address, _)| address.is_loopback())
}

/// The id of the node to which a deploy has pinned a service only for its loopback port.
pub fn port_pin(spec: &ServiceSpec) -> Option<&str> {
    let rules = &spec.task_template.placement.as_ref()?.constraints;
    let id = rules.last()?.strip_prefix(PIN)?;
    let mut paths = spec.task_template.mounts().filter_map(host_path);
    (ServiceOptions::of(&spec.labels).compose && has_loopback_port(spec) && paths.all(is_system_path))
        .then_some(id)
}

/// Lets such services leave `node`, like those whose data holds them. The next deploy pins them where they then run.
pub fn release_port_pins(state: &State, node: &NodeId) -> Vec<Write> {
    let pinned = pinned_by_port(state, node);
    pinned.map(|service| release(service, node)).collect()
}

pub(super) fn pinned_by_port<'a>(state: &'a State, node: &'a NodeId) -> impl Iterator<Item = &'a Service> {
    let services = state.services().iter().map(|service| &**service);
    services.filter(move |service| port_pin(&service.spec) == Some(node.as_str()))
}

pub(super) fn release(service: &Service, node: &NodeId) -> Write {
    rewrite(service, node, None)
}

/// For a service that waits for a drained node because of its port: how it leaves, if that node will not return.
pub(crate) fn advice(state: &State, service: &Service) -> Option<String> {
    let node = state.node(&NodeId::from(port_pin(&service.spec)?))?;
    let name = node.display_name();
    (node.spec.availability == Availability::Drain).then(|| {
        format!(
            "its loopback port holds it on {name}, until `shoal node drain --move-volumes {name}` releases it"
        )
    })
}

/// The node to which a deployed service is pinned, if that is down or removed.
pub(super) fn lost_node(state: &State, service: &Service) -> Option<NodeId> {
    let rules = &service.spec.task_template.placement.as_ref()?.constraints;
    let id = NodeId::from(rules.iter().find_map(|rule| rule.strip_prefix(PIN))?);
    (ServiceOptions::of(&service.spec.labels).compose && is_lost(state.node(&id).map(|node| &**node)))
        .then_some(id)
}

/// The command that lets a deployed service with host paths leave the node to which it is pinned.
pub(crate) fn release_command(service: &Service, node: &NodeId) -> Option<String> {
    let (spec, pin) = (&service.spec, format!("{PIN}{node}"));
    let mut paths = spec.task_template.mounts().filter_map(host_path);
    (spec.task_template.placement.as_ref()?.constraints.contains(&pin)
        && ServiceOptions::of(&spec.labels).compose
        && paths.any(|path| !is_system_path(path)))
    .then(|| format!("`shoal service update --constraint-rm {pin} {}`", spec.name))
}

/// Without `to`, removes the pin.
pub(crate) fn replace(spec: &mut TaskSpec, from: &NodeId, to: Option<&NodeId>) {
    if let Some(placement) = &mut spec.placement
        && let Some(index) = placement
            .constraints
            .iter()
            .position(|rule| *rule == format!("{PIN}{from}"))
    {
        placement
            .constraints
            .splice(index..=index, to.map(|to| format!("{PIN}{to}")));
    }
}

pub(super) fn transfer(service: &Service, from: &NodeId, to: &NodeId) -> Write {
    rewrite(service, from, Some(to))
}

/// A rollback must not bring the old pin back.
fn rewrite(service: &Service, from: &NodeId, to: Option<&NodeId>) -> Write {
    let mut service = service.clone();
    for spec in service.previous_spec.iter_mut().chain([&mut service.spec]) {
        replace(&mut spec.task_template, from, to);
    }
    Write::Update {
        touched: service.meta.touched,
        object: service.into(),
    }
}
