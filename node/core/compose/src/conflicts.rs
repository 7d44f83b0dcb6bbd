//! Conflicts with the cluster that would stop a plan halfway.

use crate::stack::dependencies;
use crate::{Action, Cluster, Finding, Network, Plan, STACK_LABEL, Stack, Step};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_cluster::validate;
use shoal_node_core_host::volume_options;
use shoal_node_core_network::ipam;
use shoal_raft_objects::network::{ENCRYPTED, ORIGINAL_SUBNET};
use std::collections::BTreeMap;

const SHARING_HINT: &str = "A deployer sees it only if its label shoal.shared-with names the stack";

pub(crate) fn find(stack: &Stack, plan: &Plan<'_>, cluster: &Cluster) -> Vec<Finding> {
    let mut refusals = port_conflicts(plan, cluster);
    refusals.extend(plan.steps.iter().filter_map(|step| proxy_conflict(step, cluster)));
    refusals.extend(plan.steps.iter().filter_map(service_conflict));
    refusals.extend(subnet_conflicts(stack, cluster));
    refusals.extend(
        stack
            .networks
            .iter()
            .filter_map(|network| Some(Finding::new(&network.path, network_conflict(network, cluster)?))),
    );
    for service in stack.selected() {
        let exists = |name: &String| {
            stack.services.iter().any(|other| other.spec.name == *name)
                || (cluster.service(name).is_some()
                    && !plan.pruned.iter().any(|pruned| pruned.spec.name == *name))
        };
        for name in dependencies(&service.spec).iter().filter(|name| !exists(name)) {
            refusals.push(Finding::new(
                format!("services.{}.deploy.labels", service.key),
                format!("shoal.depends-on waits for {name}, which the stack lacks"),
            ));
        }
    }
    for content in &stack.contents {
        let (kind, name) = (content.kind, content.name());
        let message = match cluster.content(kind, name) {
            None if content.external => {
                format!(
                    "the external {kind} does not exist: run `shoal {kind} create {name} FILE`. {SHARING_HINT}"
                )
            }
            Some(found)
                if !content.external
                    && found.spec.annotations.labels.get(STACK_LABEL) != Some(&stack.name) =>
            {
                format!("the {kind} {name} exists outside this stack: set external: true, or another name")
            }
            _ => continue,
        };
        refusals.push(Finding::new(&content.path, message));
    }
    refusals
}

fn service_conflict(step: &Step<'_>) -> Option<Finding> {
    let (deployed, name) = (step.deployed?, &step.spec.name);
    let old = &deployed.spec;
    let stored = shoal_raft_objects::Service {
        spec: old.clone(),
        ..Default::default()
    };
    let (key, message) = if old.labels.get(STACK_LABEL) != step.spec.labels.get(STACK_LABEL) {
        (
            "",
            format!("the service {name} exists outside this stack: remove it, or rename this one"),
        )
    } else if let Err(why) = validate::change(&stored, &step.spec) {
        (
            ".deploy.mode",
            format!(
                "{why} (a service that is scheduled or awaited to complete is a job): run `shoal service rm {name}` first"
            ),
        )
    } else {
        let goes_back = |mount| {
            deployed
                .previous_spec
                .as_ref()
                .is_some_and(|previous| volume_options::uses(&previous.task_template, mount))
        };
        let change = volume_options::changes(old, &step.spec)
            .find(|change| change.conflicts() && !goes_back(change.new))?;
        (
            ".volumes",
            format!("{change}, but a volume keeps its options: give it a new name"),
        )
    };
    Some(Finding::new(
        format!("services.{}{key}", step.service.key),
        message,
    ))
}

fn network_conflict(network: &Network, cluster: &Cluster) -> Option<String> {
    let (wanted, name) = (&network.request, &network.request.name);
    let Some(found) = cluster.network(name) else {
        return network.external.then(|| {
            format!("the external network does not exist: run `shoal network create -d overlay {name}`. {SHARING_HINT}")
        });
    };
    if found.scope != "swarm" {
        return Some(format!(
            "{name} exists as a network of this node alone: remove it (`docker compose down`), or use another name"
        ));
    }
    // Encryption that was turned on later is kept, whatever the file says.
    let [wants, has] = [&wanted.options, &found.options]
        .map(|options| options.get(ENCRYPTED).is_some_and(|value| value != "false"));
    if wants && !has && !network.external {
        return Some(format!(
            "the existing network {name} is not encrypted: run `shoal network update {name} --encrypt`"
        ));
    }
    let has_subnet = |subnet: &String| {
        found.options.get(ORIGINAL_SUBNET) == Some(subnet)
            || found.ipam.config.iter().any(|has| has.subnet == *subnet)
    };
    let mut pools = wanted.ipam.iter().flat_map(|ipam| ipam.config.iter());
    let differences = [
        ("driver", wanted.driver != found.driver),
        ("internal", wanted.internal != found.internal),
        ("attachable", wanted.attachable && !found.attachable),
        (
            "enable_ipv6",
            wanted.enable_ipv6.is_some_and(|on| on != found.enable_ipv6),
        ),
        (
            "driver_opts",
            wanted
                .options
                .iter()
                .any(|(key, value)| key != ENCRYPTED && found.options.get(key) != Some(value)),
        ),
        (
            "labels",
            wanted
                .labels
                .iter()
                .any(|(key, value)| key != STACK_LABEL && found.labels.get(key) != Some(value)),
        ),
        ("ipam", pools.any(|pool| !has_subnet(&pool.subnet))),
    ];
    let (key, _) = differences
        .into_iter()
        .find(|(_, differs)| *differs && !network.external)?;
    Some(format!(
        "{key} differs from the existing network {name}, which cannot change: give it a new name"
    ))
}

