//! Sends jobs to the nodes that may have their keys, and ends those that this node may no longer run.

use crate::Scheduler;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{
    FailureKind, Job, JobError, JobReport, Operation, Repository, Source, StoredSnapshot,
};
use shoal_node_core_backup::target::{is_directory, repository};
use shoal_node_core_cluster::keys::{Key, may_receive};
use shoal_raft_objects::BackupTarget;
use std::time::Duration;

const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// Nodes that are tried for one job.
pub(crate) const ATTEMPTS_MAX: usize = 5;

impl Scheduler {
    /// Cancels `work` when the target is paused or removed, or another manager takes over.
    pub(crate) async fn while_writable<T>(
        &self,
        target: &BackupTarget,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let name = &target.name;
        let interruption = async {
            loop {
                let all = self.swarm.known::<BackupTarget>().unwrap_or_default();
                match all.iter().find(|other| other.name == *name) {
                    _ if !self.leads() => return "the leader has changed: try again".to_owned(),
                    Some(stored) if stored.paused.is_some() => {
                        return format!("target {name} is paused: continue with `shoal backup resume`");
                    }
                    Some(stored) if stored.url == target.url => tokio::time::sleep(WATCH_INTERVAL).await,
                    _ => return format!("target {name} was changed or removed"),
                }
            }
        };
        tokio::select! {
            biased;
            why = interruption => Err(Error::conflict(why)),
            result = work => result,
        }
    }

    /// The repository with its keys, if `node` may receive them. Each job that can leave this node gets them here.
    pub(crate) fn keys_for(
        &self,
        node: &str,
        target: &BackupTarget,
        key: Key<'_>,
    ) -> Result<Repository, JobError> {
        let state = self
            .state()
            .map_err(|error| JobError::new(FailureKind::Node, error.message))?;
        let is_allowed = state
            .as_ref()
            .is_none_or(|state| may_receive(state, &node.into(), key));
        let message = match (key, state.as_ref().and_then(|state| state.node(&node.into()))) {
            (Key::Backup(source) | Key::Restore { source, .. }, _) if is_allowed => {
                return Ok(repository(target, &source.repository));
            }
            (_, None) => format!("node {node} is not in the cluster"),
            (Key::Restore { source, .. }, Some(node)) => format!(
                "{0} is a restricted worker, and would receive the password of all backups in {1}: allow that with --node {0}, \
                 or name another node",
                node.display_name(),
                source.repository
            ),
            (_, Some(node)) => format!(
                "{} is a restricted worker, and the managers have not placed this data there: run it there once, or remove \
                 that node's volume of the same name",
                node.display_name()
            ),
        };
        Err(JobError::new(FailureKind::Node, message))
    }

    /// Runs a job that needs no volume, on the source's node if possible and else on a manager. Also returns the node's id.
    pub(crate) async fn run_on_repository(
        &self,
        target: &BackupTarget,
        source: &Source,
        operation: Operation,
    ) -> Result<(JobReport, String), JobError> {
        let (mut nodes, mut first_error) = (self.nodes(), None);
        nodes.retain(|node| self.keys_for(&node.id, target, Key::Backup(source)).is_ok());
        nodes.sort_by_cached_key(|node| {
            (
                node.down,
                self.has_hung_disk(&node.id),
                node.id != source.subject.node_id,
            )
        });
        for node in nodes.into_iter().take(ATTEMPTS_MAX) {
            let job = Job {
                repository: self.keys_for(&node.id, target, Key::Backup(source))?,
                operation: operation.clone(),
            };
            match self.jobs.run_on(&node.id, job).await {
                Err(error) if error.kind == FailureKind::Node || is_unequipped(&error, target) => {
                    first_error = first_error.or(Some(error))
                }
                result => return Ok((result?, node.id)),
            }
        }
        Err(first_error.unwrap_or_else(|| JobError::new(FailureKind::Node, "no node is available")))
    }

    /// All snapshots in the source's repository, and a node that can read them.
    pub(crate) async fn list(
        &self,
        target: &BackupTarget,
        source: &Source,
    ) -> Result<(Vec<StoredSnapshot>, String), JobError> {
        match self.run_on_repository(target, source, Operation::Snapshots).await {
            Ok((report, node)) => Ok((report.snapshots, node)),
            // The first backup creates the repository.
            Err(error) if error.kind == FailureKind::Damaged && source.last.is_none() => {
                Ok(Default::default())
            }
            Err(error) => Err(error),
        }
    }
}

/// Whether the node lacks restic or the target's directory, so that another node may succeed.
pub(crate) fn is_unequipped(error: &JobError, target: &BackupTarget) -> bool {
    error.kind == FailureKind::Restic || (error.kind == FailureKind::Target && is_directory(&target.url))
}
