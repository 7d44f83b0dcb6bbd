//! Sends jobs to nodes, and ends those that this node may no longer run.

use crate::Scheduler;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{FailureKind, Job, JobError, JobReport, Operation, Source, StoredSnapshot};
use shoal_node_core_backup::target::{is_directory, repository};
use shoal_raft_objects::BackupTarget;
use std::time::Duration;

const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// Nodes that are tried for a job that can run anywhere.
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

    /// Runs a job that needs no volume, on the source's node if possible. Also returns the node's id.
    pub(crate) async fn run_anywhere(
        &self,
        target: &BackupTarget,
        source: &Source,
        operation: Operation,
    ) -> Result<(JobReport, String), JobError> {
        let job = Job {
            repository: repository(target, &source.repository),
            operation,
        };
        let (mut nodes, mut first_error) = (self.nodes(), None);
        nodes.sort_by_key(|node| (node.down, node.id != source.subject.node_id));
        for node in nodes.into_iter().take(ATTEMPTS_MAX) {
            match self.jobs.run_on(&node.id, job.clone()).await {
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
        match self.run_anywhere(target, source, Operation::Snapshots).await {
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
