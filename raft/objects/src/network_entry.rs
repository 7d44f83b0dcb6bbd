//! Network entries: what a node has to know of the cluster's networks. They are derived from the other objects and never stored.
//! A session sends all of a node's entries first, and then those that change.

use crate::id::{NetworkId, NodeId, ServiceId, TaskId};
use crate::network::{Attachment, Network};
use crate::service::{PortConfig, VirtualIp};
use serde::{Deserialize, Serialize};

/// Entries are compared as values: an equal one is not sent again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NetworkEntry {
    Network(Network),
    Endpoint(EndpointEntry),
    Service(ServiceEntry),
    Peer(PeerEntry),
}

/// A task on networks.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct EndpointEntry {
    pub task: TaskId,
    pub service: ServiceId,
    pub node: NodeId,
    /// The container's name.
    pub name: String,
    /// Once it is known.
    pub container: String,
    /// If its service gives it one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub hostname: String,
    /// Its addresses, one for each network.
    #[serde(rename = "places")]
    pub attachments: Vec<Attachment>,
    /// It runs, is healthy and wanted: names and virtual addresses lead to it. One that is not may still answer what
    /// was begun before.
    pub live: bool,
    /// It would be live, but its node is out of service. It gets requests only while its service has no better task.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub fallback: bool,
    /// It may call other services, but its node's daemon is away: its names and routes age.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unattended: bool,
    /// Its container is starting and not healthy yet: the task's own names resolve, those of its service leave it out.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub starting: bool,
}

/// A service on networks.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceEntry {
    pub service: ServiceId,
    pub name: String,
    /// The stack, whose tasks prefer this service's names to equal ones of others.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// The host name in its specification, which its stack keeps while no task has it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub hostname: String,
    pub networks: Vec<NetworkId>,
    pub virtual_ips: Vec<VirtualIp>,
    /// Other names, by network.
    pub aliases: Vec<(NetworkId, Vec<String>)>,
    /// What every node answers for it.
    pub ports: Vec<PortConfig>,
    /// Protocol and published port of those that lead to tasks of the same node while there are any.
    pub local_first: Vec<(String, u16)>,
    /// The same of those whose tasks are told of the client by the PROXY protocol.
    pub proxied: Vec<(String, u16)>,
    /// The same of those that only private addresses and the nodes may reach.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub private: Vec<(String, u16)>,
}

/// Another node, or this one.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerEntry {
    pub node: NodeId,
    pub name: String,
    /// Where frames for its tasks are sent.
    pub addr: String,
    /// The other addresses of its host, from which it may send.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_addresses: Vec<std::net::Ipv4Addr>,
    /// The UDP port that frames are sent to.
    pub port: u16,
    pub key: String,
    /// Its addresses, one for each network.
    #[serde(rename = "places")]
    pub attachments: Vec<Attachment>,
    /// It is out of service.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// It is short of disk or memory. Its tasks stay `live`, so builds that ignore this keep using them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub degraded: bool,
    /// It has reported that its data path is broken.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub isolated: bool,
    /// Its daemon and its shims reply to echo requests on its beacon.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub echoes: bool,
    /// It is down but in service, so it is the first to get those requests.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub silent: bool,
    /// Frames that it sends from these addresses are dropped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fenced: Vec<Attachment>,
}

impl NetworkEntry {
    /// A newer entry of the same key replaces an older one.
    pub fn key(&self) -> String {
        match self {
            NetworkEntry::Network(network) => format!("n/{}", network.id),
            NetworkEntry::Endpoint(endpoint) => format!("e/{}", endpoint.task),
            NetworkEntry::Service(service) => format!("s/{}", service.service),
            NetworkEntry::Peer(peer) => format!("p/{}", peer.node),
        }
    }
}
