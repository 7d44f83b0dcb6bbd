//! The images and build cache that this node serves to other nodes. `node/cluster/membership` calls these traits and `node/cluster/peers`
//! implements them.

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use shoal_api_wire::images::{
    FindStepResponse, MeetRequest, MeetResponse, Offer, Piece, ReadDeltaRequest, ReadRequest, ResolveRequest,
    ResolveResponse,
};
use shoal_raft_objects::{NodeId, Role};
use std::sync::Arc;
use tonic::Status;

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
pub trait ImageSource: Send + Sync + 'static {
    /// Whether the managers have named this node as one of the cluster.
    fn knows(&self, node: &NodeId) -> bool;
    /// Runs before each of the calls below.
    async fn authorize(&self, caller: &ImageCaller, _access: ImageAccess<'_>) -> Result<(), Status> {
        match caller.is_member {
            true => Ok(()),
            false => Err(Status::permission_denied(format!(
                "node {} is not a known node of this swarm",
                caller.node
            ))),
        }
    }
    /// Runs when `resolve` has found an image for `caller`.
    fn offered(&self, _caller: &ImageCaller, _offer: &Offer) {}
    async fn resolve(&self, request: ResolveRequest) -> Result<ResolveResponse, Status>;
    async fn meet(&self, caller: &str, request: MeetRequest) -> Result<MeetResponse, Status>;
    /// The blob's pieces; dropping the stream ends the read.
    async fn read(&self, request: ReadRequest) -> Result<BlobPieces, Status>;
    /// The same for a delta.
    async fn read_delta(&self, _request: ReadDeltaRequest) -> Result<BlobPieces, Status> {
        Err(Status::unimplemented("this node sends no layer deltas"))
    }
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
