//! Probes that test whether packets of a network really get to another node and back.
//!
//! The other node's kernel answers, so its daemon may be of any version. On the ingress network the probe is addressed to this
//! node and sent to the other node's MAC address: that node routes it back, as it routes a request to a published port. On other
//! networks a node has no address, and the probe is a ping from a container here to a container there.

use super::known::Known;
use super::paths::Path;
use super::plan::{OverlayPlan, Segment};
use super::tunnel;
use shoal_raft_objects::NodeId;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// Containers pinged per node and network. One reply is enough: a container may ignore pings.
pub(super) const TARGETS_MAX: usize = 3;

/// One end of a probe: MAC address and IP address.
pub type Station = ([u8; 6], Ipv4Addr);

/// The test of one network between this node and another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The VXLAN interface to send on.
    pub link: String,
    pub mtu: u32,
    pub source: Station,
    pub targets: Vec<Station>,
    pub path: Path,
    /// The other node and the network, for the report.
    pub name: String,
    /// The UDP port that carries the network between nodes.
    pub port: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    NoReply,
    /// Small packets came back, packets of the network's MTU did not.
    SmallOnly,
    Reachable,
}

impl Probe {
    /// Describes a failed probe for the user. `path_works`: other packets pass on the same port, so no firewall blocks it.
    pub fn finding(&self, outcome: Outcome, path_works: bool) -> Option<String> {
        let Probe { name, port, mtu, .. } = self;
        let purpose = if self.path.encrypted {
            "for encrypted traffic"
        } else {
            "for overlay traffic"
        };
        match outcome {
            Outcome::Reachable => None,
            Outcome::NoReply if path_works => Some(format!(
                "no reply from {name}, although {port}/udp is open: that node does not forward the network's packets, or its containers ignore pings"
            )),
            Outcome::NoReply => Some(format!(
                "no reply from {name}: check that firewalls let {port}/udp pass in both directions {purpose}, and that no NAT between the nodes changes ports"
            )),
            Outcome::SmallOnly => Some(format!(
                "packets of {mtu} bytes get no reply from {name}, small ones do: if this lasts, upgrade all nodes, or lower the MTU of that node's interface"
            )),
        }
    }
}

pub(super) fn plan(me: &NodeId, plan: &OverlayPlan, known: Known<'_>) -> Vec<Probe> {
    let mut probes = Vec::new();
    for segment in plan.segments.values() {
        let mut stations = match plan
            .ingress
            .as_ref()
            .filter(|ingress| ingress.network == segment.id)
        {
            Some(ingress) => nodes(segment, ingress.address.addr(), known),
            None => containers(segment, known),
        };
        let Some(source) = stations.remove(me).and_then(|own| own.first().copied()) else {
            continue;
        };
        probes.extend(stations.into_iter().filter_map(|(node, targets)| {
            let peer = known.peer(node).filter(|peer| !peer.lost)?;
            Some(Probe {
                link: segment.vxlan.clone(),
                mtu: segment.mtu.ipv4,
                source,
                targets,
                path: Path {
                    node: node.clone(),
                    encrypted: segment.tunnel.is_some(),
                },
                name: format!(
                    "node {} ({node}) at {} on network {}",
                    peer.name, peer.addr, segment.name
                ),
                port: match segment.tunnel {
                    Some(_) => tunnel::port(segment.port),
                    None => segment.port,
                },
            })
        }));
    }
    probes
}

/// Pairs each node's MAC address on the ingress network with this node's own IP address.
fn nodes<'k>(segment: &Segment, own: Ipv4Addr, known: Known<'k>) -> BTreeMap<&'k NodeId, Vec<Station>> {
    let stations = known.peers().filter_map(|peer| {
        let attachment = peer
            .attachments
            .iter()
            .find(|a| a.network.as_str() == segment.id)?;
        Some((&peer.node, vec![(attachment.mac, own)]))
    });
    stations.collect()
}

/// Picks a few running containers of each node.
fn containers<'k>(segment: &Segment, known: Known<'k>) -> BTreeMap<&'k NodeId, Vec<Station>> {
    let mut stations: BTreeMap<&NodeId, Vec<Station>> = BTreeMap::new();
    for endpoint in known
        .endpoints()
        .filter(|endpoint| endpoint.live || endpoint.starting)
    {
        if let Some(attachment) = endpoint
            .attachments
            .iter()
            .find(|a| a.network.as_str() == segment.id)
        {
            let of_node = stations.entry(&endpoint.node).or_default();
            if of_node.len() < TARGETS_MAX {
                of_node.push((attachment.mac, attachment.address));
            }
        }
    }
    stations
}
