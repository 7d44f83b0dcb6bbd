//! The files in which a single host keeps what a swarm keeps in Raft.
//!
//! `swarm init` moves their contents into the new swarm, and its last manager gets them back if its containers have backups.
//! After `swarm join` they are unused until the node leaves.

use crate::state_file::blocking;
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{PauseReason, SourceKind};
use shoal_node_manager::{Stored, difference};
use shoal_node_os::file;
use shoal_raft_consensus::State;
use shoal_raft_objects::{BackupSource, BackupTarget, Cluster, NodeId, Webhook, Write};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;

const FILE_BYTES_MAX: u64 = 64 << 20;

pub trait HostStored: Stored + Serialize + DeserializeOwned {
    fn file(files: &HostFiles) -> &HostFile<Self>;
    /// The object as a swarm that is restored from a backup gets it.
    fn restored(self) -> Self {
        self
    }
    /// Follows the host's change of id. A single host's is empty.
    fn change_node(&mut self, _old: &str, _new: &str) {}
}

impl HostStored for Webhook {
    fn file(files: &HostFiles) -> &HostFile<Self> {
        &files.webhooks
    }
}

impl HostStored for BackupTarget {
    fn file(files: &HostFiles) -> &HostFile<Self> {
        &files.backup_targets
    }

    /// The original swarm may still be writing to it.
    fn restored(self) -> Self {
        Self {
            paused: Some(PauseReason::Restored),
            ..self
        }
    }
}

impl HostStored for BackupSource {
    fn file(files: &HostFiles) -> &HostFile<Self> {
        &files.backup_sources
    }

    fn restored(self) -> Self {
        Self {
            source: shoal_node_core_backup::continuity::recovered(self.source),
            ..self
        }
    }

    /// Only the id shows that a removed container's host folders are this node's. One that awaits a restore was another host's.
    fn change_node(&mut self, old: &str, new: &str) {
        let subject = &mut self.source.subject;
        if subject.kind == SourceKind::Container && subject.node_id == old && !self.source.awaits_restore {
            subject.node_id = new.into();
        }
    }
}

pub struct HostFiles {
    webhooks: HostFile<Webhook>,
    backup_targets: HostFile<BackupTarget>,
    backup_sources: HostFile<BackupSource>,
}

impl HostFiles {
    /// They are in the same directory as `sibling`.
    pub(super) fn open(sibling: &Path) -> Self {
        Self {
            webhooks: HostFile::open(sibling.with_file_name("webhooks.json")),
            backup_targets: HostFile::open(sibling.with_file_name("backup-targets.json")),
            backup_sources: HostFile::open(sibling.with_file_name("backup-sources.json")),
        }
    }

    /// The writes that add their contents to a new cluster. A restored object of the same name wins.
    pub(super) fn copy_into(&self, cluster: &mut Cluster, node: &NodeId, restored: &State) -> Vec<Write> {
        let mut writes = self.webhooks.copy_into(cluster, node, restored);
        writes.extend(self.backup_targets.copy_into(cluster, node, restored));
        writes.extend(self.backup_sources.copy_into(cluster, node, restored));
        writes
    }

    /// Call it once the new cluster has their contents.
    pub(super) fn clear(&self) {
        self.webhooks.clear();
        self.backup_targets.clear();
        self.backup_sources.clear();
    }

    /// Call it before the last manager leaves, so that the backups of its plain containers do not end with the swarm.
    pub(super) async fn take_back(&self, state: &State, node: &NodeId) -> Result<bool> {
        let subjects = || {
            let all = state.backup_sources().iter();
            all.map(|record| &record.source.subject)
        };
        if !subjects()
            .any(|subject| subject.kind == SourceKind::Container && subject.node_id == node.as_str())
        {
            return Ok(false);
        }
        // The host's backups would supersede the state from which such a swarm can be recovered.
        let is_recoverable = state.nodes().len() > 1
            || !state.services().is_empty()
            || subjects().any(|subject| subject.kind == SourceKind::Service);
        let pause = |target: &mut BackupTarget| {
            target.paused = target.paused.or(is_recoverable.then_some(PauseReason::Existing));
        };
        self.webhooks.take_back(state, |_| ()).await?;
        let disown = |record: &mut BackupSource| record.change_node(node.as_str(), "");
        self.backup_sources.take_back(state, disown).await?;
        self.backup_targets.take_back(state, pause).await?;
        Ok(true)
    }

