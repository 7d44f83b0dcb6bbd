//! Retention, pruning and checks. On a schedule they follow a good backup, and fail its command only if the repository is damaged.

use crate::progress::{Messages, Progress};
use crate::store::select;
use crate::turns::Work;
use crate::{Scheduler, now};
use futures_util::future::join_all;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{CheckBackups, FailureKind, JobError, Operation, Source, SourceKind};
use shoal_api_types::labels::Retention;
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::outcomes::attempted;
use shoal_node_core_backup::records::{is_same, share_repository};
use shoal_node_core_backup::target::repository;
use shoal_node_core_backup::{history, retention, timing};
use shoal_raft_objects::BackupTarget;

/// Bounds restic's command line. The rest follows after later backups.
const FORGOTTEN_MAX: usize = 1_000;

impl Scheduler {
    /// `source` is the record from before the backup.
    pub(crate) async fn maintain(
        &self,
        source: &Source,
        keep: Retention,
        reset: bool,
        progress: &Progress,
    ) -> Result<()> {
        if reset {
            self.update(source, is_same, history::accept_size).await?;
        }
        let (stored, target) = self.reload(source).await?;
        if let Some(history::Loss {
            what,
            before,
            is_recreated,
            ..
        }) = history::loss(&stored)
        {
            let change = match is_recreated {
                true => "was recreated",
                false => "has lost most of its data or files",
            };
            let warning = format!(
                "WARNING: {what} {change} since snapshot {:.8}, which is kept with all earlier ones: see `shoal status`",
                before.snapshot
            );
            progress.report(&source.name, warning);
        }
        // A backup reuses stored data without looking for it, so only a check shows that the new snapshot is whole.
        let needs_structure = timing::is_structure_check_due(source, now())
            || (progress.is_requested() && source.subject.kind != SourceKind::Cluster);
        // A reset may have replaced a damaged repository.
        let checked = if timing::is_check_due(&stored, now()) || (reset && is_damaged(&stored)) {
            self.check_repository(source, false, progress).await
        } else if needs_structure && !is_damaged(&stored) {
            self.run_check(&target, source, String::new()).await
        } else {
            Ok(())
        };
        if let Err(error) = checked {
            progress.report(
                &source.name,
                format!("WARNING: the check of its repository failed: {error}"),
            );
        }
        let (source, target) = self.reload(source).await?;
        // An old snapshot may then be the only readable one, so none is deleted.
        if is_damaged(&source) {
            return Err(Error::system(format!(
                "its repository is damaged, so the new snapshot may be unreadable too: run `shoal backup repair {}/{}`",
                source.target, source.name
            )));
        }
        let deletes = !target.append_only && !keep.keeps_all();
        let prune = deletes && timing::is_prune_due(&source, now());
        let error = match deletes {
            true => self.expire(&target, &source, keep, prune).await.err(),
            false => None,
        };
        if let Some(error) = &error {
            tracing::warn!(%error, source = source.name, "could not remove old snapshots");
            progress.report(
                &source.name,
                format!("WARNING: could not remove old snapshots: {error}"),
            );
        }
        let record = |stored: &mut Source| {
            if is_same(stored, &source) {
                attempted(&mut stored.retention_failure, error.as_ref(), now());
            }
            if prune && error.is_none() {
                stored.pruned_at = Some(now());
            }
        };
        self.update(&source, share_repository, record).await
    }

    async fn expire(
        &self,
        target: &BackupTarget,
        source: &Source,
        keep: Retention,
        prune: bool,
    ) -> Result<(), JobError> {
        if source.subject.kind == SourceKind::Cluster {
            let mut sources = self
                .stored_sources()
                .await
                .map_err(|error| JobError::new(FailureKind::Node, error.message))?;
            sources.retain(|other| other.target == target.name);
            return self
                .jobs
                .expire_cluster(&repository(target, &source.repository), &sources, prune)
                .await;
        }
        let (listed, _) = self
            .run_on_repository(target, source, Operation::Snapshots)
            .await?;
        let mut ids = retention::expired(source, keep, &listed.snapshots);
        ids.truncate(FORGOTTEN_MAX);
        if prune || !ids.is_empty() {
            self.run_on_repository(target, source, Operation::Forget { ids, prune })
                .await?;
        }
        Ok(())
    }

    /// One source for each existing repository that `names` mean.
    pub(crate) async fn repositories(&self, names: &[String]) -> Result<Vec<Source>> {
        self.discover().await?;
        let mut selected = select(self.stored_sources().await?, names)?;
        selected.retain(|source| source.last.is_some() || source.subject.kind == SourceKind::Cluster);
        selected.sort_by_key(|source| (source.target.clone(), source.repository.clone()));
        selected.dedup_by(|a, b| share_repository(a, b));
        if selected.is_empty() {
            return Err(Error::not_found("there is no backup to check yet"));
        }
        Ok(selected)
    }

    pub(crate) async fn check_now(&self, CheckBackups { names, read_all }: CheckBackups) -> Result<Messages> {
        let (this, selected) = (self.clone(), self.repositories(&names).await?);
        Ok(Progress::spawn(move |progress| async move {
            let (this, progress) = (&this, &progress);
            let check = |source: Source| async move {
                let _turn = progress.wait_for(&this.turns, &source, Work::Check).await;
                (
                    path(&source),
                    this.check_repository(&source, read_all, progress).await,
                )
            };
            progress.conclude("verify", join_all(selected.into_iter().map(check)).await)?;
            Ok("No errors found".into())
        }))
    }

    pub(crate) async fn check_repository(
        &self,
        source: &Source,
        read_all: bool,
        progress: &Progress,
    ) -> Result<()> {
        let (source, target) = self.reload(source).await?;
        // Another sample could miss the damage, and clear the problem.
        let (subset, extent) = match read_all || is_damaged(&source) {
            true => ("100%".into(), "all"),
            false => (timing::check_subset(now()), "a sample of the"),
        };
        progress.report(
            &path(&source),
            format!("checking the structure and {extent} data"),
        );
        self.run_check(&target, &source, subset).await
    }

    /// Records damage that a restore has found as a check would. Later backups reuse the bad data, and must not claim success.
    pub(crate) async fn note_damage(&self, source: &Source, error: &JobError) {
        if error.kind != FailureKind::Damaged {
            return;
        }
        let record = |stored: &mut Source| attempted(&mut stored.check_failure, Some(error), now());
        if let Err(error) = self.update(source, share_repository, record).await {
            tracing::warn!(%error, source = source.name, "could not record the damage of a repository");
        }
    }

    /// An empty `subset` checks only the structure.
    async fn run_check(&self, target: &BackupTarget, source: &Source, subset: String) -> Result<()> {
        let reads_data = !subset.is_empty();
        let error = self
            .run_on_repository(target, source, Operation::Check { subset })
            .await
            .err();
        let record = |stored: &mut Source| {
            // An unreachable target says nothing about known damage.
            if !is_damaged(stored)
                || error
                    .as_ref()
                    .is_none_or(|error| error.kind == FailureKind::Damaged)
            {
                attempted(&mut stored.check_failure, error.as_ref(), now());
            }
            if reads_data && error.is_none() {
                stored.checked_at = Some(now());
            }
        };
        self.update(source, share_repository, record).await?;
        error.map_or(Ok(()), |error| Err(api_error(error)))
    }
}

fn is_damaged(source: &Source) -> bool {
    source
        .check_failure
        .as_ref()
        .is_some_and(|failure| failure.kind == FailureKind::Damaged)
}

pub(crate) fn path(source: &Source) -> String {
    format!("{}/{}", source.target, source.repository)
}
