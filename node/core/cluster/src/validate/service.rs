//! A service's spec, and what an update may change of it.

use super::{Invalid, container, invalid, service_name};
use crate::constraint;
use crate::orchestrator::update::progress_deadline;
use crate::port_options;
use shoal_node_core_host::task::{exposed_ports, shared_network};
use shoal_raft_objects::node::GenericResource;
use shoal_raft_objects::service::{ModeKind, PluginSpec, ResourceRequirements, run_options};
use shoal_raft_objects::{EndpointSpec, RestartPolicy, Service, ServiceSpec, TaskSpec, UpdateConfig};
use std::collections::BTreeSet;

const CPUS_MIN: i64 = 1_000_000;
const MEMORY_MIN: i64 = 4 << 20;

/// Everything but the task template, which [`task`] checks.
pub fn service(spec: &ServiceSpec) -> Result<(), Invalid> {
    service_name(&spec.name)?;
    port_options::check(&spec.labels)?;
    port_options::check_private(spec)?;
    if let Some(label) = spec
        .labels
        .keys()
        .find(|label| label.starts_with(run_options::LABEL_PREFIX))
    {
        return invalid(format!(
            "{label} is a container label: use --container-label, or `labels` outside of `deploy` in a stack file"
        ));
    }
    progress_deadline(spec)?;
    mode(spec)?;
    crate::allocator::fixed::check_spec(spec)?;
    exposed_ports(&spec.labels).map_err(Invalid)?;
    shared_network::check(spec).map_err(Invalid)?;
    for config in [&spec.update_config, &spec.rollback_config].into_iter().flatten() {
        update(config)?;
    }
    match &spec.endpoint_spec {
        Some(endpoint) => ports(endpoint),
        None => Ok(()),
    }
}

/// What an update may not change. The first two texts are Docker's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Fixed {
    #[error("renaming services is not supported")]
    Name,
    #[error("service mode change is not allowed")]
    Mode,
    #[error("service runtime change is not allowed")]
    Runtime,
}

pub fn change(old: &Service, new: &ServiceSpec) -> Result<(), Fixed> {
    let kind = |spec: &ServiceSpec| std::mem::discriminant(&spec.mode.kind());
    if !old.spec.name.eq_ignore_ascii_case(&new.name) {
        return Err(Fixed::Name);
    }
    if kind(&old.spec) != kind(new) {
        return Err(Fixed::Mode);
    }
    if old.spec.task_template.runtime_name() != new.task_template.runtime_name() {
        return Err(Fixed::Runtime);
    }
    Ok(())
}

pub fn task(spec: &TaskSpec) -> Result<(), Invalid> {
    if let Some(resources) = &spec.resources {
        quantities(resources)?;
        swap(resources)?;
    }
    if let Some(policy) = &spec.restart_policy {
        restart(policy)?;
    }
    if let Some(placement) = &spec.placement {
        constraint::parse_all(&placement.constraints).map_err(|error| Invalid(error.to_string()))?;
    }
    match (&spec.container_spec, &spec.plugin_spec) {
        (Some(container), _) => container::check(container),
        (None, Some(plugin)) => plugin_template(spec, plugin),
        (None, None) => invalid("ContainerSpec: missing in service spec"),
    }
}

fn plugin_template(spec: &TaskSpec, plugin: &PluginSpec) -> Result<(), Invalid> {
    if !container::is_reference(&plugin.remote) {
        return invalid(format!(
            "PluginSpec: remote {:?} is not a valid repository/tag",
            plugin.remote
        ));
    }
    if plugin.name.contains('@') || !container::is_reference(plugin.local_name()) {
        return invalid(format!(
            "PluginSpec: {:?} is not a valid plugin name",
            plugin.name
        ));
    }
    if let Some(variable) = plugin.env.iter().find(|variable| !variable.contains('=')) {
        return invalid(format!(
            "PluginSpec: invalid variable {variable:?}: expected KEY=value"
        ));
    }
    let has_limits = spec
        .resources
        .as_ref()
        .is_some_and(|resources| resources.limits.is_some());
    if has_limits || !spec.networks.is_empty() || spec.log_driver.is_some() {
        return invalid("PluginSpec: a plugin service cannot have networks, resource limits or a log driver");
    }
    Ok(())
}

