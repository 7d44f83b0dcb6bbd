//! `shoal backup repair`: drops lost data from the index, uploads it again if the source still has it, and then sets aside the
//! snapshots that remain damaged.

use crate::Scheduler;
use crate::maintain::path;
use crate::progress::{Messages, Progress};
use crate::turns::Work;
use shoal_api_backend::{Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{FailureKind, Operation, Source, SourceKind};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::outcomes::backup_of;
use shoal_node_core_backup::records::share_repository;
use shoal_node_core_backup::retention;
use shoal_raft_objects::BackupTarget;

impl Scheduler {
    pub(crate) async fn repair_now(&self, name: &str) -> Result<Messages> {
        let (this, selected) = (self.clone(), self.repositories(&[name.to_owned()]).await?);
        Ok(Progress::spawn(move |progress| async move {
            let mut results = Vec::new();
            for source in selected {
                let _turn = progress.wait_for(&this.turns, &source, Work::Write).await;
                let target = this.target(&source.target).await?;
                let repair = Box::pin(this.repair_repository(&target, &source, &progress));
                results.push((path(&source), this.while_writable(&target, repair).await));
            }
            progress.conclude("repair", results)?;
            Ok("Repair complete: every listed snapshot can be restored".into())
        }))
    }

    async fn repair_repository(
        &self,
        target: &BackupTarget,
        source: &Source,
        progress: &Progress,
    ) -> Result<()> {
        check_deletable(target)?;
        progress.report(&path(source), "reading all data, and rebuilding the index");
        self.run_repair(target, source, Operation::RepairData).await?;
        self.upload_again(source, progress).await?;

        let (before, _) = self.list(target, source).await.map_err(api_error)?;
        self.run_repair(target, source, Operation::RepairSnapshots)
            .await?;
        let (after, _) = self.list(target, source).await.map_err(api_error)?;
        for lost in before.iter().filter(|old| old.complete && !after.contains(old)) {
            let time = Timestamp::from_unix(lost.time.seconds, 0);
            let warning = format!(
                "WARNING: snapshot {:.8} of {time} has lost data and is no longer listed; `restic snapshots --tag repaired` shows what is left",
                lost.id
            );
            progress.report(&lost.host, warning);
        }
        let fall_back = |stored: &mut Source| {
            let is_gone = |id: &String| after.iter().all(|snapshot| snapshot.id != *id);
            if stored.last.as_ref().is_some_and(|last| is_gone(&last.snapshot)) {
                let newest = retention::good(stored, &after).max_by_key(|snapshot| snapshot.time);
                stored.last = newest.map(backup_of);
            }
        };
        self.update(source, share_repository, fall_back).await?;
        if source.subject.kind == SourceKind::Cluster {
            // An image is saved again only once its damaged snapshot is gone.
            self.upload_again(source, progress).await?;
        }
        let checked = self.check_repository(source, true, progress).await;
        checked.map_err(|error| Error::system(format!("{error}; {}", last_resort(source))))
    }

    async fn run_repair(&self, target: &BackupTarget, source: &Source, step: Operation) -> Result<()> {
        match self.run_on_repository(target, source, step).await {
            Err(error) if error.kind == FailureKind::Damaged => {
                Err(Error::system(format!("{error}; {}", last_resort(source))))
            }
            result => result.map(drop).map_err(api_error),
        }
    }

    /// Backs up all sources of the repository. No snapshot is given up while a backup might still heal it.
    async fn upload_again(&self, of: &Source, progress: &Progress) -> Result<()> {
        let mut all = self.stored_sources().await?;
        all.retain(|source| source.active && share_repository(source, of));
        for source in all {
            progress.report(&source.name, "backing up, to replace the lost data");
            // It also fails after its snapshot, while the repository counts as damaged.
            let result = Box::pin(self.back_up(&source, false, &Progress::default())).await;
            let (stored, _) = self.reload(&source).await?;
            let is_lost = stored
                .failure
                .is_some_and(|failure| failure.kind == FailureKind::Discontinued);
            if stored.last == source.last && source.last.is_some() && !is_lost {
                result.map_err(|error| error.context(format!("could not back up {}", source.name)))?;
            }
        }
        Ok(())
    }
}

pub(crate) fn check_deletable(target: &BackupTarget) -> Result<()> {
    match target.append_only {
        true => Err(Error::conflict(format!(
            "target {0} is append-only: allow deletion there, and run `shoal backup target update --append-only=false {0}`",
            target.name
        ))),
        false => Ok(()),
    }
}

fn last_resort(source: &Source) -> String {
    format!(
        "to start again, move {} out of the target and run `shoal backup run --reset {}/{}`",
        source.repository, source.target, source.name
    )
}
