//! The interface to `node/cluster/standby`, which carries out this node's orders for standby copies.

use crate::executor::Executor;
use crate::leases::Leases;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_wire::channel::{self, KEEPALIVE_SLOW};
use shoal_api_wire::standby::standby_client::StandbyClient;
use shoal_api_wire::standby::{CopyId, Frame};
use shoal_node_drivers_certs::{Credentials, Files, Issued};
use shoal_raft_objects::NodeId;
use std::io;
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
    /// Every agent with tasks replaces it when it starts.
    pub tasks_file: PathBuf,
    pub connector: StandbyConnector,
    pub(crate) files: Files,
}

impl StandbyLink {
    /// Changes with the node's certificate.
    pub fn certificate_number(&self) -> u64 {
        *self.connector.0.renewed().borrow()
    }

    /// The node's certificate, key and root, for [`StandbyConnector::from_pems`] in another process.
    pub async fn read_pems(&self) -> io::Result<[String; 3]> {
        let files = self.files.clone();
        let issued = shoal_node_spawn::spawn_blocking(move || files.load()).await?;
        let issued = issued.map_err(io::Error::other)?.ok_or(io::ErrorKind::NotFound)?;
        Ok([issued.certificate_pem, issued.key_pem, issued.root_pem])
    }
}

pub struct StandbyConnector(pub(crate) Credentials);

impl StandbyConnector {
    pub fn from_pems([certificate_pem, key_pem, root_pem]: [String; 3]) -> io::Result<Self> {
        let issued = Issued {
            certificate_pem,
            key_pem,
            root_pem,
        };
        Credentials::new(&issued).map(Self).map_err(io::Error::other)
    }

    /// Returns a client with a connection of its own, which only `node` can accept.
    pub fn connect(&self, node: &NodeId, addr: &str) -> Result<StandbyClient<Channel>, Status> {
        let (credentials, node) = (self.0.clone(), node.clone());
        let channel = channel::with_keepalive(addr, KEEPALIVE_SLOW, move |addr| {
            let (credentials, node) = (credentials.clone(), node.clone());
            async move { credentials.connect_to(&addr, &node).await }
        });
        channel
            .map(StandbyClient::new)
            .map_err(|_| Status::unavailable("its address is unknown"))
    }
}
