//! The nodes that run a proxy.

use crate::constraint;
use shoal_api_types::ingress::IngressSettings;
use shoal_raft_objects::{Ingress, Membership, Node};
use shoal_raft_store::State;
use std::sync::Arc;

pub fn enabled(state: &State) -> Option<&Arc<Ingress>> {
    state.ingress().filter(|ingress| ingress.enabled)
}

/// A drained node keeps its proxy, as it keeps published ports: DNS still points to it.
pub fn runs_proxy(settings: &IngressSettings, node: &Node) -> bool {
    node.membership == Membership::Accepted
        && (settings.nodes.is_empty() || settings.nodes.iter().any(|name| is_named(node, name)))
        && constraint::parse_all(&settings.constraints).is_ok_and(|all| all.iter().all(|c| c.matches(node)))
}

/// Includes nodes that are down.
pub fn proxy_nodes(state: &State) -> impl Iterator<Item = &Arc<Node>> {
    enabled(state).into_iter().flat_map(|ingress| {
        state
            .nodes()
            .iter()
            .filter(|node| runs_proxy(&ingress.settings, node))
    })
}

pub fn is_named(node: &Node, name: &str) -> bool {
    name == node.id.as_str() || name.eq_ignore_ascii_case(&node.description.hostname)
}

/// The id by which proxies know the certificate in a secret.
pub fn secret_certificate_id(secret: &str) -> String {
    format!("secret:{}", secret.to_ascii_lowercase())
}
