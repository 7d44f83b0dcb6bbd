//! Reports the restores that do not pass through a manager. They outdate the volume's standby copy on another node.

use super::Standbys;
use crate::error::Result;
use async_trait::async_trait;
use std::sync::Arc;

#[async_trait]
pub trait RestoreReports: Send + Sync + 'static {
    /// Returns once no automatic failover can undo the restore of `volume`.
    async fn report(&self, volume: &str) -> Result<()>;
}

impl Standbys {
    pub fn report_restores_to(&self, reports: Arc<dyn RestoreReports>) {
        *self.0.locks.restore_reports.lock() = Some(reports);
    }

    pub(crate) async fn report_restore(&self, volume: &str) -> Result<()> {
        let reports = self.0.locks.restore_reports.lock().clone();
        match reports {
            Some(reports) => reports.report(volume).await,
            None => Ok(()),
        }
    }
}
