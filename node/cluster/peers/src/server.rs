//! Serves this node's images to the other nodes of its cluster.

use crate::access::ImageAccessRules;
use crate::build_cache::{ClusterCache, OfferedCache};
use crate::client::CurrentPeers;
use crate::wire;
use async_trait::async_trait;
use futures_util::{StreamExt, stream};
use shoal_api_wire::images::{
    MeetRequest, MeetResponse, Offer, Piece, ReadDeltaRequest, ReadRequest, ResolveRequest, ResolveResponse,
};
use shoal_node_agent::{BlobPieces, BuildCache, ImageAccess, ImageCaller, ImageSource};
use shoal_node_builder::Builder;
use shoal_node_drivers_images::{Ask, Error, Exchange, Piece as Part};
use shoal_node_trust::Trust;
use shoal_raft_objects::NodeId;
use std::sync::Arc;
use tonic::Status;

pub struct OfferedImages {
    exchange: Arc<Exchange>,
    trust: Trust,
    peers: CurrentPeers,
    access: ImageAccessRules,
    build_cache: Option<Arc<dyn BuildCache>>,
}

impl OfferedImages {
    /// Without `cluster_access` every request is refused.
    pub fn new(exchange: Arc<Exchange>, trust: Trust, peers: CurrentPeers, cluster_access: bool) -> Self {
        Self {
            exchange,
            trust,
            peers,
            access: ImageAccessRules::new(cluster_access),
            build_cache: None,
        }
    }

    pub fn with_build_cache(mut self, builder: &Builder, setting: ClusterCache) -> Self {
        if setting != ClusterCache::Off {
            self.build_cache = Some(Arc::new(OfferedCache(builder.clone())));
        }
        self
    }

    fn pieces(&self, ask: Ask) -> BlobPieces {
        let mut parts = self.exchange.read(ask);
        let pieces = stream::poll_fn(move |cx| parts.poll_recv(cx)).map(|part| match part {
            Ok(Part::Data(data)) => Ok(Piece { data, moved: 0 }),
            Ok(Part::Moved(moved)) => Ok(Piece {
                data: Default::default(),
                moved,
            }),
            Err(error) => Err(status(error)),
        });
        pieces.boxed()
    }
}

fn status(error: Error) -> Status {
    let text = error.to_string();
    match error {
        Error::NotFound(_) => Status::not_found(text),
        Error::InvalidReference(_) | Error::InvalidParameter(_) => Status::invalid_argument(text),
        _ => Status::internal(text),
    }
}

#[async_trait]
impl ImageSource for OfferedImages {
    fn knows(&self, node: &NodeId) -> bool {
        self.peers.get().is_some_and(|peers| peers.knows(node))
    }

    async fn authorize(&self, caller: &ImageCaller, access: ImageAccess<'_>) -> Result<(), Status> {
        self.access.check(self.peers.get(), caller, access).await
    }

    fn offered(&self, caller: &ImageCaller, offer: &Offer) {
        self.access.grant(self.peers.get(), caller, offer);
    }

    fn build_cache(&self) -> Option<Arc<dyn BuildCache>> {
        self.build_cache.clone()
    }

    async fn resolve(&self, request: ResolveRequest) -> Result<ResolveResponse, Status> {
        let offer = self.exchange.resolve(&request.name).await.map_err(status)?;
        let evidence = match &offer {
            Some(offer) if request.with_evidence => self.trust.evidence(&offer.image_id).await,
            _ => Vec::new(),
        };
        Ok(ResolveResponse {
            offer: offer.map(wire::offer),
            evidence: evidence.into(),
        })
    }

    async fn meet(&self, caller: &str, request: MeetRequest) -> Result<MeetResponse, Status> {
        let manifest = wire::digest(&request.manifest).map_err(status)?;
        let blobs = wire::digests(&request.blobs).map_err(status)?;
        let meeting = self.exchange.meet(caller, &manifest, &blobs);
        Ok(wire::meeting(meeting))
    }

    async fn read(&self, request: ReadRequest) -> Result<BlobPieces, Status> {
        let ask = wire::ask_from(request).map_err(status)?;
        Ok(self.pieces(ask))
    }

    async fn read_delta(&self, request: ReadDeltaRequest) -> Result<BlobPieces, Status> {
        Ok(self.pieces(wire::delta_ask_from(&request).map_err(status)?))
    }
}
