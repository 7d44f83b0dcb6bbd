//! This host's part of the cluster's networks: what its kernel should have, from what managers say of them.
//!
//! ```text
//! container ═ eth1 ── bridge ob… ── ov… (VXLAN) ──▶ other nodes
//!                       └ of the ingress network only: the node's own address, routes, marks, published ports
//! container ═ eth1 ── bridge ob… ── ov… (VXLAN) ── ow… (WireGuard) ──▶ other nodes, of encrypted networks
//! ```
//! Frames that are for a container's MAC address go past the bridge, but on the ingress network
//! (`drivers/network::overlay::bypass`).
//!
//! Nothing is learned from traffic: every MAC address of another node's task stands in the forwarding table, every
//! IP address is answered by the VXLAN interface itself. The host has no address on an overlay and answers no ARP
//! there; the ingress network alone is routed.
//!
//! Pure. `node/drivers/network` applies the plan to the kernel; `node/host/networks` calls both.

mod balance;
mod departures;
mod down;
mod entries;
mod findings;
pub mod host_ports;
mod ingress;
mod known;
mod layout;
mod monitor;
pub mod mtu;
mod names;
pub mod path_mtu;
mod paths;
mod plan;
mod preference;
mod probes;
mod stalls;
mod tunnel;
mod verdicts;

pub use balance::{Balance, Target, Vip};
pub use departures::{Departed, Departures};
pub use down::REPORT_BYTES_MAX;
pub use findings::Findings;
pub use ingress::{Ingress, Peer};
pub use known::NetworkEntries;
pub use layout::{Changes, Layout, NetworkUpdate};
pub use monitor::Monitor;
pub use names::{Name, Names};
pub use paths::{BeaconPlan, Evidence, HostProbe, Path, Paths, Ping};
pub use plan::{Fenced, OverlayPlan, Problem, Segment};
pub use preference::{Avoided, is_impaired};
pub use probes::{Outcome, Probe, Station};
pub use shoal_raft_objects::network_entry::EndpointEntry;
pub use shoal_raft_objects::{Attachment, Condition, NodeId};
pub use stalls::Stalls;
pub use tunnel::{Key, Tunnel, port as tunnel_port, tunnel_name, write_key};

use crate::netplan::LINK_NAME_BYTES_MAX;

/// What a packet costs on its way between nodes: outer Ethernet, IPv4, UDP and VXLAN headers.
pub const VXLAN_BYTES: u32 = 50;

/// What the names of this daemon's overlay interfaces begin with.
pub fn link_prefixes(sid: &str) -> [String; 2] {
    let sid = sid.get(..6).unwrap_or(sid);
    [format!("ob{sid}"), format!("ov{sid}")]
}

/// The bridge and the VXLAN interface of the network with this identifier.
pub fn link_names(sid: &str, vni: u32) -> (String, String) {
    let [bridge, vxlan] = link_prefixes(sid).map(|prefix| format!("{prefix}{vni:x}"));
    debug_assert!(bridge.len() <= LINK_NAME_BYTES_MAX && vxlan.len() <= LINK_NAME_BYTES_MAX);
    (bridge, vxlan)
}

#[cfg(test)]
mod incremental_tests;
#[cfg(test)]
mod tests;
