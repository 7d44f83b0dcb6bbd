//! The managers' network entries, indexed by network, node, service and task.

use super::plan::Segment;
use super::tunnel::read_key;
use shoal_raft_objects::network_entry::{EndpointEntry, PeerEntry, ServiceEntry};
use shoal_raft_objects::{Network, NetworkEntry, NetworkId, NodeId, ServiceId, TaskId};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

/// By [`NetworkEntry::key`].
pub type NetworkEntries = BTreeMap<String, Arc<NetworkEntry>>;

#[derive(Clone, Copy)]
pub(super) struct Known<'t>(pub &'t NetworkEntries);

impl<'t> Known<'t> {
    fn entry(self, kind: char, id: &str) -> Option<&'t NetworkEntry> {
        self.0.get(&format!("{kind}/{id}")).map(Arc::as_ref)
    }

    fn all(self, kind: char) -> impl Iterator<Item = &'t NetworkEntry> {
        // '0' is what comes after '/'.
        let range = self.0.range(format!("{kind}/")..format!("{kind}0"));
        range.map(|(_, entry)| entry.as_ref())
    }

    pub fn networks(self) -> impl Iterator<Item = &'t Network> {
        self.all('n').filter_map(|entry| match entry {
            NetworkEntry::Network(network) => Some(network),
            _ => None,
        })
    }

    pub fn peers(self) -> impl Iterator<Item = &'t PeerEntry> {
        self.all('p').filter_map(|entry| match entry {
            NetworkEntry::Peer(peer) => Some(peer),
            _ => None,
        })
    }

    pub fn endpoints(self) -> impl Iterator<Item = &'t EndpointEntry> {
        self.all('e').filter_map(|entry| match entry {
            NetworkEntry::Endpoint(endpoint) => Some(endpoint),
            _ => None,
        })
    }

    /// In the order of their tasks' ids, beginning at `id`.
    pub fn endpoints_from(self, id: &str) -> impl Iterator<Item = &'t EndpointEntry> + use<'t> {
        let range = self.0.range(format!("e/{id}")..);
        range.map_while(|(_, entry)| match entry.as_ref() {
            NetworkEntry::Endpoint(endpoint) => Some(endpoint),
            _ => None,
        })
    }

    pub fn services(self) -> impl Iterator<Item = &'t ServiceEntry> {
        self.all('s').filter_map(|entry| match entry {
            NetworkEntry::Service(service) => Some(service),
            _ => None,
        })
    }

    pub fn network(self, id: &NetworkId) -> Option<&'t Network> {
        match self.entry('n', id.as_str())? {
            NetworkEntry::Network(network) => Some(network),
            _ => None,
        }
    }

    pub fn peer(self, id: &NodeId) -> Option<&'t PeerEntry> {
        match self.entry('p', id.as_str())? {
            NetworkEntry::Peer(peer) => Some(peer),
            _ => None,
        }
    }

    pub fn service(self, id: &ServiceId) -> Option<&'t ServiceEntry> {
        match self.entry('s', id.as_str())? {
            NetworkEntry::Service(service) => Some(service),
            _ => None,
        }
    }

    pub fn endpoint(self, id: &TaskId) -> Option<&'t EndpointEntry> {
        match self.entry('e', id.as_str())? {
            NetworkEntry::Endpoint(endpoint) => Some(endpoint),
            _ => None,
        }
    }

    pub fn addr(self, node: &NodeId) -> Option<Ipv4Addr> {
        self.peer(node)?.addr.parse().ok()
    }

    /// Where frames of the network for tasks of that node are sent; nothing where they would have to be encrypted and cannot.
    pub fn addr_on(self, segment: &Segment, node: &NodeId) -> Option<Ipv4Addr> {
        let peer = self.peer(node)?;
        if segment.tunnel.is_some() {
            read_key(&peer.key)?;
        }
        peer.addr.parse().ok()
    }
}
