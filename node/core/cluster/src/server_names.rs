//! Decides which names a node may have in the certificate that it shows to users.
//!
//! Users trust that certificate for any name in it, so a worker must not get another node's. A worker describes itself, and
//! can therefore claim anything; only the source address of its session and the hosts that an admin gave are known facts.

use shoal_api_types::users::canonical_host;
use shoal_raft_objects::{Node, NodeState, Role};
use shoal_raft_store::State;
use std::net::{IpAddr, SocketAddr};

/// Covers one host for each user, and the node's own addresses.
const NAMES_MAX: usize = 512;
const LOOPBACK: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// The `requested` names that `node` may have, in canonical form.
pub fn allowed(state: &State, node: &Node, requested: &[String]) -> Vec<String> {
    let names = requested
        .iter()
        .take(NAMES_MAX)
        .filter_map(|name| canonical_host(name));
    // A manager holds the CA's key anyway.
    let may_have = |name: &String| node.role == Role::Manager || worker_may_have(state, node, name);
    names.filter(may_have).collect()
}

/// The one node that is known by `host`, which is in canonical form.
pub fn owner<'a>(state: &'a State, host: &str) -> Option<&'a Node> {
    let mut found =
        (state.nodes().iter()).filter(|node| node.status.state != NodeState::Down && claims(node, host));
    let first = found.next()?;
    found.next().is_none().then_some(first)
}

fn worker_may_have(state: &State, worker: &Node, name: &str) -> bool {
    if LOOPBACK.contains(&name) {
        return true;
    }
    // A host that has left and joined again leaves an entry behind.
    let is_same_host = |node: &Node| {
        node.id == worker.id
            || (node.status.state == NodeState::Down && node.status.addr == worker.status.addr)
    };
    if state
        .nodes()
        .iter()
        .any(|node| !is_same_host(node) && claims(node, name))
    {
        return false;
    }
    let users = state.cluster().map_or(&[][..], |cluster| &cluster.users.list);
    let mut users_of_name = users.iter().filter(|user| user.host == name);
    if users_of_name.clone().any(|user| user.node == worker.id) {
        return true;
    }
    match name.parse::<IpAddr>() {
        Ok(ip) => address(&worker.status.addr) == Some(ip),
        Err(_) => {
            let is_for_other_node =
                users_of_name.any(|user| state.node(&user.node).is_some_and(|n| !is_same_host(n)));
            !is_for_other_node && worker.description.hostname.eq_ignore_ascii_case(name)
        }
    }
}

/// Whether `name` is one of the node's addresses, or its host name with or without a domain.
fn claims(node: &Node, name: &str) -> bool {
    let description = &node.description;
    if let Ok(ip) = name.parse::<IpAddr>() {
        let own = [
            &node.status.addr,
            &description.data_path_addr,
            &description.images_addr,
        ];
        let mut known = own
            .into_iter()
            .chain(node.manager.as_ref().map(|manager| &manager.addr));
        return known.any(|text| address(text) == Some(ip));
    }
    let hostname = description.hostname.to_ascii_lowercase();
    let extends =
        |long: &str, short: &str| long.strip_prefix(short).is_some_and(|rest| rest.starts_with('.'));
    name == hostname || extends(name, &hostname) || extends(&hostname, name)
}

/// An IP address with or without a port.
fn address(text: &str) -> Option<IpAddr> {
    let with_port = text.parse::<SocketAddr>().map(|address| address.ip());
    with_port
        .or_else(|_| text.parse())
        .ok()
        .map(|ip| ip.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Cluster, Proposal, User, Write};

    fn node(id: &str, hostname: &str, addr: &str, state: NodeState) -> Node {
        let mut node = Node {
            id: id.into(),
            role: Role::Worker,
            ..Default::default()
        };
        node.description.hostname = hostname.into();
        node.status.addr = addr.into();
        node.status.state = state;
        node
    }

    /// The names that the first of `nodes` gets; `hosts` are those of users, with their nodes.
    fn granted(nodes: &[Node], hosts: &[(&str, &str)], requested: &str) -> String {
        let mut cluster = Cluster {
            id: "c".into(),
            ..Default::default()
        };
        cluster.users.list.extend(hosts.iter().map(|&(host, node)| User {
            host: host.into(),
            node: node.into(),
            ..Default::default()
        }));
        let mut proposal = Proposal::default();
        proposal.writes.push(Write::Create(cluster.into()));
        (proposal.writes).extend(nodes.iter().map(|node| Write::Create(node.clone().into())));
        let mut state = State::default();
        state.apply(1, &proposal);
        let requested: Vec<String> = requested.split(' ').map(str::to_owned).collect();
        allowed(&state, &nodes[0], &requested).join(" ")
    }

    #[test]
    fn a_worker_gets_only_its_own_names() {
        let mut nodes = [
            node("a", "One", "10.0.0.1", NodeState::Ready),
            node("b", "two", "10.0.0.2", NodeState::Down),
            node("former-a", "one", "10.0.0.1", NodeState::Down),
        ];
        let hosts = [("a.example", "a"), ("b.example", "b"), ("10.0.0.2", "a")];
        let all = "localhost one 10.0.0.1 a.example two 10.0.0.2 b.example 10.9.9.9";
        assert_eq!(granted(&nodes, &hosts, all), "localhost one 10.0.0.1 a.example");
        for claimed in ["two", "two.example", "b.example", "10.9.9.9", "*.example"] {
            nodes[0].description.hostname = claimed.into();
            assert_eq!(granted(&nodes, &hosts, claimed), "", "{claimed}");
        }
        nodes[0].role = Role::Manager;
        assert_eq!(granted(&nodes, &hosts, all), all);
    }
}
