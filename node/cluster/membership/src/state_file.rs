//! The files of this node's membership in a cluster, besides its certificates and its Raft log.

use crate::SwarmError;
use serde::{Deserialize, Serialize};
use shoal_api_backend::Error;
use shoal_node_agent::ManagerPeer;
use shoal_node_os::file;
use shoal_raft_objects::RaftId;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Bytes that a small log needs when it is opened.
const FREE_BYTES_MIN: u64 = 16 << 20;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Saved {
    /// `ip:port` to listen on when this node is a manager.
    pub listen_addr: String,
    /// `ip:port` under which the others reach it.
    pub advertise_addr: String,
    /// `--advertise-addr` as given: an address, an interface, or empty. It is evaluated again when the host's addresses
    /// change. `None` in a file of 0.1.0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advertise_asked: Option<String>,
    pub data_path_addr: String,
    /// The interface on which each of these addresses was seen last. Those that never were this host's are absent.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub interfaces: BTreeMap<IpAddr, String>,
    /// Set once Raft has admitted this manager; cleared when it stops being one.
    pub raft_id: Option<RaftId>,
    /// Managers at the time of joining: the first to contact.
    pub managers: Vec<(String, String)>,
    /// The reason why this node was removed from its cluster, for `docker info`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removed: Option<String>,
}

impl Saved {
    pub fn known_managers(&self) -> Vec<ManagerPeer> {
        let known = self.managers.iter().map(|(node, addr)| ManagerPeer {
            node: node.as_str().into(),
            addr: addr.clone(),
            hostname: String::new(),
        });
        known.collect()
    }
}

/// The cluster's directory below the data root.
#[derive(Clone, Debug)]
pub(crate) struct Home {
    root: PathBuf,
}

/// Whether the node whose state is in `dir` is in a cluster.
pub fn is_member(dir: &Path) -> bool {
    Home::new(dir.to_owned()).file().exists()
}

impl Home {
    pub fn new(root: PathBuf) -> Self {
        Self { root }
    }

    pub fn certificates(&self) -> PathBuf {
        self.root.join("certificates")
    }

    pub fn raft(&self) -> PathBuf {
        self.root.join("raft")
    }

    /// The last damaged log that was replaced.
    pub fn damaged_raft(&self) -> PathBuf {
        self.root.join("raft.damaged")
    }

    /// Only after a quorum has removed the log's owner from Raft. It may be repeated.
    pub fn set_raft_aside(&self) -> Result<(), SwarmError> {
        let path = self.raft();
        if self.is_raft_set_aside() {
            return Ok(());
        }
        self.remove_damaged_raft()?;
        file::rename(&path, &self.damaged_raft()).map_err(|source| SwarmError::File { path, source })
    }

    /// No log has followed the damaged one yet.
    pub fn is_raft_set_aside(&self) -> bool {
        !self.raft().exists() && self.damaged_raft().exists()
    }

    pub fn remove_damaged_raft(&self) -> Result<(), SwarmError> {
        remove(&self.damaged_raft())
    }

    /// Where a recovery writes the log of the manager `id`. It counts once the state file names that id.
    pub fn next_raft(&self, id: RaftId) -> PathBuf {
        self.next_rafts().join(id.0.to_string())
    }

    fn next_rafts(&self) -> PathBuf {
        self.root.join("raft.next")
    }

    /// Makes the directories of a recovery's log survive a power cut.
    pub fn sync_next_raft(&self, id: RaftId) -> Result<(), SwarmError> {
        for path in [self.next_raft(id), self.next_rafts(), self.root.clone()] {
            file::sync_directory(&path).map_err(|source| SwarmError::File { path, source })?;
        }
        Ok(())
    }

    /// Puts a recovery's log in place if it belongs to the manager `id`, and removes it if not.
    pub fn adopt_next_raft(&self, id: RaftId) -> Result<(), SwarmError> {
        let path = self.next_raft(id);
        let failed = |source| SwarmError::File {
            path: path.clone(),
            source,
        };
        if path.try_exists().map_err(failed)? {
            self.remove_raft()?;
            file::rename(&path, &self.raft()).map_err(failed)?;
        }
        remove(&self.next_rafts())
    }

    pub fn agent(&self) -> PathBuf {
        self.root.join("agent")
    }

    fn file(&self) -> PathBuf {
        self.root.join("state.json")
    }

    pub fn load(&self) -> Result<Option<Saved>, SwarmError> {
        let path = self.file();
        match fs::read(&path) {
            Ok(bytes) => serde_json::from_slice(&bytes)
                .map(Some)
                .map_err(|e| SwarmError::State { path, source: e }),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(SwarmError::File { path, source }),
        }
    }

    /// Durable when it returns.
    pub fn save(&self, saved: &Saved) -> Result<(), SwarmError> {
        let path = self.file();
        let text = serde_json::to_vec(saved).map_err(|e| SwarmError::State {
            path: path.clone(),
            source: e,
        })?;
        self.create()
            .and_then(|()| file::replace(&path, &text, 0o600))
            .map_err(|source| SwarmError::File { path, source })
    }

    pub fn create(&self) -> io::Result<()> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.root)
    }

    /// The disk has enough space to reopen the log: RocksDB writes some megabytes then, and a snapshot may follow.
    pub fn has_space(&self) -> bool {
        let dir = self.raft().join("db");
        let files = fs::read_dir(&dir).into_iter().flatten().flatten();
        let used: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        // If `statvfs` fails, the next write reports the error.
        rustix::fs::statvfs(&dir).map_or(true, |s| {
            s.f_bavail.saturating_mul(s.f_frsize) >= used.max(FREE_BYTES_MIN)
        })
    }

    /// Not even root has the space of [`Self::has_space`]. ext4 counts up to 16 MiB as free that no user can take.
    pub fn is_full(&self) -> bool {
        let free = rustix::fs::statvfs(&self.root).map(|s| s.f_bfree.saturating_mul(s.f_frsize));
        !self.has_space() && free.is_ok_and(|free| free < 2 * FREE_BYTES_MIN)
    }

    /// Removes the Raft log, after a demotion or before joining with a new Raft id.
    pub fn remove_raft(&self) -> Result<(), SwarmError> {
        remove(&self.raft())
    }

    /// Removes everything. The state file goes first: without it the next start ignores the rest.
    pub fn clear(&self) -> Result<(), SwarmError> {
        let path = self.file();
        file::remove(&path).map_err(|source| SwarmError::File { path, source })?;
        remove(&self.root)
    }
}

/// Files are written and synced away from the runtime's threads.
pub(crate) async fn blocking<T, E>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, SwarmError>
where
    T: Send + 'static,
    E: Into<SwarmError> + Send + 'static,
{
    match shoal_node_spawn::spawn_blocking(work).await {
        Ok(done) => done.map_err(Into::into),
        Err(error) => Err(Error::system(format!("could not write the swarm's files: {error}")).into()),
    }
}

fn remove(path: &Path) -> Result<(), SwarmError> {
    file::remove_directory(path).map_err(|source| SwarmError::File {
        path: path.to_owned(),
        source,
    })
}
