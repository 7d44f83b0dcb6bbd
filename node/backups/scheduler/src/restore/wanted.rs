//! Whether a restore is still wanted. Without that check, it could replace the live data hours after its user has given up.

use super::Order;
use super::running::Stage;
use super::switch::POLL_INTERVAL;
use crate::progress::Progress;
use shoal_api_backend::Result;
use tokio::time::timeout;

impl Order {
    pub(super) fn check_wanted(&self, progress: &Progress) -> Result<()> {
        self.proceed(Stage::Waiting, progress)
    }

    /// Precedes each step that stops a service or changes what is live. After the first, the restore outlasts its client.
    pub(super) fn begin_change(&self, progress: &Progress) -> Result<()> {
        self.proceed(Stage::Changing, progress)
    }

    /// Drops `work`, which must change nothing, once the restore is no longer wanted.
    pub(super) async fn while_wanted<T>(
        &self,
        progress: &Progress,
        work: impl Future<Output = T>,
    ) -> Result<T> {
        let mut work = Box::pin(work);
        loop {
            self.check_wanted(progress)?;
            if let Ok(result) = timeout(POLL_INTERVAL, &mut work).await {
                return Ok(result);
            }
        }
    }

    fn proceed(&self, stage: Stage, progress: &Progress) -> Result<()> {
        let Some(running) = &self.running else {
            return Ok(());
        };
        let result = running.proceed(stage, self.stops() && progress.has_lost_client());
        result.inspect_err(|error| tracing::warn!(source = self.request.name, %error, "gave up a restore"))
    }
}