fn quantities(resources: &ResourceRequirements) -> Result<(), Invalid> {
    let limits = resources.limits.as_ref().map(|l| (l.nano_cpus, l.memory_bytes));
    let reserved = resources
        .reservations
        .as_ref()
        .map(|r| (r.nano_cpus, r.memory_bytes));
    for (nano_cpus, memory_bytes) in [limits, reserved].into_iter().flatten() {
        if nano_cpus != 0 && nano_cpus < CPUS_MIN {
            return invalid(format!(
                "invalid cpu value {}: Must be at least {}",
                nano_cpus as f64 / 1e9,
                CPUS_MIN as f64 / 1e9
            ));
        }
        if memory_bytes != 0 && memory_bytes < MEMORY_MIN {
            return invalid(format!(
                "invalid memory value {memory_bytes}: Must be at least 4MiB"
            ));
        }
    }
    let mut generic = resources.reservations.iter().flat_map(|r| &r.generic_resources);
    if generic.any(|given| GenericResource::reserved(given).is_none()) {
        return invalid("invalid generic resource: it needs a kind, and a name or a count above 0");
    }
    Ok(())
}

fn swap(resources: &ResourceRequirements) -> Result<(), Invalid> {
    let limited = resources
        .limits
        .as_ref()
        .is_some_and(|limits| limits.memory_bytes > 0);
    match (resources.swap_bytes, resources.memory_swappiness) {
        (Some(..-1), _) => invalid("invalid memory swap: it should be a number of bytes, or -1 for no limit"),
        (Some(_), _) if !limited => invalid("memory swap provided, but no memory limit was set"),
        (_, Some(..-1 | 101..)) => invalid("invalid memory swappiness: it should be from 0 to 100"),
        _ => Ok(()),
    }
}

fn restart(policy: &RestartPolicy) -> Result<(), Invalid> {
    if policy.delay.is_some_and(|n| n < 0) {
        return invalid("TaskSpec: restart-delay cannot be negative");
    }
    if policy.window.is_some_and(|n| n < 0) {
        return invalid("TaskSpec: restart-window cannot be negative");
    }
    Ok(())
}

fn mode(spec: &ServiceSpec) -> Result<(), Invalid> {
    let has_ports = spec
        .endpoint_spec
        .as_ref()
        .is_some_and(|endpoint| !endpoint.ports.is_empty());
    if spec.task_template.plugin_spec.is_some() && has_ports {
        return invalid("PluginSpec: a plugin service cannot publish ports");
    }
    let job = matches!(
        spec.mode.kind(),
        ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob
    );
    if job && (spec.update_config.is_some() || spec.rollback_config.is_some()) {
        return invalid("Jobs may not have an update config");
    }
    if let ModeKind::ReplicatedJob {
        max_concurrent: 0, ..
    } = spec.mode.kind()
    {
        return invalid("Maximum concurrent jobs must not be 0");
    }
    Ok(())
}

fn update(config: &UpdateConfig) -> Result<(), Invalid> {
    if config.delay < 0 {
        return invalid("TaskSpec: update-delay cannot be negative");
    }
    if config.monitor < 0 {
        return invalid("TaskSpec: update-monitor cannot be negative");
    }
    if !(0.0..=1.0).contains(&config.max_failure_ratio) {
        return invalid("TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1");
    }
    Ok(())
}

fn ports(endpoint: &EndpointSpec) -> Result<(), Invalid> {
    let mut seen = BTreeSet::new();
    for port in &endpoint.ports {
        if !matches!(port.protocol.as_str(), "" | "tcp" | "udp" | "sctp") {
            return invalid(format!("invalid protocol value {:?}", port.protocol));
        }
        let ingress = match port.publish_mode.as_str() {
            "" | "ingress" => true,
            "host" => false,
            other => return invalid(format!("invalid publish mode value {other:?}")),
        };
        if ingress && endpoint.mode == "dnsrr" {
            return invalid("EndpointSpec: port published with ingress mode can't be used with dnsrr mode");
        }
        if port.target_port == 0 {
            return invalid("EndpointSpec: target port must be between 1 and 65535");
        }
        let protocol = if port.protocol.is_empty() {
            "tcp"
        } else {
            &port.protocol
        };
        if port.published_port != 0 && !seen.insert((protocol, port.published_port)) {
            return invalid("EndpointSpec: duplicate published ports provided");
        }
    }
    Ok(())
}
