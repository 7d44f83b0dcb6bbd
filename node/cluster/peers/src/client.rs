//! Requests for images to other nodes.

use crate::wire;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use parking_lot::RwLock;
use shoal_api_wire::images::{MeetRequest, ReadDeltaRequest, ReadRequest, ResolveRequest};
use shoal_api_wire::pieces;
use shoal_node_agent::Peers;
use shoal_node_drivers_images::{
    Ask, Digest, Encoding, Error, Meeting, Offer, Piece, Pieces, Result, Transport,
};
use shoal_raft_objects::NodeId;
use std::sync::Arc;
use tonic::{Code, Status};

/// The other nodes of the cluster that this node joined last; none before it has joined one. Clones share the value.
#[derive(Clone, Default)]
pub struct CurrentPeers(Arc<RwLock<Option<Peers>>>);

impl CurrentPeers {
    pub fn get(&self) -> Option<Peers> {
        self.0.read().clone()
    }

    pub fn set(&self, peers: Peers) {
        *self.0.write() = Some(peers);
    }
}

/// The image store's transport to other nodes.
pub struct PeerNodes {
    peers: Option<Peers>,
}

impl PeerNodes {
    pub fn new(peers: Option<Peers>) -> Self {
        Self { peers }
    }

    fn peers(&self) -> Result<&Peers> {
        let no_swarm = || Error::Unreachable("this node is not part of a swarm".into());
        self.peers.as_ref().ok_or_else(no_swarm)
    }

    fn check<T>(&self, node: &NodeId, response: std::result::Result<T, Status>) -> Result<T> {
        response.map_err(|status| {
            if matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded) {
                self.shun(node.as_str());
            }
            error(node.as_str(), &status)
        })
    }
}

fn error(node: &str, status: &Status) -> Error {
    let text = format!("node {node}: {}", status.message());
    match status.code() {
        Code::NotFound => Error::NotFound(text),
        Code::PermissionDenied | Code::Unauthenticated => Error::Unauthorized(text),
        _ => Error::Unreachable(text),
    }
}

impl Transport for PeerNodes {
    fn me(&self) -> String {
        let me = self.peers.as_ref().map(Peers::me);
        me.unwrap_or_default().to_string()
    }

    fn others(&self) -> Vec<String> {
        let others = self.peers.as_ref().map(Peers::others).unwrap_or_default();
        others.into_iter().map(|node| node.to_string()).collect()
    }

    fn trusts(&self, node: &str) -> bool {
        self.peers
            .as_ref()
            .is_some_and(|peers| peers.trusts(&node.into()))
    }

    fn resolve<'a>(&'a self, node: &'a str, name: &'a str) -> BoxFuture<'a, Result<Option<Offer>>> {
        async move {
            let node = NodeId::from(node);
            let request = ResolveRequest {
                name: name.to_owned(),
                with_evidence: false,
            };
            let mut client = self.check(&node, self.peers()?.images(&node))?;
            let response = self.check(&node, client.resolve(request).await)?;
            response.into_inner().offer.map(wire::offer_from).transpose()
        }
        .boxed()
    }

    fn meet<'a>(
        &'a self,
        node: &'a str,
        manifest: &'a Digest,
        blobs: &'a [Digest],
    ) -> BoxFuture<'a, Result<Meeting>> {
        async move {
            let node = NodeId::from(node);
            let request = MeetRequest {
                manifest: manifest.to_string(),
                blobs: blobs.iter().map(Digest::to_string).collect(),
            };
            let mut client = self.check(&node, self.peers()?.images(&node))?;
            let response = self.check(&node, client.meet(request).await)?;
            wire::meeting_from(response.into_inner())
        }
        .boxed()
    }

    fn read<'a>(&'a self, node: &'a str, ask: Ask) -> BoxFuture<'a, Result<Pieces>> {
        async move {
            let name = node.to_owned();
            let node = NodeId::from(node);
            let digest = ask.digest.to_string();
            let base = match ask.encoding {
                Encoding::Plain => None,
                Encoding::Compressed => Some(String::new()),
                Encoding::Delta(base) => Some(base.to_string()),
            };
            let pieces = if let Some(base) = base {
                let offset = ask.offset;
                let request = ReadDeltaRequest { digest, base, offset };
                let mut client = self.check(&node, self.peers()?.images(&node))?;
                self.check(&node, client.read_delta(request).await)?
                    .into_inner()
                    .left_stream()
            } else {
                let request = ReadRequest {
                    digest,
                    offset: ask.offset,
                    manifest: ask.manifest.map(|m| m.to_string()).unwrap_or_default(),
                };
                let channel = self.check(&node, self.peers()?.channel(&node))?;
                self.check(&node, pieces::open(channel, request).await)?
                    .right_stream()
            };
            let pieces = pieces.map(move |piece| match piece {
                Ok(piece) if piece.data.is_empty() => Ok(Piece::Moved(piece.moved)),
                Ok(piece) => Ok(Piece::Data(piece.data)),
                Err(status) => Err(error(&name, &status)),
            });
            Ok(pieces.boxed())
        }
        .boxed()
    }

    fn shun(&self, node: &str) {
        if let Some(peers) = &self.peers {
            peers.shun(&NodeId::from(node));
        }
    }
}