/// Compares the subnets of new networks with the cluster's and with each other.
fn subnet_conflicts(stack: &Stack, cluster: &Cluster) -> Vec<Finding> {
    let mut used = Vec::new();
    for network in cluster
        .networks
        .iter()
        .filter(|network| network.scope == "swarm" && network.driver == "overlay")
    {
        let pools = network.ipam.config.iter();
        used.extend(pools.filter_map(|pool| Some((pool.subnet.parse().ok()?, &network.name))));
    }
    let mut conflicts = Vec::new();
    for Network { request, path, .. } in &stack.networks {
        if request.driver != "overlay" || cluster.network(&request.name).is_some() {
            continue;
        }
        let pools = request.ipam.iter().flat_map(|ipam| ipam.config.iter());
        for text in pools.map(|pool| &pool.subnet).filter(|text| !text.is_empty()) {
            let mut refuse = |message| conflicts.push(Finding::new(format!("{path}.ipam"), message));
            let Ok(subnet) = text.parse() else {
                refuse(format!(
                    "{text} is not a subnet in CIDR notation, such as 10.5.0.0/24"
                ));
                continue;
            };
            if let Some((other, name)) = used.iter().find(|(other, _)| ipam::overlaps(*other, subnet)) {
                refuse(format!(
                    "{text} overlaps {other} of the network {name}: choose another subnet"
                ));
            }
            used.push((subnet, &request.name));
        }
    }
    conflicts
}

/// A port in host mode is left to the daemon, which knows whether the service can share a node with a proxy.
fn proxy_conflict(step: &Step<'_>, cluster: &Cluster) -> Option<Finding> {
    let taken = |spec: &ServiceSpec| {
        let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
        ports
            .filter(|port| matches!(port.protocol.as_str(), "" | "tcp") && port.publish_mode != "host")
            .map(|port| port.published_port)
            .find(|number| cluster.proxy_ports.contains(number))
    };
    let had = step.deployed.and_then(|old| taken(&old.spec));
    let number = taken(&step.spec).filter(|number| had != Some(*number))?;
    Some(Finding::new(
        format!("services.{}.ports", step.service.key),
        format!(
            "port {number} is already in use by the HTTPS ingress: give the service a route with x-shoal.http instead, \
             publish another port, or run `shoal ingress disable`"
        ),
    ))
}

/// Follows the order of the writes. Only ports in host mode can have several owners.
fn port_conflicts(plan: &Plan<'_>, cluster: &Cluster) -> Vec<Finding> {
    let mut owners: BTreeMap<(u16, &str), BTreeMap<&str, bool>> = BTreeMap::new();
    for service in cluster
        .services
        .iter()
        .filter(|service| !plan.pruned.iter().any(|pruned| pruned.id == service.id))
    {
        for port in &service.endpoint.ports {
            owners
                .entry((port.published_port, &port.protocol))
                .or_default()
                .insert(&service.spec.name, port.publish_mode == "host");
        }
    }
    let mut conflicts = Vec::new();
    for step in plan.steps.iter().filter(|step| step.action != Action::Keep) {
        for names in owners.values_mut() {
            names.remove(step.spec.name.as_str());
        }
        let ports = step
            .spec
            .endpoint_spec
            .iter()
            .flat_map(|endpoint| &endpoint.ports);
        for port in ports.filter(|port| port.published_port != 0) {
            let (number, on_host) = (port.published_port, port.publish_mode == "host");
            let names = owners.entry((number, &port.protocol)).or_default();
            if let Some((owner, _)) = names
                .iter()
                .find(|(_, also_on_host)| !(on_host && **also_on_host))
            {
                let message = format!(
                    "the service {owner} publishes {number}/{}: free the port first, or choose another",
                    port.protocol
                );
                conflicts.push(Finding::new(
                    format!("services.{}.ports", step.service.key),
                    message,
                ));
            }
            names.insert(&step.spec.name, on_host);
        }
    }
    conflicts
}
