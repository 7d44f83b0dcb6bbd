//! The durable record of each unfinished move that this node conducts. A phase is saved before its first action.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use shoal_api_backend::{ClusterNode, Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::container::RestartPolicy;
use shoal_api_types::volume::Volume;
use shoal_node_os::file;
use std::collections::HashSet;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const RECORD_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Phase {
    /// The target gets volumes and the copy. The original is untouched.
    #[default]
    Preparing,
    /// The original loses its restart policy and stops.
    Stopping,
    Copying,
    /// The copy is complete and durable, and may have been started. From here on the move is finished, not undone.
    Copied,
    /// The target refused to rename or start the copy.
    Refused,
    /// The copy has taken over. Only the original is left to remove.
    Started,
    /// The original is as it was before. Only the copy is left to remove.
    Restored,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    pub phase: Phase,
    pub source: Node,
    pub target: Node,
    /// The original's ID.
    pub original: String,
    pub name: String,
    pub hostname: String,
    pub restart_policy: RestartPolicy,
    pub was_running: bool,
    /// When the original's last run began. Another value later means that a user has started it.
    pub started_at: Timestamp,
    pub keep: bool,
    /// The copy's ID, once it is known.
    pub copy: Option<String>,
    /// The original's volumes whose data is copied.
    pub source_volumes: Vec<Volume>,
    /// The volumes that were created on the target for that data.
    pub target_volumes: Vec<Volume>,
    /// The volume that is being created there, with the time of the request as `created_at`.
    pub requested_volume: Option<Volume>,
}

impl Record {
    /// The copy's name until it is complete. It also keeps a second move to the same node out.
    pub fn interim_name(&self) -> String {
        super::survey::interim_name(&self.name)
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Node {
    pub id: String,
    pub name: String,
}

impl From<&ClusterNode> for Node {
    fn from(node: &ClusterNode) -> Self {
        Self {
            id: node.id.clone(),
            name: node.name.clone(),
        }
    }
}

impl From<&Node> for ClusterNode {
    fn from(node: &Node) -> Self {
        Self {
            id: node.id.clone(),
            name: node.name.clone(),
            down: false,
        }
    }
}

/// One file per move, named after the original. The directory is created with the first move.
#[derive(Clone)]
pub(crate) struct Journal {
    dir: PathBuf,
    claimed: Arc<Mutex<HashSet<String>>>,
}

/// The exclusive right to move one container.
pub(super) struct Entry {
    journal: Journal,
    id: String,
}

impl Journal {
    pub fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            claimed: Arc::default(),
        }
    }

    pub(super) fn claim(&self, id: &str) -> Result<Entry> {
        // The ID comes from another node and becomes a file name.
        if id.is_empty() || !id.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(Error::system(format!("invalid container ID {id:?}")));
        }
        if !self.claimed.lock().insert(id.to_owned()) {
            return Err(Error::conflict(
                "an earlier move of this container is still in progress",
            ));
        }
        Ok(Entry {
            journal: self.clone(),
            id: id.to_owned(),
        })
    }

    /// The moves that an earlier run of the daemon left unfinished.
    pub(super) fn unfinished(&self) -> Vec<(Entry, Record)> {
        let mut found = Vec::new();
        for file in std::fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let path = file.path();
            if file::is_draft(&file.file_name()) {
                let _ = file::remove(&path);
                continue;
            }
            match read(&path) {
                Ok(record) => found.extend(self.claim(&record.original).ok().zip(Some(record))),
                Err(error) => {
                    tracing::error!(path = %path.display(), %error, "could not read the record of an unfinished container move")
                }
            }
        }
        found
    }
}

impl Entry {
    pub async fn save(&self, record: &Record) -> Result<()> {
        let record = record.clone();
        self.change(move |dir, path| {
            if !dir.exists() {
                std::fs::DirBuilder::new()
                    .recursive(true)
                    .mode(0o700)
                    .create(dir)?;
                dir.parent().map_or(Ok(()), file::sync_directory)?;
            }
            file::replace(path, &serde_json::to_vec(&record)?, 0o600)
        })
        .await
    }

    pub async fn remove(&self) -> Result<()> {
        self.change(|dir, path| file::remove(path).and_then(|()| file::sync_directory(dir)))
            .await
    }

    async fn change(&self, work: impl FnOnce(&Path, &Path) -> io::Result<()> + Send + 'static) -> Result<()> {
        let dir = self.journal.dir.clone();
        let path = dir.join(format!("{}.json", self.id));
        let done = shoal_node_spawn::spawn_blocking(move || work(&dir, &path)).await;
        done.unwrap_or_else(|panic| Err(panic.into())).map_err(|error| {
            let dir = self.journal.dir.display();
            Error::system(format!("could not record the move in {dir}: {error}"))
        })
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.journal.claimed.lock().remove(&self.id);
    }
}

fn read(path: &Path) -> io::Result<Record> {
    Ok(serde_json::from_slice(
        &file::read(path, RECORD_BYTES_MAX)?.unwrap_or_default(),
    )?)
}
