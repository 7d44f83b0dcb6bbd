//! The hosts' own networks, from the nodes' reports, and the overlay networks that hide parts of them.

use super::{renumber, subnets};
use ipnet::Ipv4Net;
use shoal_raft_objects::{Network, Node, NodeId};
use shoal_raft_store::State;
use std::net::Ipv4Addr;

/// Hosts with a /32 address do not know their subnet. It is assumed to be at least this large.
const SUBNET_LEN: u8 = 24;
/// The usual size of a provider's private network. A wider route summarizes ranges that are mostly unused.
const PRIVATE_NETWORK_LEN: u8 = 16;
/// Google's default network has a subnet for each region in this range, and its hosts have only a default route.
const GOOGLE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(10, 128, 0, 0), 9);

pub(super) struct Surroundings {
    /// The node and its name servers.
    pub hosts: Vec<Ipv4Addr>,
    /// Its subnets and routes.
    pub networks: Vec<Ipv4Net>,
    pub bridges: Vec<Ipv4Net>,
}

impl Surroundings {
    /// Of a node without a report, only the addresses that the cluster uses are known.
    pub fn of(node: &Node) -> Self {
        let report = node.description.underlay.clone().unwrap_or_default();
        let parse =
            |list: &[String]| -> Vec<Ipv4Net> { list.iter().filter_map(|net| net.parse().ok()).collect() };
        let mut own = parse(&report.addresses);
        for address in [node.data_path(), &node.status.addr]
            .map(str::parse::<Ipv4Addr>)
            .into_iter()
            .flatten()
        {
            if own.iter().all(|known| known.addr() != address) {
                own.push(address.into());
            }
        }
        let subnets = own.iter().map(|net| match net.prefix_len() {
            32 => around(net.addr(), SUBNET_LEN),
            _ => net.trunc(),
        });
        Self {
            networks: subnets.chain(parse(&report.routes)).collect(),
            hosts: own
                .iter()
                .chain(&parse(&report.name_servers))
                .map(Ipv4Net::addr)
                .collect(),
            bridges: parse(&report.bridges),
        }
    }

    /// The ranges in which further machines are likely, although no route names them.
    pub fn neighbourhoods(&self) -> impl Iterator<Item = Ipv4Net> {
        self.hosts.iter().map(|host| match GOOGLE.contains(host) {
            true => GOOGLE,
            false => around(*host, PRIVATE_NETWORK_LEN),
        })
    }
}

fn around(address: Ipv4Addr, prefix_len: u8) -> Ipv4Net {
    Ipv4Net::new_assert(address, prefix_len).trunc()
}

/// A network whose containers cannot reach a part of a host's network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    pub node: NodeId,
    /// The subnet contains a node or a name server, and not only addresses that may be unused.
    pub hides_host: bool,
    pub reason: String,
    pub remedy: String,
}

/// The surroundings of all nodes.
pub struct HostNetworks<'a> {
    state: &'a State,
    nodes: Vec<(&'a Node, Surroundings)>,
}

impl<'a> HostNetworks<'a> {
    pub fn of(state: &'a State) -> Self {
        let nodes = state
            .nodes()
            .iter()
            .map(|node| (&**node, Surroundings::of(node)))
            .collect();
        Self { state, nodes }
    }

    pub fn overlap(&self, network: &Network) -> Option<Overlap> {
        let subnet = renumber::current(network).filter(|_| !network.is_deleted())?;
        // A user who chose a part of a larger network knows that it is free.
        let is_chosen = !subnets::has_default_pool(self.state) || is_requested(network, subnet);
        let is_hidden = |net: &&Ipv4Net| {
            subnet.contains(*net)
                || (!is_chosen && net.prefix_len() >= PRIVATE_NETWORK_LEN && net.contains(&subnet))
        };
        let host = self.nodes.iter().find_map(|(node, around)| {
            let host = around.hosts.iter().find(|host| subnet.contains(*host))?;
            Some((node, format!("contains {host}, an address or name server")))
        });
        let hides_host = host.is_some();
        let (node, how) = host.or_else(|| {
            self.nodes.iter().find_map(|(node, around)| {
                Some((
                    node,
                    format!("overlaps {}, a network", around.networks.iter().find(is_hidden)?),
                ))
            })
        })?;
        let name = &network.spec.annotations.name;
        Some(Overlap {
            node: node.id.clone(),
            hides_host,
            reason: format!(
                "subnet {subnet} of network {name} {how} of node {}: its containers cannot reach machines in {subnet}",
                node.display_name()
            ),
            remedy: renumber::obstacle(self.state, network).unwrap_or_else(|| renumber::command(network)),
        })
    }
}

fn is_requested(network: &Network, subnet: Ipv4Net) -> bool {
    let configs = network
        .spec
        .ipam
        .as_ref()
        .and_then(|ipam| ipam["Config"].as_array());
    configs
        .into_iter()
        .flatten()
        .any(|config| config["Subnet"].as_str() == Some(&subnet.to_string()))
}
