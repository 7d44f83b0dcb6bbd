//! The named hosts, and the cluster that some of them are in.

use crate::facts::Facts;
use shoal_api_types::swarm::{ClusterInfo, Info, Node};
use std::net::{Ipv4Addr, SocketAddrV4};

pub const CONTROL_PORT: u16 = 2377;
const DATA_PATH_PORT: u16 = 4789;

#[derive(Debug, Clone, Default)]
pub struct Server {
    /// As the user wrote it.
    pub name: String,
    pub facts: Facts,
    /// A member that the user did not name. It sends probes and opens its ports, and keeps its role.
    pub is_implied: bool,
    /// Whether its release can encrypt a whole cluster.
    pub can_encrypt: bool,
}

#[derive(Debug, Clone, Default)]
pub struct Survey {
    pub servers: Vec<Server>,
    /// All nodes of the cluster, named or not; none if it does not exist yet.
    pub nodes: Vec<Node>,
}

impl Server {
    /// Its membership in any cluster.
    pub fn swarm(&self) -> Option<&Info> {
        Some(&self.facts.info.as_ref()?.swarm).filter(|swarm| swarm.local_node_state != "inactive")
    }

    pub fn is_new(&self) -> bool {
        self.swarm().is_none()
    }

    pub fn needs_package(&self) -> bool {
        self.is_new() && (self.facts.installed.is_none() || self.facts.is_half_installed)
    }

    pub(super) fn advertised(&self) -> Option<Ipv4Addr> {
        self.swarm()?.node_addr.parse().ok()
    }
}

/// The address that the node connects from, and the one that a manager advertises.
pub(super) fn addresses_of(node: &Node) -> impl Iterator<Item = Ipv4Addr> {
    let advertised = manager_address(node).map(|address| *address.ip());
    node.status.addr.parse().ok().into_iter().chain(advertised)
}

pub fn is_down(node: &Node) -> bool {
    node.status.state != "ready"
        || node
            .manager_status
            .as_ref()
            .is_some_and(|status| status.reachability == "unreachable")
}

fn manager_address(node: &Node) -> Option<SocketAddrV4> {
    node.manager_status.as_ref()?.addr.parse().ok()
}

/// The host through which to manage the cluster of the first member: one of its managers, or else that member.
pub fn control_host(servers: &[Server]) -> Option<usize> {
    let (first, swarm) = servers
        .iter()
        .enumerate()
        .find_map(|(index, server)| Some((index, server.swarm()?)))?;
    let is_manager = |other: &Info| {
        swarm
            .remote_managers
            .iter()
            .any(|manager| manager.node_id == other.node_id)
    };
    servers
        .iter()
        .position(|server| server.swarm().is_some_and(is_manager))
        .or(Some(first))
}

impl Survey {
    pub fn node(&self, server: &Server) -> Option<&Node> {
        let id = &server.swarm()?.node_id;
        self.nodes.iter().find(|node| node.id == *id)
    }

    /// The nodes that are none of the servers.
    pub fn unnamed(&self) -> impl Iterator<Item = &Node> {
        let is_named = |node: &Node| {
            self.servers
                .iter()
                .filter_map(Server::swarm)
                .any(|swarm| swarm.node_id == node.id)
        };
        self.nodes.iter().filter(move |node| !is_named(node))
    }

    pub(super) fn cluster(&self) -> Option<&ClusterInfo> {
        self.servers
            .iter()
            .find_map(|server| server.swarm()?.cluster.as_ref())
    }

    pub fn control_port(&self, server: &Server) -> u16 {
        // Without a leader there is no list of nodes.
        let remembered = || -> Option<SocketAddrV4> {
            let swarm = server.swarm()?;
            let own = swarm
                .remote_managers
                .iter()
                .find(|manager| manager.node_id == swarm.node_id)?;
            own.addr.parse().ok()
        };
        self.node(server)
            .map_or_else(remembered, manager_address)
            .map_or(CONTROL_PORT, |address| address.port())
    }

    /// The ports of plain and of encrypted overlay networks.
    pub fn udp_ports(&self) -> [u16; 2] {
        let configured = self
            .cluster()
            .and_then(|cluster| u16::try_from(cluster.data_path_port).ok());
        let port = configured.filter(|port| *port != 0).unwrap_or(DATA_PATH_PORT);
        [port, port.saturating_add(1)]
    }
}
