//! The engines of a cluster's nodes, and the containers on them.

use crate::containers::{CreateContainer, ListContainers};
use crate::error::Result;
use crate::stream::{BoxStream, Duplex};
use crate::system::Events;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::container::{ContainerSummary, CreateResponse};
use shoal_api_types::event::EventMessage;
use shoal_api_types::message::JsonMessage;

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

/// The way to every node's engine, this node's too. No call waits for a leader.
#[async_trait]
pub trait Engines: Send + Sync + 'static {
    fn is_member(&self) -> bool;
    /// By name or id; `self` is this node. Without names, all nodes.
    async fn nodes(&self, names: &[&str]) -> Result<Vec<ClusterNode>>;
    /// A task's container, by its own id, the task's id or name, or `SERVICE.SLOT`.
    async fn task(&self, reference: &str) -> Result<Location>;
    /// A connection for HTTP/1.1.
    async fn connect(&self, node: &ClusterNode) -> Result<Box<dyn Duplex>>;
}

/// The containers of several nodes.
#[derive(Debug, Clone, Default)]
pub struct ClusterList {
    pub containers: Vec<ContainerSummary>,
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
    async fn create(&self, node: &str, request: CreateContainer) -> Result<CreateResponse>;
    /// The filter `node` names the nodes.
    async fn list(&self, options: ListContainers) -> Result<ClusterList>;
    /// The filter `node` names the nodes.
    async fn events(&self, options: Events) -> Result<BoxStream<Result<EventMessage>>>;
    /// The move goes on to its end when the stream of its steps is dropped.
    async fn move_container(
        &self,
        reference: &str,
        options: MoveContainer,
    ) -> Result<BoxStream<Result<JsonMessage>>>;
}
