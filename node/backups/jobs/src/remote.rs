//! Both ends of a job on another node. The node sends newlines while it works, so each end notices when the other is gone.

use crate::Jobs;
use crate::error::{Result, api_error, failed, named};
use async_trait::async_trait;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use http::Request;
use serde::de::DeserializeOwned;
use shoal_api_backend::{self as backend, BackupJobs, BoxStream, Bytes, ClusterNode, Engines};
use shoal_api_http::Body;
use shoal_api_types::backup::{FailureKind, Job, JobError, JobReport, Operation};
use std::time::Duration;
use tokio::time::timeout;

const HEARTBEAT: Duration = Duration::from_secs(5);
/// Longer than restic may stall, so that a dump's stream reports that cause.
const SILENCE_MAX: Duration = Duration::from_secs(120);
const RESPONSE_BYTES_MAX: usize = 64 << 20;

#[async_trait]
impl BackupJobs for Jobs {
    async fn serve(&self, job: Job) -> backend::Result<BoxStream<backend::Result<Bytes>>> {
        if matches!(job.operation, Operation::ReadDump { .. } | Operation::Read { .. }) {
            return self.read_on("", job).await.map_err(api_error);
        }
        let jobs = self.clone();
        let work = async move { jobs.run(job).await }.boxed();
        Ok(Box::pin(stream::unfold(Some(work), |work| async move {
            let mut work = work?;
            Some(match timeout(HEARTBEAT, &mut work).await {
                Ok(result) => (
                    serde_json::to_vec(&result)
                        .map(Bytes::from)
                        .map_err(backend::Error::internal),
                    None,
                ),
                Err(_) => (Ok(Bytes::from_static(b"\n")), Some(work)),
            })
        })))
    }
}

impl Jobs {
    /// An empty id means this node.
    pub async fn run_on(&self, node_id: &str, job: Job) -> Result<JobReport> {
        let Some(node) = self.other_node(node_id)? else {
            return self.run(job).boxed().await;
        };
        let result: Result<JobReport> = json(self.post(&node, &job).await?).await?;
        result.map_err(|error| error.context(format!("node {}", node.name)))
    }

    /// Runs a job that responds with a stream.
    pub async fn read_on(&self, node_id: &str, job: Job) -> Result<BoxStream<backend::Result<Bytes>>> {
        let pieces = match self.other_node(node_id)? {
            Some(node) => self.post(&node, &job).await?,
            None => self.read(job).await?,
        };
        Ok(Box::pin(pieces.map_err(api_error)))
    }

    /// None for this node.
    pub(crate) fn other_node(&self, id: &str) -> Result<Option<ClusterNode>> {
        let (own, others) = self.swarm.known_nodes();
        let message = match others.into_iter().find(|node| node.id == id) {
            None if id.is_empty() || id == own.id => return Ok(None),
            None => format!("node {id} is not in the cluster"),
            Some(node) if node.down => format!("node {} is down", node.name),
            found => return Ok(found),
        };
        Err(JobError::new(FailureKind::Node, message))
    }

    pub(crate) async fn get(&self, node: &ClusterNode, path: &str) -> Result<BoxStream<Result<Bytes>>> {
        self.send(node, Request::get(path).body(Body::empty())).await
    }

    async fn post(&self, node: &ClusterNode, job: &Job) -> Result<BoxStream<Result<Bytes>>> {
        let body = serde_json::to_vec(job).map_err(failed("encode the job"))?;
        self.send(node, Request::post("/shoal/backup-jobs").body(body.into()))
            .await
    }

    async fn send(
        &self,
        node: &ClusterNode,
        request: http::Result<Request<Body>>,
    ) -> Result<BoxStream<Result<Bytes>>> {
        let request = request.map_err(failed("build a request"))?;
        let call = async move {
            let lost = |why| backend::Error::internal(why).context("the connection was lost");
            shoal_api_http::call(self.swarm.connect(node).await?, request, lost).await
        };
        let name = format!("node {}", node.name);
        let response = in_time(call).await.map_err(|error| error.context(&name))?;
        let pieces = stream::try_unfold(response.into_body().into_data_stream(), |mut body| async move {
            let piece = in_time(body.try_next()).await?;
            Ok(piece.map(|piece| (piece, body)))
        });
        Ok(pieces
            .map_err(move |error: JobError| error.context(format!("lost the connection to {name}")))
            .boxed())
    }
}

async fn in_time<T, E: std::fmt::Display>(
    call: impl Future<Output = std::result::Result<T, E>>,
) -> Result<T> {
    let silent = |_| JobError::new(FailureKind::Node, format!("no response for {SILENCE_MAX:?}"));
    timeout(SILENCE_MAX, call)
        .await
        .map_err(silent)?
        .map_err(named(FailureKind::Node))
}

pub(crate) async fn json<T: DeserializeOwned>(mut response: BoxStream<Result<Bytes>>) -> Result<T> {
    let mut text = Vec::new();
    while text.len() < RESPONSE_BYTES_MAX
        && let Some(piece) = response.try_next().await?
    {
        text.extend_from_slice(&piece);
    }
    serde_json::from_slice(&text).map_err(failed("parse a node's response"))
}
