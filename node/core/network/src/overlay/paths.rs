//! The paths to other nodes, and the packets that test a path or show that a node's tasks are alive.
//!
//! A host's kernel may answer although its containers are gone. Two things do not outlive them: their own addresses, and the
//! node's beacon, an interface that exists only while the daemon or a task's shim does (`drivers/network::overlay::Beacon`).

use super::known::Known;
use super::plan::{OverlayPlan, Segment};
use super::preference::is_running;
use super::probes::{Station, TARGETS_MAX};
use super::tunnel;
use shoal_raft_objects::NodeId;
use shoal_raft_objects::network::mac_of;
use shoal_raft_objects::network_entry::PeerEntry;
use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

pub use shoal_raft_objects::node::DataPath as Path;

/// This node's beacon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BeaconPlan {
    pub mac: [u8; 6],
    pub local: Ipv4Addr,
    pub port: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ping {
    /// The VXLAN interface to send on.
    pub link: String,
    pub source: Station,
    pub target: Station,
}

/// Packets for one node. A reply to any of them is a success.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostProbe {
    /// The beacon's MAC address, and the node's data path address.
    pub beacon: Option<Station>,
    pub pings: Vec<Ping>,
}

/// The replies that a manager accepts as proof that a node's tasks are alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// From the beacon at this address, or from a task: shims of earlier builds hold no beacon.
    Beacon(Ipv4Addr),
    Tasks,
    /// From a process. A witness sends no probe for it, and names only the hosts that its own rounds have found stalled.
    Processes,
}

impl Evidence {
    /// The inverse of `to_string`.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "tasks" => Some(Self::Tasks),
            "processes" => Some(Self::Processes),
            address => address.parse().ok().map(Self::Beacon),
        }
    }
}

impl fmt::Display for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Beacon(address) => write!(f, "{address}"),
            Self::Tasks => f.write_str("tasks"),
            Self::Processes => f.write_str("processes"),
        }
    }
}

/// The far end of a path.
#[derive(Clone, Debug, Default)]
pub(super) struct Remote {
    pub name: String,
    pub addr: String,
    pub port: u16,
    pub lost: bool,
    pub echoes: bool,
    pub silent: bool,
    pub tasks: Vec<Ping>,
    /// Addressed to this node, so that the other node's kernel routes it back over the ingress network.
    pub echo: Option<Ping>,
}

impl Remote {
    pub fn beacon(&self, node: &NodeId) -> Option<Station> {
        Some((beacon_mac(node), self.addr.parse().ok()?))
    }
}

/// The paths that this node can test, whatever the other node's build.
#[derive(Clone, Debug, Default)]
pub struct Paths {
    /// `None` on a node without cluster networks, which does not listen on the data path.
    pub beacon: Option<BeaconPlan>,
    pub(super) remotes: BTreeMap<Path, Remote>,
}

impl Paths {
    pub(super) fn of(me: &NodeId, plan: &OverlayPlan, known: Known<'_>) -> Self {
        let beacon = plan.segments.values().next().map(|segment| BeaconPlan {
            mac: beacon_mac(me),
            local: segment.local,
            port: segment.port,
        });
        let mut paths = Paths {
            beacon,
            remotes: BTreeMap::new(),
        };
        // By network: the node's own address where it has one, else that of one of its containers.
        let own_tasks = known
            .endpoints()
            .filter(|task| task.node == *me && is_running(task));
        let sources: BTreeMap<&str, Station> = own_tasks
            .flat_map(|task| &task.attachments)
            .chain(known.peer(me).into_iter().flat_map(|own| &own.attachments))
            .map(|own| (own.network.as_str(), (own.mac, own.address)))
            .collect();
        let sender = |network: &str| plan.segments.get(network).zip(sources.get(network).copied());
        for peer in known.peers().filter(|peer| peer.node != *me && !peer.lost) {
            for attachment in &peer.attachments {
                if let Some((segment, source)) = sender(attachment.network.as_str()) {
                    let (link, target) = (segment.vxlan.clone(), (attachment.mac, source.1));
                    paths.remote(peer, segment).echo = Some(Ping { link, source, target });
                }
            }
        }
        for task in known
            .endpoints()
            .filter(|task| task.node != *me && is_running(task))
        {
            let Some(peer) = known.peer(&task.node) else {
                continue;
            };
            for attachment in &task.attachments {
                let Some((segment, source)) = sender(attachment.network.as_str()) else {
                    continue;
                };
                let pings = &mut paths.remote(peer, segment).tasks;
                if pings.len() < TARGETS_MAX {
                    // On the ingress network, a task is reached through its node.
                    let gateway = peer.attachments.iter().find(|a| a.network == attachment.network);
                    let target = (gateway.unwrap_or(attachment).mac, attachment.address);
                    pings.push(Ping {
                        link: segment.vxlan.clone(),
                        source,
                        target,
                    });
                }
            }
        }
        paths
    }

    fn remote(&mut self, peer: &PeerEntry, segment: &Segment) -> &mut Remote {
        let encrypted = segment.tunnel.is_some();
        let path = Path {
            node: peer.node.clone(),
            encrypted,
        };
        self.remotes.entry(path).or_insert_with(|| Remote {
            name: peer.name.clone(),
            addr: peer.addr.clone(),
            port: if encrypted {
                tunnel::port(segment.port)
            } else {
                segment.port
            },
            lost: peer.lost,
            echoes: peer.echoes,
            silent: peer.silent,
            ..Remote::default()
        })
    }

    /// Lists the beacons of the nodes that share a network with this one.
    pub fn beacons(&self) -> BTreeMap<NodeId, Station> {
        let beacon = |(path, remote): (&Path, &Remote)| Some((path.node.clone(), remote.beacon(&path.node)?));
        self.remotes.iter().filter_map(beacon).collect()
    }

    /// Returns the packets that test whether a path carries traffic.
    pub fn path_probe(&self, path: &Path) -> HostProbe {
        let Some(remote) = self.remotes.get(path) else {
            return HostProbe::default();
        };
        HostProbe {
            beacon: remote.beacon(&path.node).filter(|_| !path.encrypted),
            pings: remote.echo.iter().chain(&remote.tasks).cloned().collect(),
        }
    }

    /// Returns the packets that test whether a node's tasks are alive.
    pub fn liveness_probe(&self, node: &NodeId, evidence: Evidence) -> HostProbe {
        let path = Path {
            node: node.clone(),
            encrypted: false,
        };
        HostProbe {
            beacon: match evidence {
                Evidence::Beacon(address) => Some((beacon_mac(node), address)),
                Evidence::Tasks | Evidence::Processes => None,
            },
            pings: self
                .remotes
                .get(&path)
                .map(|remote| remote.tasks.clone())
                .unwrap_or_default(),
        }
    }
}

/// Derived from the node's id, so that another node at the same address does not answer for it.
fn beacon_mac(node: &NodeId) -> [u8; 6] {
    mac_of(node.as_str(), "beacon")
}
