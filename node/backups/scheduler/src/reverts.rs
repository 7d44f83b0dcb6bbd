//! Reports a reverted server or disk when the daemon starts. The next backup may be a day away, with all its writes on old data.

use crate::Scheduler;
use crate::turns::Work;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{Source, SourceKind};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::serials;
use std::time::Duration;
use tokio::time::sleep;

/// After a boot, the network and the other nodes may come later.
const DELAYS_SECONDS: [u64; 6] = [0, 5, 15, 60, 300, 900];

impl Scheduler {
    pub(crate) async fn report_reverts(&self) {
        let mut open = self.stored_sources().await.unwrap_or_default();
        open.retain(|source| serials::is_unchecked(source, self.started));
        for delay in DELAYS_SECONDS {
            sleep(Duration::from_secs(delay)).await;
            for source in std::mem::take(&mut open) {
                if Box::pin(self.report_revert(&source)).await.is_err() {
                    open.push(source);
                }
            }
        }
    }

    /// Fails if it could not compare.
    async fn report_revert(&self, source: &Source) -> Result<()> {
        let _turn = self.turns.take(source, Work::List).await;
        let (source, target) = self.reload(source).await?;
        if target.paused.is_some() || !serials::is_unchecked(&source, self.started) {
            return Ok(());
        }
        let found = self.identify(&source).await;
        let found = found.ok_or_else(|| Error::unavailable("its node does not respond"))?;
        // A service waits instead, which is a problem of its own.
        let mut error = serials::check_counts(&source, &found)
            .err()
            .filter(|_| source.subject.kind == SourceKind::Container);
        if error.is_none() && source.serial.is_some() {
            let (all, _) = self.list(&target, &source).await.map_err(api_error)?;
            let sources = self.stored_sources().await?;
            error = serials::unknown(&source, &all)
                .filter(|_| !serials::is_data_ahead(&source, &sources, &found))
                .map(serials::refusal);
        }
        // A backup or a restore may have run meanwhile.
        let (now, _) = self.reload(&source).await?;
        let is_same =
            (now.serial, &now.last, &now.identities) == (source.serial, &source.last, &source.identities);
        match error {
            Some(error) if is_same => self.fail(&source, error).await.or(Ok(())),
            Some(_) => Err(Error::unavailable("it has changed")),
            None => Ok(()),
        }
    }
}
