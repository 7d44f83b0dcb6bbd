//! `shoal swarm backup` and `shoal swarm restore`.
//!
//! A restored swarm has the objects of the original, but its own id, CA and nodes. So the two never mistake each other's nodes
//! for their own, and a restore can be tried while the original runs.

use super::Swarm;
use crate::error;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::TryStreamExt;
use shoal_api_backend::{BoxStream, Error, RestoreSwarm, Restored, Result};
use shoal_node_core_cluster::recovery;
use shoal_raft_backup as backup;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::io::StreamReader;

/// Encoded records that wait for the client.
const RECORDS_AHEAD: usize = 2;
/// How long the rest of a refused upload is read.
const DRAIN: Duration = Duration::from_secs(5);

impl Swarm {
    /// The state is persistent, so holding one version of it delays no write.
    pub(super) async fn stream_backup(&self, key: &str, stale: bool) -> Result<BoxStream<Result<Bytes>>> {
        let key = parse_key(key)?;
        let membership = self.membership().ok_or_else(|| self.no_membership())?;
        let manager = membership
            .manager()
            .ok_or_else(|| Error::unavailable(error::WORKER))?;
        let state = match stale {
            true => manager.ledger.state(),
            false => manager.ledger.current().await?,
        };
        let state = recovery::without_credentials(state).ok_or_else(|| {
            Error::unavailable("cannot back up the swarm: this manager has not received its state")
        })?;
        tracing::info!(index = state.applied(), "sending a backup of the swarm");
        let (records, stream) = mpsc::channel(RECORDS_AHEAD);
        shoal_node_spawn::spawn_blocking(move || {
            for record in backup::encode(&state, &key) {
                let record = record.map_err(|e| Error::system(format!("cannot back up the swarm: {e}")));
                let failed = record.is_err();
                if records.blocking_send(record.map(Bytes::from)).is_err() || failed {
                    break;
                }
            }
        });
        Ok(Box::pin(ReceiverStream::new(stream)))
    }

    /// The state in a backup.
    pub async fn read_backup(
        key: &str,
        pieces: BoxStream<Result<Bytes>>,
    ) -> Result<shoal_raft_consensus::State> {
        let input = StreamReader::new(pieces.map_err(std::io::Error::other));
        backup::decode(input, &parse_key(key)?)
            .await
            .map_err(Error::internal)
    }

    /// Nothing is written before the whole backup has proved authentic.
    pub(super) async fn restore_cluster(&self, request: RestoreSwarm) -> Result<Restored> {
        let mut input = StreamReader::new(request.backup.map_err(std::io::Error::other));
        let state = async {
            self.check_free()?;
            let state = backup::decode(&mut input, &parse_key(&request.key)?).await;
            state.map_err(|e| Error::invalid(format!("cannot restore the swarm: {e}")))
        };
        let state = state.await;
        // A client that is still sending would see a broken pipe instead of the refusal.
        let _ = tokio::time::timeout(DRAIN, tokio::io::copy(&mut input, &mut tokio::io::sink())).await;
        let state = state?;
        let mut warnings = recovery::lost_labels(&state);
        if !state.backup_targets().is_empty() {
            warnings.push(
                "backups are paused: run `shoal backup resume` if this swarm replaces the original".into(),
            );
        }
        if state.ingress().is_some() {
            warnings.push("certificate orders are paused: run `shoal ingress resume` if this swarm replaces the original".into());
        }
        let node_id = self.start_cluster(request.init, Some(state)).await?;
        Ok(Restored { node_id, warnings })
    }
}

fn parse_key(text: &str) -> Result<backup::Key> {
    let bytes = STANDARD.decode(text).ok();
    let key = bytes.and_then(|bytes| bytes.try_into().ok());
    key.ok_or_else(|| Error::invalid("invalid backup key: expected 32 bytes in base64"))
}