    /// Call it once the host has joined a swarm.
    pub(super) fn set_aside(&self) {
        if !self.webhooks.cached.borrow().is_empty() {
            tracing::warn!(
                "this host's webhooks are not used in a swarm; add them again with \"shoal notify add\""
            );
        }
        // The swarm may take them over, so the host must not write to them again when it leaves.
        let paused = |target: &Arc<BackupTarget>| BackupTarget {
            paused: Some(PauseReason::Existing),
            ..BackupTarget::clone(target)
        };
        let targets: Vec<_> = self.backup_targets.cached.borrow().iter().map(paused).collect();
        if !targets.is_empty() {
            if let Err(error) = self.backup_targets.save(targets) {
                tracing::error!(%error, "could not pause this host's backup targets");
            }
            tracing::warn!(
                "this host's backup targets are not used in a swarm; add them again with \"shoal backup target add\""
            );
        }
    }
}

#[derive(Clone)]
pub struct HostFile<T> {
    path: PathBuf,
    /// The file's contents.
    pub(super) cached: watch::Sender<Vec<Arc<T>>>,
}

impl<T: HostStored> HostFile<T> {
    fn open(path: PathBuf) -> Self {
        let host = Self {
            path,
            cached: watch::Sender::default(),
        };
        match host.load() {
            Ok(all) => host.cache(all),
            Err(error) => tracing::error!(%error, "ignoring a file of webhooks or backups"),
        }
        host
    }

    fn copy_into(&self, cluster: &mut Cluster, node: &NodeId, restored: &State) -> Vec<Write> {
        let (cached, table) = (self.cached.borrow(), T::table(restored));
        for own in cached.iter() {
            cluster.required_levels.managers = cluster.required_levels.managers.max(own.feature().0);
        }
        let new = cached
            .iter()
            .filter(|own| table.named(own.name()).next().is_none())
            .map(|own| {
                let mut own = T::clone(own);
                own.change_node("", node.as_str());
                own
            });
        let old = table.iter().map(|old| T::clone(old).restored());
        difference(restored, old.chain(new).collect())
    }

    /// The swarm's object of the same name wins.
    async fn take_back(&self, state: &State, change: impl Fn(&mut T)) -> Result<()> {
        let table = T::table(state);
        let mut all: Vec<T> = table.iter().map(|row| T::clone(row)).collect();
        all.iter_mut().for_each(change);
        let own = self.load()?.into_iter();
        all.extend(own.filter(|own| table.named(own.name()).next().is_none()));
        let file = self.clone();
        Ok(blocking(move || file.save(all)).await?)
    }

    fn clear(&self) {
        if !self.cached.send_replace(Vec::new()).is_empty()
            && let Err(error) = file::remove(&self.path)
        {
            tracing::error!(%error, path = %self.path.display(), "could not remove a file that the swarm has taken over");
        }
    }

    fn cache(&self, all: Vec<T>) {
        self.cached.send_replace(all.into_iter().map(Arc::new).collect());
    }

    pub(super) fn load(&self) -> Result<Vec<T>> {
        let read = || match file::read(&self.path, FILE_BYTES_MAX)? {
            // The parser's message may quote a URL or a key.
            Some(bytes) => {
                serde_json::from_slice(&bytes).map_err(|_| io::Error::other("it is damaged; remove it"))
            }
            None => Ok(Vec::new()),
        };
        read().map_err(|e| Error::internal(e).context(format!("could not read {}", self.path.display())))
    }

    pub(super) fn save(&self, all: Vec<T>) -> Result<()> {
        let written = file::replace(
            &self.path,
            &serde_json::to_vec(&all).map_err(Error::internal)?,
            0o600,
        );
        written
            .map_err(|e| Error::internal(e).context(format!("could not write {}", self.path.display())))?;
        self.cache(all);
        Ok(())
    }
}
