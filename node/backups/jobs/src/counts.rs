//! Counts the backups of each volume and host folder on its own disk, so that an earlier image of that disk supersedes no newer snapshot.

use crate::Jobs;
use crate::error::{Result, blocking, failed};
use shoal_api_types::backup::{BackupJob, JobReport};
use shoal_node_core_backup::serials;

impl Jobs {
    pub(crate) async fn check_not_reverted(&self, job: &BackupJob) -> Result<()> {
        let (table, mut required) = (self.engine.volumes.table().clone(), job.counts.clone());
        required.retain(|name, _| job.volumes.contains_key(name));
        let reverted = blocking(move || Ok(table.find_reverted(&required))).await?;
        reverted.map_or(Ok(()), |name| Err(serials::reverted(&name)))
    }

    /// A saved snapshot is good even if it cannot be counted.
    pub(crate) async fn count_backup(&self, result: &mut Result<JobReport>) {
        let Ok(report) = result else { return };
        for name in Vec::from_iter(report.identities.keys().cloned()) {
            let (table, volume) = (self.engine.volumes.table().clone(), name.clone());
            match blocking(move || table.count_backup(&volume).map_err(failed("save the count"))).await {
                Ok(count) => report.counts.extend(count.map(|count| (name, count))),
                Err(error) => tracing::warn!(volume = name, %error, "could not count a backup"),
            }
        }
    }
}
