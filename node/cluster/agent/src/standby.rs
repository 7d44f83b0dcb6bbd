//! The interface to `node/cluster/standby`, which carries out this node's orders for standby copies.

use crate::executor::Executor;
use crate::leases::Leases;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_wire::channel::{self, KEEPALIVE_SLOW};
use shoal_api_wire::standby::standby_client::StandbyClient;
use shoal_api_wire::standby::{CopyId, Frame};
use shoal_node_drivers_certs::Credentials;
use shoal_raft_objects::NodeId;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

pub type StandbyFrames = ReceiverStream<Result<Frame, Status>>;

/// A `caller` is the node that the connection's certificate names.
#[async_trait]
pub trait StandbyHost: Send + Sync + 'static {
    /// Follows the orders until the agent stops.
    async fn run(&self, link: StandbyLink);
    /// Called after this node has left its cluster.
    async fn leave(&self);
    async fn receive_point(&self, caller: NodeId, frames: Streaming<Frame>) -> Result<StandbyFrames, Status>;
    fn renew_lease(&self, caller: NodeId, copy: CopyId) -> Result<(), Status>;
}

pub struct StandbyLink {
    /// The encoded list of orders. The initial value is not one.
    pub orders: watch::Receiver<Bytes>,
    /// Deleted when the node leaves its cluster.
    pub orders_file: PathBuf,
    pub session: watch::Receiver<Option<Channel>>,
    pub leases: Arc<Leases>,
    pub executor: Arc<dyn Executor>,
    pub stop: CancellationToken,
    pub(crate) credentials: Credentials,
}

impl StandbyLink {
    /// Returns a client with a connection of its own, which only `node` can accept.
    pub fn connect(&self, node: &NodeId, addr: &str) -> Result<StandbyClient<Channel>, Status> {
        let (credentials, node) = (self.credentials.clone(), node.clone());
        let channel = channel::with_keepalive(addr, KEEPALIVE_SLOW, move |addr| {
            let (credentials, node) = (credentials.clone(), node.clone());
            async move { credentials.connect_to(&addr, &node).await }
        });
        channel
            .map(StandbyClient::new)
            .map_err(|_| Status::unavailable("its address is unknown"))
    }
}
