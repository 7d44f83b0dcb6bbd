//! Requests to one node about one volume of a move.

use crate::engines;
use crate::host::Caller;
use crate::manager::Manager;
use futures_util::{TryStreamExt, stream};
use shoal_api_backend::{BoxStream, Bytes, Error, Result};
use shoal_api_types::transfer::{Pass, TransferAction, TransferReport};
use shoal_api_wire::engines::ConnectRequest;
use shoal_api_wire::pipe::Pipe;
use shoal_raft_objects::{FeatureLevel, NodeId, ReplicaMove};

const REPORT_BYTES_MAX: usize = 8 << 20;

type Stream = BoxStream<Result<Bytes>>;

#[derive(Clone, Copy)]
pub(super) struct NodeVolume<'a> {
    pub manager: &'a Manager,
    pub moving: &'a ReplicaMove,
    pub node: &'a NodeId,
    pub volume: &'a str,
}

impl NodeVolume<'_> {
    pub async fn step(self, action: TransferAction) -> Result<TransferReport> {
        let body = Bytes::from(serde_json::to_vec(&action).map_err(Error::internal)?);
        let mut response = self
            .post("step", &Pass::default(), Box::pin(stream::iter([Ok(body)])))
            .await?;
        let mut report = Vec::new();
        while report.len() < REPORT_BYTES_MAX
            && let Some(piece) = response.try_next().await?
        {
            report.extend_from_slice(&piece);
        }
        serde_json::from_slice(&report).map_err(Error::internal)
    }

    /// A step that nodes of 0.4.0 lack. They report nothing.
    pub async fn note(self, action: TransferAction) -> Result<TransferReport> {
        let level =
            (self.manager.ledger.state().node(self.node)).map(|node| node.description.feature_level());
        match level >= Some(FeatureLevel::V8) {
            true => self.step(action).await,
            false => Ok(TransferReport::default()),
        }
    }

    pub async fn send(self, pass: &Pass) -> Result<Stream> {
        self.post("send", pass, Box::pin(stream::empty())).await
    }

    pub async fn receive(self, pass: &Pass, tar: Stream) -> Result<()> {
        self.post("receive", pass, tar).await.map(drop)
    }

    async fn post(self, verb: &str, pass: &Pass, body: Stream) -> Result<Stream> {
        let (path, epoch) = (format!("/shoal/transfers/{verb}"), self.moving.epoch.to_string());
        let query = [
            ("move", self.moving.id.as_str()),
            ("epoch", &epoch),
            ("volume", self.volume),
            ("pass", &pass.id),
            ("base", &pass.base),
            ("last", if pass.last { "1" } else { "0" }),
        ];
        let response = async {
            self.manager
                .http()?
                .post(Box::new(self.connect().await?), &path, &query, body)
                .await
        };
        response.await.map_err(|error| {
            let state = self.manager.ledger.state();
            let name = state
                .node(self.node)
                .map_or(self.node.as_str(), |node| node.display_name());
            error.context(format!("node {name}"))
        })
    }

    /// The connection is not resumable: a stopped replica must not wait for a node that may be gone.
    async fn connect(self) -> Result<Pipe> {
        let caller = self.manager.ledger.consensus().me().node.to_string();
        if self.node.as_str() == caller {
            let (near, far) = Pipe::pair();
            self.manager.http()?.serve_engine(far, Caller::ThisNode(caller));
            return Ok(near);
        }
        let request = ConnectRequest {
            node_id: self.node.to_string(),
            caller,
            task_logs: false,
        };
        let call = engines::connect(self.manager, &request).await;
        Ok(Pipe::new(
            call.map_err(|status| Error::unavailable(status.message()))?,
            &self.manager.stop,
        ))
    }
}
