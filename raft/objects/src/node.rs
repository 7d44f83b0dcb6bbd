//! A node: one host of the cluster.

use crate::health::{Absence, Condition, ConditionKind, Hold};
use crate::id::{NodeId, RaftId};
use crate::meta::{Meta, Time};
use crate::network::Attachment;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    #[default]
    Worker,
    Manager,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Availability {
    #[default]
    Active,
    /// Gets no new tasks, keeps what it has.
    Pause,
    /// Gets no tasks and gives up what it has.
    Drain,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Membership {
    Pending,
    #[default]
    Accepted,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    #[default]
    Unknown,
    Down,
    Ready,
    Disconnected,
}

/// What a user may change.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeSpec {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    /// The role that the user wants; [`Node::role`] follows once Raft has the member in or out.
    pub role: Role,
    pub availability: Availability,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeStatus {
    pub state: NodeState,
    pub message: String,
    /// The address that the node's session came from.
    pub addr: String,
    /// When `state` last changed, by the swarm's clock.
    pub since: Time,
    /// Only while the node is down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub absence: Option<Absence>,
    /// The last times at which it went silent without notice, by the swarm's clock. Oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outages: Vec<Time>,
}

impl NodeStatus {
    pub const OUTAGES_KEPT: usize = 3;
}

/// What a node says of itself when its session opens.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeDescription {
    pub hostname: String,
    pub os: String,
    /// As Docker's: `x86_64`, `aarch64`.
    pub architecture: String,
    pub nano_cpus: i64,
    pub memory_bytes: i64,
    /// User-defined resources: discrete counts and named sets.
    pub generic: Vec<GenericResource>,
    pub engine_version: String,
    pub engine_labels: BTreeMap<String, String>,
    /// `(type, name)`, for example `("Network", "bridge")`.
    pub plugins: Vec<(String, String)>,
    /// All volume drivers are among them, and not only `local`.
    pub lists_volume_drivers: bool,
    /// The roots that the node trusts (PEM), and subject and public key (DER) of its certificate's issuer: Docker's `TLSInfo`.
    pub trust_root: String,
    pub issuer_subject: Vec<u8>,
    pub issuer_public_key: Vec<u8>,
    /// Where other nodes send what travels on cluster networks; the address of its session if empty.
    pub data_path_addr: String,
    /// The public key of its encrypted data path (base64); empty where its kernel has no such path.
    pub data_path_key: String,
    /// `host:port` where it serves its images to the other nodes; empty while it does not.
    pub images_addr: String,
    /// Images that it has, each as [`held_image`](crate::held_image) numbers it, in order; not all if they are many.
    /// Its named volumes are among them, by [`held_volume`](crate::held_volume).
    pub images: Vec<u64>,
    /// The TCP ports of its API, dashboard and metrics. A daemon that has not bound them yet reports `None`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub daemon_ports: Option<Vec<u16>>,
    /// Sorted, at most one of each kind.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// Stored once all managers have `FeatureLevel::V8`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub underlay: Option<Box<Underlay>>,
    /// Stored under the same condition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot: Option<Box<Boot>>,
}

/// One boot of the machine that acts as a node.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Boot {
    /// Lasts across restarts of the daemon, and differs on a copy of the disk.
    pub id: String,
    /// The address of the last other machine that showed the node's key, and when, by the swarm's clock. Set by managers.
    pub refused: Option<(String, Time)>,
    /// The same for a machine that waits for a user's confirmation.
    pub waiting: Option<(String, Time)>,
    /// From the firmware; empty if it is unknown.
    pub product_uuid: String,
    /// The permanent addresses of its network cards.
    pub macs: Vec<[u8; 6]>,
    /// A user has confirmed that this machine replaces the node's former one. Stored only until that one's leases have ended.
    pub takes_over: bool,
}

/// The IPv4 network around a node. Each list is sorted, and addresses are in CIDR notation.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Underlay {
    /// With their host bits.
    pub addresses: Vec<String>,
    pub routes: Vec<String>,
    pub name_servers: Vec<String>,
    /// The subnets of its local container networks.
    pub bridges: Vec<String>,
    /// The largest packet that reaches all other nodes; `None` until the daemon has measured it.
    pub mtu: Option<u32>,
    /// Those that have been broken for some time, while the node reaches others.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub broken_paths: Vec<DataPath>,
}

/// The path to another node. Plain and encrypted networks use different UDP ports, so they fail independently.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DataPath {
    pub node: NodeId,
    pub encrypted: bool,
}

impl Underlay {
    pub const ENTRIES_MAX: usize = 64;
    const ID_BYTES_MAX: usize = 64;

