//! Repairs a damaged repository, in the order of restic's troubleshooting guide. Each step can be repeated.

use crate::{Result, Session, snapshot};
use shoal_api_types::backup::FailureKind;

impl Session {
    /// Afterwards the index lists only readable data, so a backup uploads the rest again. That also heals older snapshots.
    pub async fn repair_data(&self) -> Result<()> {
        self.run_exclusive(&["repair", "index"]).await?;
        let checked = self.run(self.reading(&["check", "--read-data"])).await?;
        match checked.result {
            // A pack that could not be downloaded may be intact.
            Err(error) if error.kind != FailureKind::Damaged => Err(error),
            _ if checked.damaged_packs.is_empty() => Ok(()),
            _ => {
                let mut command = self.writing(&["repair", "packs"])?;
                // restic copies each pack to its working directory.
                command
                    .args(&checked.damaged_packs)
                    .current_dir(self.scratch.path());
                self.output(self.run(command).await?).await.map(drop)
            }
        }
    }

    /// Replaces each snapshot that lacks data with what is left of it.
    pub async fn repair_snapshots(&self) -> Result<()> {
        // With `--forget`, restic would not tag the remains, and they would count as complete.
        self.run_exclusive(&["repair", "snapshots"]).await?;
        let listed = self.run(self.reading(&["snapshots", "--json"])).await?;
        let damaged = snapshot::parse_replaced(&self.output(listed).await?)?;
        self.forget(&damaged, false).await
    }
}
