//! One backup of one source, and `shoal backup run`.

use crate::progress::{Messages, Progress};
use crate::store::select;
use crate::turns::Work;
use crate::{Scheduler, now};
use futures_util::future::join_all;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{
    FailureKind, GoodBackup, Job, JobError, JobReport, Operation, RunBackups, Source, SourceKind,
};
use shoal_api_types::sizes::binary_size;
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::approval;
use shoal_node_core_backup::records::{self, is_same, share_repository};
use shoal_node_core_backup::target::repository;
use shoal_node_core_backup::wanted::Wanted;
use shoal_node_core_cluster::keys::Key;
use shoal_raft_objects::{BackupSource, BackupTarget};
use std::time::{Duration, Instant};

/// Frees the repository from a job that never ends.
const BACKUP_HOURS_MAX: u64 = 48;

impl Scheduler {
    pub(crate) async fn run_now(&self, RunBackups { names, reset }: RunBackups) -> Result<Messages> {
        if reset && names.is_empty() {
            return Err(Error::invalid("--reset needs the name of a service or container"));
        }
        let wanted = self.discover().await?;
        let mut all = self.stored_sources().await?;
        all.retain(|source| source.active);
        // A label that names an unknown target has no source, and must fail rather than be skipped.
        let unknown = wanted
            .iter()
            .filter(|wanted| all.iter().all(|source| source.target != wanted.target));
        let unknown: Vec<_> = unknown.map(Wanted::source).collect();
        let selected = select([&all[..], &unknown].concat(), &names)?;
        let mut waiting: Vec<_> = names
            .iter()
            .flat_map(|name| approval::waiting(&all, name))
            .collect();
        waiting.retain(|source| !selected.contains(source));
        let is_state = |source: &Source| source.subject.kind == SourceKind::Cluster;
        all.retain(|state| is_state(state) && selected.iter().any(|source| source.target == state.target));

        let this = self.clone();
        Ok(Progress::spawn(move |progress| async move {
            let (this, progress, selected) = (&this, &progress, &selected);
            for source in &waiting {
                progress.report(
                    &source.name,
                    format!("WARNING: not backed up: {}", approval::refusal(source)),
                );
            }
            let run = |source: Source| async move {
                let _turn = progress.wait_for(&this.turns, &source, Work::Write).await;
                let result = this
                    .back_up(&source, reset && selected.contains(&source), progress)
                    .await;
                (source.name, result)
            };
            let data: Vec<_> = selected
                .iter()
                .filter(|source| !is_state(source))
                .cloned()
                .collect();
            let mut results = join_all(data.into_iter().map(run)).await;
            // The state comes last, so that its catalog has these backups.
            if selected.iter().any(is_state) || results.iter().any(|(_, result)| result.is_ok()) {
                results.extend(join_all(all.into_iter().map(run)).await);
            }
            progress.conclude("back up", results)?;
            Ok("Backup complete".into())
        }))
    }

    /// The caller holds the repository's turn.
    pub(crate) async fn back_up(&self, source: &Source, reset: bool, progress: &Progress) -> Result<()> {
        let (source, target) = self.reload(source).await?;
        if source.awaits_approval() {
            return Err(Error::conflict(approval::refusal(&source)));
        }
        self.while_writable(&target, self.back_up_to(&target, source, reset, progress))
            .await
    }

