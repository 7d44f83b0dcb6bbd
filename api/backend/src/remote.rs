//! The engines of a cluster's nodes, and the containers on them.

use crate::containers::{CreateContainer, ListContainers};
use crate::error::Result;
use crate::images::ListImages;
use crate::stream::{BoxStream, Duplex};
use crate::system::Events;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::Filters;
use shoal_api_types::container::{ContainerSummary, CreateResponse, HostConfig};
use shoal_api_types::event::EventMessage;
use shoal_api_types::image::ImageSummary;
use shoal_api_types::message::JsonMessage;
use shoal_api_types::volume::Volume;

/// Characters that an id needs to be looked for beyond this node: as many as `docker ps` shows. A shorter word is more likely
/// the name of a container that is gone, and `docker rm -f db` must not find another node's.
pub const SHORT_ID: usize = 12;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterNode {
    pub id: String,
    pub name: String,
    pub down: bool,
}

/// Where a container or an exec is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Location {
    pub node: ClusterNode,
    /// What that node's engine calls it.
    pub reference: String,
    /// The task's JSON, where the client's word is a task's id or name.
    pub task: Option<Bytes>,
}

/// The events of one change of the swarm, if it has any.
#[derive(Debug, Clone)]
pub struct SwarmEvents {
    pub events: Vec<EventMessage>,
    /// Where any manager continues after these.
    pub next: u64,
}

/// The way to every node's engine, this node's too. No call waits for a leader.
#[async_trait]
pub trait Engines: Send + Sync + 'static {
    fn is_member(&self) -> bool;
    fn is_manager(&self) -> bool;
    /// By name or id; `self` is this node. Without names, all nodes.
    async fn nodes(&self, names: &[&str]) -> Result<Vec<ClusterNode>>;
    /// This node, then the others as far as it knows them without a manager's help: a worker knows none. Outside a
    /// swarm this node's id is empty.
    fn known_nodes(&self) -> (ClusterNode, Vec<ClusterNode>);
    /// Whether this is a worker without forwarding. Only a manager knows, and only a manager can then reach other nodes.
    fn is_restricted(&self, node_id: &str) -> bool;
    /// The swarm's events from any manager, beginning at `from` or now. The stream ends when that manager is lost, and
    /// fails if events are gone.
    async fn swarm_events(&self, from: Option<u64>, tasks: bool) -> Result<BoxStream<Result<SwarmEvents>>>;
    /// A task's container, by its own id, the task's id or name, or `SERVICE.SLOT`.
    async fn task(&self, reference: &str) -> Result<Location>;
    /// A connection for HTTP/1.1.
    async fn connect(&self, node: &ClusterNode) -> Result<Box<dyn Duplex>>;
}

/// The containers, images or volumes of several nodes.
#[derive(Debug, Clone)]
pub struct ClusterList<T> {
    pub items: Vec<T>,
    /// Names of the nodes that `node=all` has left out.
    pub missing: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MoveContainer {
    pub node: String,
    /// The stopped original and its volumes stay.
    pub keep: bool,
    /// Bind mounts and volumes with a driver or options show the same data on both nodes.
    pub shared_mounts: bool,
    /// Another node has passed the request on: the container is this node's.
    pub delegated: bool,
}

/// The containers of the whole cluster, for clients of this node.
#[async_trait]
pub trait Remote: Send + Sync + 'static {
    fn engines(&self) -> &dyn Engines;
    /// For a reference that this node's engine does not know. None also where the cluster cannot be asked.
    async fn locate_container(&self, reference: &str) -> Option<Location>;
    async fn locate_exec(&self, id: &str) -> Option<Location>;
    /// A node has answered with this id of a container or an exec, which the client will use next.
    fn remember(&self, id: &str, node: &ClusterNode);
    /// Why a reference has found no container, if there is more to say than that: a wrong node, or the name of a service.
    async fn explain_missing(&self, reference: &str) -> Option<String>;
    /// Takes `NODE/` off the containers whose namespaces or volumes a new container shares, and answers their node. `node` is the
    /// one that the client has chosen, if any.
    async fn resolve_shared(&self, node: Option<&str>, host: &mut HostConfig) -> Result<Option<ClusterNode>>;
    /// Takes `NODE/` off a container's new name. Refused if that is another node than this one.
    async fn local_name(&self, name: &str) -> Result<String>;
    async fn create(&self, node: &str, request: CreateContainer) -> Result<CreateResponse>;
    /// The filter `node` names the nodes.
    async fn list(&self, options: ListContainers) -> Result<ClusterList<ContainerSummary>>;
    /// The filter `node` names the nodes. Each image comes with its node's name.
    async fn images(&self, options: ListImages) -> Result<ClusterList<(String, ImageSummary)>>;
    /// The filter `node` names the nodes. Volumes are named `NODE/NAME`.
    async fn volumes(&self, filters: Filters) -> Result<ClusterList<Volume>>;
    /// The bodies of `GET path` from the named nodes: `all`, `self`, names or ids. No name means `self`. Any node that
    /// fails or takes more than 2 s is missing. This node is reached on a single host and without a quorum too.
    async fn gather(&self, path: &str, nodes: &[String]) -> Result<ClusterList<(ClusterNode, Bytes)>>;
    async fn inspect_volume(&self, node: &str, name: &str) -> Result<Volume>;
    async fn remove_volume(&self, node: &str, name: &str, force: bool) -> Result<()>;
    /// The filter `node` names the nodes; without it, this node. Includes the swarm's events, also on a worker.
    async fn events(&self, options: Events) -> Result<BoxStream<Result<EventMessage>>>;
    /// The move goes on to its end when the stream of its steps is dropped.
    async fn move_container(
        &self,
        reference: &str,
        options: MoveContainer,
    ) -> Result<BoxStream<Result<JsonMessage>>>;
}
