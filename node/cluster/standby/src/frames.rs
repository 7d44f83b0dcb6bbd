//! The parts of `Standby.SendPoint` that both sides use.

use crate::problem::{self, Result};
use futures_util::Stream;
use futures_util::StreamExt;
use serde::{Deserialize, Serialize};
use shoal_api_backend::{BoxStream, Bytes, Error};
use shoal_api_types::swarm::StandbyProblem;
use shoal_api_types::transfer::{BackupCount, BackupCounts, VolumeIdentity};
use shoal_api_wire::standby::Frame;
use shoal_api_wire::standby::frame::Content;
use shoal_node_core_cluster::standby::rules::Peer;
use shoal_node_volumes::pipe::{self, PipeReader};
use shoal_raft_objects::standby::{Versions, VolumeVersion};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};

/// Frames in flight in one direction.
pub const QUEUE: usize = 4;
/// Ends a round whose peer has a hung disk; the connection's pings detect a lost peer within seconds. It is long because
/// comparing large files that have hardly changed produces no data.
const STALL_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// A round that the listener has admitted.
pub struct Call {
    pub peer: Peer,
    /// An encoded list of [`Source`].
    pub sources: Bytes,
    pub incoming: Streaming<Frame>,
    pub outgoing: mpsc::Sender<tonic::Result<Frame>>,
}

/// One of the owner's volumes.
#[derive(Serialize, Deserialize)]
pub struct Source {
    pub name: String,
    pub identity: VolumeIdentity,
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    pub bytes: u64,
    /// The version of the copy whose block hashes the owner has in memory.
    pub version: Option<u64>,
    /// The volume's own version before this round. 0.4.0 sends none.
    #[serde(default)]
    pub volume_version: Option<VolumeVersion>,
    /// 0.4.0 sends none.
    #[serde(default)]
    pub backup_count: Option<BackupCount>,
}

pub fn backup_counts(sources: &[Source]) -> BackupCounts {
    let all = sources.iter();
    all.filter_map(|source| Some((source.name.clone(), source.backup_count.clone()?)))
        .collect()
}

pub fn versions(sources: &[Source]) -> Versions {
    let all = sources.iter();
    all.filter_map(|source| Some((source.name.clone(), source.volume_version.clone()?)))
        .collect()
}

pub fn identities(sources: &[Source]) -> BTreeMap<String, VolumeIdentity> {
    sources
        .iter()
        .map(|source| (source.name.clone(), source.identity.clone()))
        .collect()
}

pub fn frame(content: Content) -> Frame {
    Frame {
        content: Some(content),
    }
}

pub fn unexpected() -> StandbyProblem {
    problem::failed("the other node sent an unexpected message")
}

pub fn closed() -> StandbyProblem {
    problem::unreachable("the connection was closed")
}

pub async fn unless_stalled<T>(step: impl Future<Output = T>) -> Result<T> {
    let result = tokio::time::timeout(STALL_TIMEOUT, step).await;
    result.map_err(|_| problem::unreachable("the transfer has stalled"))
}

pub async fn send<T>(outgoing: &mpsc::Sender<T>, frame: T) -> Result<()> {
    unless_stalled(outgoing.send(frame)).await?.map_err(|_| closed())
}

pub trait Incoming: Stream<Item = std::result::Result<Frame, Status>> + Unpin {}
impl<S: Stream<Item = std::result::Result<Frame, Status>> + Unpin> Incoming for S {}

pub async fn next(incoming: &mut impl Incoming) -> Result<Content> {
    let frame = unless_stalled(incoming.next()).await?.ok_or_else(closed)?;
    frame.map_err(problem::of_status)?.content.ok_or_else(unexpected)
}

/// Lets a thread read the data up to the next `End`. Also returns its size.
pub async fn read_data<T: Send + 'static>(
    incoming: &mut impl Incoming,
    read: impl FnOnce(PipeReader) -> Result<T> + Send + 'static,
) -> Result<(T, u64)> {
    let (chunks, data) = mpsc::channel(1);
    let data: BoxStream<std::result::Result<Bytes, Error>> = Box::pin(ReceiverStream::new(data));
    let (reader, feed) = pipe::reader(data, CancellationToken::new());
    let thread = pipe::thread(move || Ok(read(reader))).map_err(problem::failed)?;
    let reading = async { tokio::join!(thread, feed).0.map_err(problem::failed)? };
    let forwarding = async move {
        let mut bytes = 0;
        loop {
            match next(incoming).await? {
                Content::Data(chunk) => {
                    bytes += chunk.len() as u64;
                    // A thread that has stopped reading returns its own result.
                    let _ = chunks.send(Ok(chunk)).await;
                }
                Content::End(_) => return Ok(bytes),
                _ => return Err(unexpected()),
            }
        }
    };
    tokio::try_join!(reading, forwarding)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_wire::standby::{Commit, End};

    async fn read(last: Option<Content>) -> Result<(String, u64)> {
        let contents = [Content::Data("ab".into()), Content::Data("c".into())]
            .into_iter()
            .chain(last);
        let mut incoming = futures_util::stream::iter(contents.map(frame).map(Ok));
        read_data(&mut incoming, |reader| {
            std::io::read_to_string(reader).map_err(problem::failed)
        })
        .await
    }

    #[tokio::test]
    async fn data_counts_only_with_its_end() {
        assert_eq!(read(Some(Content::End(End {}))).await, Ok(("abc".into(), 3)));
        assert_eq!(read(None).await, Err(closed()));
        assert_eq!(
            read(Some(Content::Commit(Commit::default()))).await,
            Err(unexpected())
        );
    }
}