    async fn back_up_to(
        &self,
        target: &BackupTarget,
        mut source: Source,
        reset: bool,
        progress: &Progress,
    ) -> Result<()> {
        let wanted = match self.wanted(&source).await {
            Ok(wanted) => wanted.ok_or_else(|| Error::not_found("it was removed, or has lost its label"))?,
            Err(error) => return self.fail(&source, error).await,
        };
        if wanted.lacks_data && source.last.is_none() {
            // No failure is stored: the source becomes overdue if this lasts.
            return Err(Error::conflict("it has no data yet: start it first"));
        }
        source.subject.clone_from(&wanted.subject);
        if reset {
            source.identities.clear();
        }
        progress.report(&source.name, format!("backing up to {}", target.name));
        let (time, began) = (now(), Instant::now());
        let catalog = self.stored_sources().await?;
        let upload = self.upload(target, &mut source, &wanted, catalog, reset);
        let late = |_| {
            Err(JobError::new(
                FailureKind::Target,
                format!("it did not end within {BACKUP_HOURS_MAX} hours"),
            ))
        };
        let report = match tokio::time::timeout(Duration::from_secs(BACKUP_HOURS_MAX * 3600), upload)
            .await
            .unwrap_or_else(late)
        {
            Ok(report) => report,
            Err(error) => return self.fail(&source, error).await,
        };
        let Some(snapshot) = report.snapshots.last().filter(|snapshot| snapshot.complete) else {
            return self
                .fail(
                    &source,
                    JobError::new(FailureKind::Other, "the node reported no complete snapshot"),
                )
                .await;
        };
        let good = GoodBackup {
            time,
            duration_ms: began.elapsed().as_millis() as u64,
            frozen_ms: report.frozen_ms,
            ..records::backup_of(snapshot)
        };
        let record = |all: &mut Vec<BackupSource>| {
            records::succeeded(all, &source, &good, &records::identities(&report), now());
            Ok(())
        };
        self.swarm.change(&record).await?;
        tracing::info!(
            source = source.name,
            to = target.name,
            snapshot = good.snapshot,
            "backed up"
        );
        let [size, added] = [good.bytes, good.added_bytes].map(|bytes| binary_size(bytes as f64));
        progress.report(
            &source.name,
            format!("saved snapshot {:.8}: {size}, {added} added", good.snapshot),
        );
        for skipped in &source.subject.skipped {
            progress.report(&source.name, format!("WARNING: not backed up: {skipped}"));
        }
        match source.last {
            Some(_) => self.maintain(&source, wanted.keep, reset, progress).await,
            None => Ok(()),
        }
    }

    /// For the cluster's state, sets what `source` has skipped.
    async fn upload(
        &self,
        target: &BackupTarget,
        source: &mut Source,
        wanted: &Wanted,
        mut catalog: Vec<Source>,
        reset: bool,
    ) -> Result<JobReport, JobError> {
        if source.subject.kind == SourceKind::Cluster {
            let mut repository = repository(target, &source.repository);
            // Adding the target has created this repository.
            repository.may_init = reset;
            catalog.retain(|other| other.target == target.name && !other.awaits_approval());
            let saved = self
                .jobs
                .back_up_cluster(&repository, &target.name, catalog)
                .await?;
            source.subject.skipped = saved.skipped;
            return Ok(JobReport {
                snapshots: vec![saved.snapshot],
                ..JobReport::default()
            });
        }
        let operation = Operation::Backup(wanted.job(source)?);
        let mut repository = self.keys_for(&source.subject.node_id, target, Key::Backup(source))?;
        repository.may_init = reset
            || !catalog
                .iter()
                .any(|other| share_repository(other, source) && other.last.is_some());
        if !reset && records::is_unverifiable(source) {
            records::check_history(source, &self.list(target, source).await?.0)?;
        }
        self.jobs
            .run_on(
                &source.subject.node_id,
                Job {
                    repository,
                    operation,
                },
            )
            .await
    }

    async fn fail(&self, source: &Source, mut error: JobError) -> Result<()> {
        if error.kind == FailureKind::Discontinued && !error.message.contains("--reset") {
            error.message += &format!(
                ": restore the data with `shoal backup restore {0}`, or accept the change with `shoal backup run --reset {0}`",
                source.name
            );
        }
        // The message may quote a dump command's output.
        tracing::warn!(source = source.name, to = source.target, cause = ?error.kind, "a backup failed; see \"shoal backup ls\"");
        self.update(source, is_same, |stored| {
            records::attempted(&mut stored.failure, Some(&error), now())
        })
        .await?;
        Err(api_error(error))
    }
}