    /// Limits its size in the Raft log.
    pub fn bound(&mut self) {
        for list in [
            &mut self.addresses,
            &mut self.routes,
            &mut self.name_servers,
            &mut self.bridges,
        ] {
            list.retain(|entry| entry.len() <= "255.255.255.255/32".len());
            list.truncate(Self::ENTRIES_MAX);
        }
        self.broken_paths
            .retain(|path| path.node.as_str().len() <= Self::ID_BYTES_MAX);
        self.broken_paths.truncate(Self::ENTRIES_MAX);
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum GenericResource {
    Discrete { kind: String, value: i64 },
    Named { kind: String, value: String },
}

impl GenericResource {
    /// What a service reserves; `None` unless it has a kind, and a name or a count above 0.
    pub fn reserved(given: &shoal_api_types::swarm::GenericResource) -> Option<Self> {
        if let Some(discrete) = &given.discrete_resource_spec {
            let (kind, value) = (discrete.kind.clone(), discrete.value);
            return (!kind.is_empty() && value > 0).then_some(Self::Discrete { kind, value });
        }
        let named = given.named_resource_spec.clone()?;
        let (kind, value) = (named.kind, named.value);
        (!kind.is_empty() && !value.is_empty()).then_some(Self::Named { kind, value })
    }
}

/// A manager as a member of Raft.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ManagerStatus {
    pub raft_id: RaftId,
    /// `host:port` under which the other managers reach it.
    pub addr: String,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    pub id: NodeId,
    pub meta: Meta,
    pub spec: NodeSpec,
    pub role: Role,
    pub membership: Membership,
    pub description: NodeDescription,
    pub status: NodeStatus,
    pub manager: Option<ManagerStatus>,
    /// Serial of the certificate that this node was issued last (hex); older ones of the same node are refused
    /// once a removal or demotion made them void.
    pub certificate_serial: String,
    /// Serial of the certificate that it asked for the last one with. It still holds that one if the answer was lost.
    pub previous_serial: String,
    /// The node has used its last certificate, so the previous one no longer renews.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub previous_retired: bool,
    /// When the longest-lived of its certificates expires, by the wall clock; zero if unknown.
    pub certificates_expire: Time,
    /// The node's own addresses on networks: one on the ingress network, over which published ports are answered.
    pub attachments: Vec<Attachment>,
    /// The addresses of its tasks that a promotion has replaced, until it has stopped them. Other nodes drop their frames.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fenced: Vec<Attachment>,
}

impl Node {
    /// For people: the name that a user gave it, else its host name.
    pub fn display_name(&self) -> &str {
        match self.spec.name.as_str() {
            "" => &self.description.hostname,
            given => given,
        }
    }

    /// Where what travels on cluster networks is sent.
    pub fn data_path(&self) -> &str {
        match self.description.data_path_addr.as_str() {
            "" => &self.status.addr,
            given => given,
        }
    }

    /// The ports on which its daemon listens for clients and for other nodes.
    pub fn daemon_ports(&self) -> impl Iterator<Item = u16> {
        let addresses = self
            .manager
            .iter()
            .map(|manager| &manager.addr)
            .chain([&self.description.images_addr]);
        let for_nodes = addresses.filter_map(|address| address.rsplit_once(':')?.1.parse::<u16>().ok());
        for_nodes.chain(self.description.daemon_ports.iter().flatten().copied())
    }

    /// Where others can take images from this node, at the moment.
    pub fn images_peer(&self) -> Option<&str> {
        let addr = self.description.images_addr.as_str();
        (self.status.state == NodeState::Ready && !addr.is_empty()).then_some(addr)
    }

    /// As far as the node says.
    pub fn holds_image(&self, name: &str) -> bool {
        let number = crate::image::held_image(name);
        self.description.images.binary_search(&number).is_ok()
    }

    /// Needed in an update that changes only fields which earlier builds drop. They would find no difference and keep the
    /// object's version, and then refuse its next update.
    pub fn mark_changed(&mut self) {
        self.status.since.0 += 1;
    }

    pub fn has_condition(&self, kind: ConditionKind) -> bool {
        self.description.conditions.iter().any(|c| c.kind == kind)
    }

    /// Whether its tasks are believed to respond, as far as its liveness is concerned.
    pub fn is_in_service(&self) -> bool {
        self.status.state != NodeState::Down || self.status.absence.is_some_and(|a| a.in_service)
    }

    /// The reason why the node's tasks are not replaced although it is down. A drain ends the hold.
    pub fn hold(&self) -> Option<Hold> {
        let hold = self.status.absence?.hold;
        hold.filter(|_| self.spec.availability != Availability::Drain)
    }

    /// May get new tasks as far as the user and its health are concerned.
    pub fn is_schedulable(&self) -> bool {
        self.status.state == NodeState::Ready
            && self.spec.availability == Availability::Active
            && self.membership == Membership::Accepted
    }
}
