//! What the control plane needs of the daemon around it.

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use shoal_api_backend::{Duplex, Error, LogStream, Logs};
use shoal_api_wire::dispatcher::DialBack;
use shoal_api_wire::images::{
    FindStepResponse, MeetRequest, MeetResponse, Offer, Piece, ReadRequest, ResolveRequest, ResolveResponse,
};
use shoal_api_wire::pipe::Pipe;
use shoal_node_drivers_certs::{Credentials, Files};
use shoal_raft_objects::{Cluster, NodeDescription, NodeId, Role, Time};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use tonic::Status;
use tonic::transport::Channel;

/// A manager as others reach it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ManagerAddr {
    pub node: NodeId,
    /// `host:port`
    pub addr: String,
    /// Empty where it is not known.
    pub hostname: String,
}

/// What an agent is started with.
pub struct AgentSetup {
    pub credentials: Credentials,
    pub files: Files,
    pub state_dir: PathBuf,
    /// Managers to try besides those that the agent remembers.
    pub managers: Vec<ManagerAddr>,
    /// This node's own manager, while it is one.
    pub own_manager: watch::Receiver<Option<String>>,
    /// `host:port` where this node serves its images to others, while it does.
    pub images_addr: watch::Receiver<Option<String>>,
    /// Where other nodes shall send what travels on cluster networks, if not where this node's session comes from.
    pub data_path_addr: watch::Receiver<String>,
    pub dial_back: OnDialBack,
}

/// Takes a manager's request for a connection to this node's engine, with the channel to that manager.
pub type OnDialBack = Arc<dyn Fn(Channel, DialBack) + Send + Sync>;

/// Starts this node's agent, which is another room.
#[async_trait]
pub trait Agents: Send + Sync + 'static {
    /// This host as the scheduler shall see it.
    async fn describe(&self) -> NodeDescription;
    async fn start(&self, setup: AgentSetup) -> std::io::Result<Arc<dyn AgentHandle>>;
}

/// A running agent.
#[async_trait]
pub trait AgentHandle: Send + Sync + 'static {
    fn managers(&self) -> Vec<ManagerAddr>;
    /// The manager `node` has answered at `addr`, which may be another address than the agent knows.
    fn found_manager(&self, node: &NodeId, addr: &str);
    /// Whether this cluster's workers may pass their clients' calls on.
    fn worker_forwarding(&self) -> bool;
    /// What managers last said of the cluster, with the numbers of its nodes and managers. Its id is empty before
    /// one was heard.
    fn cluster(&self) -> (Cluster, u64, u64);
    fn connected(&self) -> watch::Receiver<bool>;
    /// The channel to the manager that holds this node's session.
    fn channel(&self) -> Option<Channel>;
    /// Why this node is not part of its cluster any more, once the managers have said so.
    fn removed(&self) -> watch::Receiver<Option<String>>;
    /// Fetch a new certificate now.
    fn renew(&self);
    /// Ends the session so that the managers mark this node down at once.
    async fn say_goodbye(&self);
    /// Containers are left as they are.
    async fn stop(&self);
    /// Says good-bye, stops, and removes every container of a task.
    async fn leave(&self);
}

/// A blob on its way to another node.
pub type BlobPieces = BoxStream<'static, Result<Piece, Status>>;

/// A node with a valid certificate of this cluster that calls for images.
#[derive(Clone, Debug)]
pub struct ImageCaller {
    pub node: NodeId,
    pub role: Role,
    /// The managers have named it to this node. A worker knows neither revoked certificates nor nodes that serve no images.
    pub is_member: bool,
}

/// What a call reads.
#[derive(Clone, Copy, Debug)]
pub enum ImageAccess<'a> {
    /// The description of an image, by name or id.
    Image(&'a str),
    /// A blob, by digest.
    Blob(&'a str),
    /// The build cache, or which blobs this node has.
    Any,
}

/// This node's images, for other nodes of its cluster.
#[async_trait]
pub trait Images: Send + Sync + 'static {
    /// Whether the managers have named this node as one of the cluster.
    fn knows(&self, node: &NodeId) -> bool;
    /// Runs before each of the calls below.
    async fn authorize(&self, caller: &ImageCaller, _access: ImageAccess<'_>) -> Result<(), Status> {
        match caller.is_member {
            true => Ok(()),
            false => Err(Status::permission_denied(format!(
                "node {} is not known here as a node of this swarm",
                caller.node
            ))),
        }
    }
    /// Runs when `resolve` has found an image for `caller`.
    fn offered(&self, _caller: &ImageCaller, _offer: &Offer) {}
    async fn resolve(&self, request: ResolveRequest) -> Result<ResolveResponse, Status>;
    async fn meet(&self, caller: &str, request: MeetRequest) -> Result<MeetResponse, Status>;
    /// The blob's pieces; nobody reading any more ends it.
    async fn read(&self, request: ReadRequest) -> Result<BlobPieces, Status>;
    /// None if this node does not share it.
    fn build_cache(&self) -> Option<Arc<dyn BuildCache>> {
        None
    }
}

/// This node's build cache, for other nodes of its cluster.
pub trait BuildCache: Send + Sync + 'static {
    fn find_step(&self, key: &str) -> FindStepResponse;
    fn has_mount(&self, name: &str) -> bool;
    fn read_mount(&self, name: &str) -> Result<BlobPieces, Status>;
}

/// The far end of a connection to this node's engine, with its node's id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Caller {
    ThisNode(String),
    OtherNode(String),
    /// It may read the logs of tasks and nothing else.
    LogReader(String),
}

/// Speaks HTTP on connections between nodes. They are served in the background, and every request on them is answered here.
#[async_trait]
pub trait Http: Send + Sync + 'static {
    /// Serves the cluster calls that another node passes on.
    fn serve(&self, connection: Box<dyn Duplex>, node_id: String);
    /// Serves calls to this node's engine.
    fn serve_engine(&self, connection: Pipe, caller: Caller);
    /// Asks the engine at the other end for a container's log.
    async fn read_log(
        &self,
        connection: Box<dyn Duplex>,
        container: &str,
        options: &Logs,
    ) -> Result<LogStream, Error>;
}

/// Docker's events of scope `swarm`.
pub trait Events: Send + Sync + 'static {
    /// `kind` is `node`, `service`, …; `action` is `create`, `update` or `remove`.
    fn emit(&self, kind: &str, action: &str, id: &str, attributes: BTreeMap<String, String>, at: Time);
}
