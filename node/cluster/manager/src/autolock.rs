//! Keeps a running manager's disk sealed with the cluster's unlock key, or plain if the cluster has none.
//!
//! | change | steps | after a crash between them |
//! |---|---|---|
//! | lock | seal the node's file with the log's key in it; erase `raft/key` | locked; the start erases `raft/key` |
//! | new key | seal the node's file again | |
//! | no lock | write `raft/key`; write the node's file plain | locked; the start erases `raft/key` |

use crate::ledger::Ledger;
use shoal_api_backend::Error;
use shoal_node_drivers_certs::{Files, Lock, UnlockKey, erase};
use shoal_raft_consensus::{DataKey, State};
use shoal_raft_objects::Cluster;
use shoal_raft_objects::cluster::UnlockKeyText;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify};
use tokio_util::sync::CancellationToken;

const RETRY: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub enum AutolockError {
    #[error(transparent)]
    Certificates(#[from] shoal_node_drivers_certs::Error),
    #[error(transparent)]
    LogKey(#[from] shoal_raft_consensus::KeyError),
    #[error("the key of the Raft log is missing: {}", .0.display())]
    NoLogKey(PathBuf),
    #[error("could not write the key files: {0}")]
    Interrupted(#[from] tokio::task::JoinError),
    #[error(transparent)]
    Cluster(#[from] Error),
}

pub struct Autolock {
    files: Files,
    log_key_file: PathBuf,
    /// That of a damaged log which was set aside. It would reveal what the lock protects.
    damaged_key_file: PathBuf,
    /// Asks this node's agent for a new certificate, with a new key.
    renew: Box<dyn Fn() + Send + Sync>,
    /// One change at a time.
    changing: Arc<Mutex<()>>,
    pub(crate) cluster_changed: Arc<Notify>,
}

impl Autolock {
    pub fn new(files: Files, log_dir: &Path, damaged_dir: &Path, renew: Box<dyn Fn() + Send + Sync>) -> Self {
        Self {
            files,
            log_key_file: DataKey::path(log_dir),
            damaged_key_file: DataKey::path(damaged_dir),
            renew,
            changing: Arc::default(),
            cluster_changed: Arc::default(),
        }
    }

    /// Follows the cluster until `stop`. No file is being written when it returns.
    pub async fn run(&self, ledger: &Ledger, stop: &CancellationToken) {
        let follow = async {
            loop {
                match self.converge(ledger).await {
                    Ok(()) => self.cluster_changed.notified().await,
                    Err(error) => {
                        tracing::warn!(%error, "could not apply the swarm's unlock key to this manager; retrying");
                        tokio::time::sleep(RETRY).await;
                    }
                }
            }
        };
        stop.run_until_cancelled(follow).await;
        drop(self.changing.lock().await);
    }

    /// Durable when it returns.
    pub async fn converge(&self, ledger: &Ledger) -> Result<(), AutolockError> {
        let alone = self.changing.clone().lock_owned().await;
        let held = self.files.current_lock().map(|lock| lock.unlock_key);
        let wanted = |state: State| {
            state
                .cluster()
                .map_or_else(|| Ok(held.clone()), |cluster| unlock_key(cluster))
        };
        let left_over = held.is_some() && self.log_key_file.exists();
        if wanted(ledger.state())? == held && !left_over {
            return Ok(());
        }
        // A replica that replays the log passes through keys of the past, and through times without any.
        let key = wanted(ledger.current().await?)?;
        let locks = held.is_none() && key.is_some();
        let (files, log_key_file) = (self.files.clone(), self.log_key_file.clone());
        let damaged_key_file = self.damaged_key_file.clone();
        shoal_node_spawn::spawn_blocking(move || {
            let _alone = alone;
            if key.is_some() && damaged_key_file.exists() {
                erase(&damaged_key_file)?;
            }
            apply(&files, &log_key_file, key)
        })
        .await??;
        if locks {
            // The TLS key has been on the disk in the clear.
            (self.renew)();
        }
        Ok(())
    }
}

fn apply(files: &Files, log_key_file: &Path, key: Option<UnlockKey>) -> Result<(), AutolockError> {
    let log_key = match log_key(files) {
        Some(sealed) => sealed,
        None => {
            DataKey::load(log_key_file)?.ok_or_else(|| AutolockError::NoLogKey(log_key_file.to_owned()))?
        }
    };
    match key {
        Some(key) => {
            files.set_lock(Some(Lock::new(key, log_key.as_bytes())))?;
            erase(log_key_file)?;
        }
        None => {
            log_key.store(log_key_file)?;
            files.set_lock(None)?;
        }
    }
    Ok(())
}

/// The key of a locked manager's log. Other managers' logs have a key file.
pub fn log_key(files: &Files) -> Option<DataKey> {
    files
        .current_lock()
        .map(|lock| DataKey::from_bytes(lock.log_key()))
}

pub fn unlock_key(cluster: &Cluster) -> Result<Option<UnlockKey>, Error> {
    cluster.unlock_key.as_ref().map(|key| parse(&key.0)).transpose()
}

pub fn parse(unlock_key: &str) -> Result<UnlockKey, Error> {
    UnlockKey::parse(unlock_key).map_err(|e| Error::invalid(e.to_string()))
}

/// Gives the cluster the unlock key that its spec calls for: none, the one it has, or a new one.
pub fn set_key(cluster: &mut Cluster, rotate: bool) {
    if !cluster.spec.autolock {
        cluster.unlock_key = None;
    } else if rotate || cluster.unlock_key.is_none() {
        cluster.unlock_key = Some(UnlockKeyText(UnlockKey::generate().text()));
    }
}
