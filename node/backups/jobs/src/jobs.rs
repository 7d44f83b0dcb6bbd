//! Runs a job on this node.

use crate::error::Result;
use crate::protected::ProtectedFile;
use shoal_api_types::backup::{FailureKind, Job, JobError, JobReport, Operation, Repository, StoredSnapshot};
use shoal_node_drivers_restic::{Restic, Session};
use shoal_node_engine::Engine;
use shoal_node_membership::Swarm;
use shoal_node_points::Points;
use std::path::Path;
use std::sync::Arc;

#[derive(Clone)]
pub struct Jobs {
    pub(crate) engine: Arc<Engine>,
    pub(crate) points: Points,
    pub(crate) swarm: Swarm,
    pub(crate) restic: Restic,
    pub(crate) protected: ProtectedFile,
}

impl Jobs {
    /// `proxies` are the daemon's for HTTP and HTTPS, and their exceptions.
    pub fn new(
        engine: &Engine,
        points: Points,
        swarm: Swarm,
        data_root: &Path,
        exec_root: &Path,
        proxies: [String; 3],
    ) -> Self {
        let mut restic = Restic::new(data_root.join("tmp"), proxies);
        restic.spare_tmp = Some(exec_root.to_owned());
        Self {
            engine: Arc::new(engine.clone()),
            points,
            swarm,
            restic,
            protected: ProtectedFile::open(data_root),
        }
    }

    /// Of this node's restic. Fails if that is missing or too old.
    pub async fn version(&self) -> Result<String> {
        self.restic.version().await
    }

    pub(crate) async fn run(&self, job: Job) -> Result<JobReport> {
        let mut report = JobReport::default();
        let session = self.session(&job.repository);
        match job.operation {
            Operation::Version => report.restic_version = self.version().await?,
            Operation::Backup(backup) => {
                report = self
                    .back_up(vec![(job.repository.clone(), backup)])
                    .await
                    .remove(0)?
            }
            Operation::BackupAll(all) => report.parts = self.back_up(all).await,
            Operation::Snapshots => report.snapshots = session.await?.snapshots().await?,
            Operation::Forget { ids, prune } => session.await?.forget(&ids, prune).await?,
            Operation::Check { subset } => session.await?.check(&subset).await?,
            Operation::RepairData => session.await?.repair_data().await?,
            Operation::RepairSnapshots => session.await?.repair_snapshots().await?,
            Operation::Identify { names } => {
                let table = self.engine.volumes.table().clone();
                let identify = move |name: String| {
                    let found = match name.starts_with('/') {
                        true => Some(table.open_folder(&name).ok()??.identity()).filter(|found| found.filled),
                        false => table.identity(&name).ok(),
                    };
                    Some((found?, table.count_of(&name), name))
                };
                let all = move || Ok(Vec::from_iter(names.into_iter().filter_map(identify)));
                for (identity, count, name) in crate::error::blocking(all).await? {
                    report.counts.extend(count.map(|count| (name.clone(), count)));
                    report.identities.insert(name, identity);
                }
            }
            Operation::Protected { node_id, names } => self.protected.update(node_id, names).await?,
            Operation::Restore {
                snapshot,
                force,
                volumes,
                stack,
            } => {
                report =
                    Box::pin(self.restore_at_once(&job.repository, &snapshot, volumes, stack, force)).await?;
            }
            Operation::Versions(step) => {
                report = Box::pin(self.run_version_job(&job.repository, step)).await?
            }
            Operation::ReadDump { .. } | Operation::Read { .. } => {
                return Err(JobError::new(FailureKind::Other, "a dump is read as a stream"));
            }
        }
        Ok(report)
    }

    pub(crate) async fn session(&self, repository: &Repository) -> Result<Session> {
        Session::new(&self.restic, repository).await
    }
}

/// The complete snapshot whose id begins with `id`, or the newest if that is empty.
pub(crate) fn find(mut all: Vec<StoredSnapshot>, id: &str) -> Result<StoredSnapshot> {
    all.retain(|snapshot| snapshot.complete && snapshot.id.starts_with(id));
    let message = match all.pop() {
        Some(snapshot) if id.is_empty() || all.is_empty() => return Ok(snapshot),
        Some(_) => format!("several snapshots begin with {id}: give more of the id"),
        None => format!("the repository has no complete snapshot {id:.64}"),
    };
    Err(JobError::new(FailureKind::Config, message.trim_end()))
}
