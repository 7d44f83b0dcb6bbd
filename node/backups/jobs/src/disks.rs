//! Keeps what a lost mount had covered out of the backups. Unlike a replica, a plain container starts without its disk, and
//! fills the mount point.

use crate::error::Result;
use crate::{Jobs, contents};
use shoal_api_types::backup::{BackupJob, FailureKind, JobError, JobReport};

impl Jobs {
    /// For the host paths whose files are saved. One that was never saved is only left out.
    pub(crate) async fn check_disks(&self, job: &mut BackupJob, report: &mut JobReport) -> Result<()> {
        let new = contents::new_paths(job);
        let paths = Vec::from_iter(job.volumes.keys().filter(|name| name.starts_with('/')).cloned());
        for path in paths {
            match self.check_disk(&path, job.reset).await {
                Err(error) if new.contains(&path) => {
                    let why = format!(
                        "{error}: to accept it, run `shoal backup run --reset {}`",
                        job.host
                    );
                    contents::leave_out(job, report, path, why);
                }
                result => result?,
            }
        }
        Ok(())
    }

    pub(crate) async fn check_dumped_disks(&self, job: &BackupJob) -> Result<()> {
        for path in &job.dumped_paths {
            self.check_disk(path, job.reset).await?;
        }
        Ok(())
    }

    /// The mount point that makes a host path show other files than those of its backups.
    pub async fn changed_mount(&self, path: &str) -> Option<String> {
        self.engine.volumes.changed_mount(path).await
    }

    /// The mount points of the dead disks that have containers' host folders.
    pub async fn failed_disks(&self) -> Vec<String> {
        Vec::from_iter(self.engine.volumes.failed_disks().await)
    }

    async fn check_disk(&self, path: &str, reset: bool) -> Result<()> {
        let Some(point) = self.changed_mount(path).await else {
            return Ok(());
        };
        if reset {
            self.engine.volumes.accept(path).await;
            return Ok(());
        }
        let why = format!(
            "host path {path} shows other files than before, because the mount at {point} has changed (check that its disk is mounted)"
        );
        Err(JobError::new(FailureKind::Discontinued, why))
    }
}
