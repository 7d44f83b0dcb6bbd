//! What services and nodes hold: ports, virtual addresses, attachments on the ingress network.

use super::addresses::Pools;
use super::{ports, renumber};
use crate::draft::Draft;
use shoal_raft_objects::network::PREDEFINED;
use shoal_raft_objects::node::Membership;
use shoal_raft_objects::service::NetworkAttachmentConfig;
use shoal_raft_objects::{
    Attachment, Endpoint, Network, NetworkId, Node, NodeId, NodeNetwork, Service, ServiceId, ServiceSpec,
    VirtualIp,
};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The cluster networks that the service's tasks are on, each with the names that they have there besides their own.
/// The error names one that is not there.
pub(super) fn networks(state: &State, service: &Service) -> Result<Vec<(Arc<Network>, Vec<String>)>, String> {
    let mut found: Vec<(Arc<Network>, Vec<String>)> = Vec::new();
    for wanted in named(&service.spec) {
        let network = state
            .network(&NetworkId::from(wanted.target.as_str()))
            .ok_or_else(|| format!("network {} not found", wanted.target))?;
        if network.spec.is_overlay() && !found.iter().any(|(n, _)| n.id == network.id) {
            found.push((network.clone(), wanted.aliases.clone()));
        }
    }
    if joins_ingress(&service.spec) {
        let ingress = ingress(state).ok_or("the cluster has no ingress network to publish ports on")?;
        found.push((ingress.clone(), Vec::new()));
    }
    Ok(found)
}

/// The networks that each node makes for itself, as the service's tasks need to know them.
pub(crate) fn of_nodes(state: &State, service: &Service) -> Vec<NodeNetwork> {
    let found = named(&service.spec).filter_map(|wanted| {
        let network = state.network(&NetworkId::from(wanted.target.as_str()))?;
        let spec = &network.spec;
        (!spec.is_overlay()).then(|| NodeNetwork {
            name: spec.annotations.name.clone(),
            driver: spec.driver.clone(),
            config_from: spec.config_from.clone(),
            aliases: wanted.aliases.clone(),
            settings: spec.node_settings(),
        })
    });
    found.collect()
}

/// Networks of the cluster that the service names; those that each node has of its own are left out.
pub(super) fn named(spec: &ServiceSpec) -> impl Iterator<Item = &NetworkAttachmentConfig> {
    let networks = spec.task_template.networks.iter();
    networks.filter(|n| !PREDEFINED.contains(&n.target.as_str()))
}

pub(super) fn joins_ingress(spec: &ServiceSpec) -> bool {
    spec.endpoint_spec.as_ref().is_some_and(|e| e.has_ingress()) || crate::http::is_routed(spec)
}

pub(super) fn ingress(state: &State) -> Option<&Arc<Network>> {
    state.networks().iter().find(|n| n.spec.ingress)
}

/// Gives a service what its spec asks for. What is impossible was refused when it was asked for; if it got through in a
/// race, the service keeps what it had and says why. Returns whether it has everything.
pub(crate) fn allocate(draft: &mut Draft<'_>, pools: &mut Pools<'_>, id: &ServiceId) -> bool {
    let Some(service) = draft.state().service(id).cloned() else {
        return true;
    };
    let endpoint = endpoint(draft.state(), pools, &service);
    let complete = endpoint.err.is_empty();
    if endpoint != service.endpoint {
        let mut service = Service::clone(&service);
        service.endpoint = endpoint;
        draft.update_service(service);
    }
    complete
}

fn endpoint(state: &State, pools: &mut Pools<'_>, service: &Service) -> Endpoint {
    let wanted = service.spec.endpoint_spec.clone().unwrap_or_default();
    let mut endpoint = service.endpoint.clone();
    endpoint.err.clear();
    if endpoint.spec != wanted {
        match ports::endpoint(state, &service.id, Some(&wanted), &service.endpoint) {
            Ok(given) => endpoint = given,
            Err(error) => endpoint.err = error.to_string(),
        }
    }
    // The routing mesh still serves the old tasks.
    let kept = ingress(state).filter(|_| crate::target_ports::leaves_mesh(state, service));
    let is_kept = |vip: &VirtualIp| kept.is_some_and(|network| network.id == vip.network);
    if wanted.mode == "dnsrr" {
        endpoint.virtual_ips.retain(is_kept);
        return endpoint;
    }
    match networks(state, service) {
        Ok(mut networks) => {
            // The proxies connect to tasks, not to a virtual address.
            networks.retain(|(network, _)| !network.spec.ingress || wanted.has_ingress());
            let has = |vip: &VirtualIp| {
                networks
                    .iter()
                    .any(|(n, _)| n.id == vip.network && renumber::is_valid(n, vip.address))
            };
            endpoint.virtual_ips.retain(|vip| has(vip) || is_kept(vip));
            for (network, _) in &networks {
                if endpoint
                    .virtual_ips
                    .iter()
                    .any(|vip| vip.network == network.id && renumber::is_current(network, vip.address))
                {
                    continue;
                }
                match pools.take_virtual(network, service) {
                    Ok(attachment) => endpoint.virtual_ips.push(VirtualIp {
                        network: attachment.network,
                        address: attachment.address,
                        prefix_len: attachment.prefix_len,
                    }),
                    Err(error) => endpoint.err = error,
                }
            }
        }
        Err(error) => endpoint.err = error,
    }
    endpoint
}

/// Every node has an address on the ingress network, because published ports are answered on each. Looks at `waiting`, and
/// leaves those in it for which no address is free.
pub(crate) fn nodes(draft: &mut Draft<'_>, pools: &mut Pools<'_>, waiting: &mut BTreeSet<NodeId>) {
    if waiting.is_empty() {
        return;
    }
    let ingress = ingress(draft.state()).cloned();
    let fits = |node: &Node| match &ingress {
        Some(network) => {
            matches!(&node.attachments[..], [own] if own.network == network.id && renumber::is_current(network, own.address))
        }
        None => node.attachments.is_empty(),
    };
    let accepted = |node: &&Arc<Node>| node.membership == Membership::Accepted && !fits(node);
    let known = std::mem::take(waiting)
        .into_iter()
        .filter_map(|id| draft.state().node(&id));
    let due: Vec<Arc<Node>> = known.filter(accepted).cloned().collect();
    for node in due {
        let attachment: Option<Attachment> = ingress
            .as_ref()
            .and_then(|network| pools.take(network, node.id.as_str()).ok());
        if attachment.is_none() && ingress.is_some() {
            waiting.insert(node.id.clone());
        }
        if attachment.is_none() && node.attachments.is_empty() {
            continue;
        }
        let mut node = Node::clone(&node);
        node.attachments = attachment.into_iter().collect();
        draft.update_node(node);
    }
}
