//! The backups of one batch: prepare each, send one job, record each.

use crate::progress::Progress;
use crate::turns::{Turn, Work};
use crate::{Scheduler, now};
use futures_util::future::join_all;
use shoal_api_backend::{Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    BackupJob, FailureKind, GoodBackup, Job, JobError, JobReport, Operation, Repository, Source, SourceKind,
    run_tag,
};
use shoal_api_types::sizes::binary_size;
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::records::{is_same, share_repository};
use shoal_node_core_backup::target::repository;
use shoal_node_core_backup::wanted::Wanted;
use shoal_node_core_backup::{approval, history, outcomes, runs, serials, timing};
use shoal_node_core_cluster::keys::Key;
use shoal_node_core_cluster::moves;
use shoal_raft_objects::{BackupSource, BackupTarget};
use std::time::{Duration, Instant};

/// Frees the repository from a job that never ends.
const BACKUP_HOURS_MAX: u64 = 48;

/// Backups that start together.
#[derive(Clone, Copy)]
pub(crate) struct Run<'a> {
    pub name: &'a str,
    /// The sources whose changed data is accepted.
    pub reset: &'a [Source],
    /// No user has asked for it.
    pub is_scheduled: bool,
    pub progress: &'a Progress,
}

struct Prepared {
    source: Source,
    wanted: Wanted,
    reset: bool,
    repository: Repository,
    /// Empty for the cluster's state.
    job: BackupJob,
}

impl Scheduler {
    pub(crate) async fn run_all(&self, sources: Vec<Source>, run: Run<'_>) -> Vec<(String, Result<()>)> {
        let one = |batch: Vec<Source>| async move {
            let results = self.run_batch(&batch, None, run).await;
            Vec::from_iter(batch.into_iter().map(|source| source.name).zip(results))
        };
        let all = join_all(runs::batches(sources).into_iter().map(one)).await;
        all.into_iter().flatten().collect()
    }

    /// Waits for the batch's turn unless it is given.
    pub(crate) async fn run_batch(
        &self,
        batch: &[Source],
        turn: Option<Turn>,
        run: Run<'_>,
    ) -> Vec<Result<()>> {
        let _turn = match turn.or_else(|| self.turns.try_take_all(batch, Work::Write)) {
            Some(turn) => turn,
            None => {
                run.progress
                    .report(&batch[0].name, "waiting for another job to end");
                self.turns.take_all(batch, Work::Write).await
            }
        };
        self.back_up_all(batch, run).await
    }

    /// A run of one source. The caller holds the repository's turn.
    pub(crate) async fn back_up(&self, source: &Source, reset: bool, progress: &Progress) -> Result<()> {
        let (batch, name) = (std::slice::from_ref(source), runs::name(now()));
        let reset = if reset { batch } else { &[] };
        self.back_up_all(
            batch,
            Run {
                name: &name,
                reset,
                is_scheduled: false,
                progress,
            },
        )
        .await
        .remove(0)
    }

    /// Returns a result for each source.
    async fn back_up_all(&self, batch: &[Source], run: Run<'_>) -> Vec<Result<()>> {
        let work = async {
            let target = self.target(&batch[0].target).await?;
            self.while_writable(&target, Box::pin(self.back_up_to(&target, batch, run)))
                .await
        };
        work.await.unwrap_or_else(|error| vec![Err(error); batch.len()])
    }

    async fn back_up_to(
        &self,
        target: &BackupTarget,
        batch: &[Source],
        run: Run<'_>,
    ) -> Result<Vec<Result<()>>> {
        let (time, began) = (now(), Instant::now());
        let (mut results, mut ready) = (vec![Ok(()); batch.len()], Vec::new());
        for (index, source) in batch.iter().enumerate() {
            match self.prepare_backup(target, source, run).await {
                Ok(prepared) => ready.push((index, prepared)),
                Err(error) => results[index] = Err(error),
            }
        }
        let outdated = self.scope().await?.outdated;
        let mut saved = Vec::new();
        let uploading = self.turns.try_take_all(batch, Work::Upload);
        while let Some((_, first)) = ready.first() {
            // Data may have moved during the wait for the turn.
            let node = first.source.subject.node_id.clone();
            let is_outdated = outdated.contains(&node);
            let count = ready
                .iter()
                .take_while(|(_, one)| one.source.subject.node_id == node)
                .count();
            let (indices, mut parts): (Vec<usize>, Vec<Prepared>) =
                ready.drain(..if is_outdated { 1 } else { count }).unzip();
            let upload = self.upload(&mut parts, is_outdated);
            let late = |_| {
                Err(JobError::new(
                    FailureKind::Target,
                    format!("it did not end within {BACKUP_HOURS_MAX} hours"),
                ))
            };
            let reports = tokio::time::timeout(Duration::from_secs(BACKUP_HOURS_MAX * 3600), upload).await;
            let reports = reports
                .unwrap_or_else(late)
                .unwrap_or_else(|error| vec![Err(error); parts.len()]);
            let mut reports = reports.into_iter();
            for (index, part) in indices.into_iter().zip(parts) {
                let recorded = match reports.next().unwrap_or_else(|| Ok(JobReport::default())) {
                    Ok(report) => self.record_backup(&part, report, (time, began), run).await,
                    Err(error) => self.fail(&part.source, error).await,
                };
                results[index] = match recorded {
                    Ok(dump_failure) => {
                        saved.push((index, part));
                        let error = dump_failure.map(|error| error.context("only its files were saved"));
                        error.map(api_error).map_or(Ok(()), Err)
                    }
                    Err(error) => Err(error),
                };
            }
        }
        drop(uploading);
        self.turns.reads_ended(batch).await;
        for (index, part) in saved {
            if part.source.last.is_some()
                && let Err(error) = self
                    .maintain(&part.source, part.wanted.keep, part.reset, run.progress)
                    .await
            {
                results[index] = Err(error);
            }
        }
        Ok(results)
    }

    async fn prepare_backup(&self, target: &BackupTarget, source: &Source, run: Run<'_>) -> Result<Prepared> {
        let (mut source, _) = self.reload(source).await?;
        if source.awaits_approval() {
            return Err(Error::conflict(approval::refusal(&source)));
        }
        let wanted = match self.wanted(&source).await {
            Ok(wanted) => wanted.ok_or_else(|| Error::not_found("it was removed, or has lost its label"))?,
            Err(error) => return self.fail(&source, error).await,
        };
        if wanted.lacks_data && source.last.is_none() {
            // No failure is stored: the source becomes overdue if this lasts.
            return Err(Error::conflict("it has no data yet: start it first"));
        }
        source.subject.clone_from(&wanted.subject);
        let reset = run.reset.iter().any(|own| is_same(own, &source));
        if reset {
            source.identities.clear();
        }
        run.progress
            .report(&source.name, format!("backing up to {}", target.name));
        let catalog = self.stored_sources().await?;
        match self.backup_job(target, &source, &wanted, &catalog, reset).await {
            Ok((repository, mut job)) => {
                job.tags.push(run_tag(run.name));
                job.reset = reset;
                job.needs_dump = run.is_scheduled && timing::retries_dump(&source, now());
                if let Some(error) = wanted.dump_failure().filter(|_| job.needs_dump) {
                    return self.fail(&source, error).await;
                }
                Ok(Prepared {
                    source,
                    wanted,
                    reset,
                    repository,
                    job,
                })
            }
            Err(error) => self.fail(&source, error).await,
        }
    }

    async fn backup_job(
        &self,
        target: &BackupTarget,
        source: &Source,
        wanted: &Wanted,
        catalog: &[Source],
        reset: bool,
    ) -> Result<(Repository, BackupJob), JobError> {
        if source.subject.kind == SourceKind::Cluster {
            let mut repository = repository(target, &source.repository);
            // Adding the target has created this repository.
            repository.may_init = reset;
            return Ok((repository, BackupJob::default()));
        }
        let mut job = wanted.job(source)?;
        job.counts = serials::newest_counts(source, catalog);
        let mut repository = self.keys_for(&source.subject.node_id, target, Key::Backup(source))?;
        repository.may_init = reset
            || !catalog
                .iter()
                .any(|other| share_repository(other, source) && other.last.is_some());
        let serial = Box::pin(self.extend_series(target, source, reset)).await?;
        job.tags.push(serials::tag(serial));
        Ok((repository, job))
    }

    /// `parts` are on one node. A node that runs 0.4.0 gets a single one.
    async fn upload(
        &self,
        parts: &mut [Prepared],
        is_outdated: bool,
    ) -> Result<Vec<Result<JobReport, JobError>>, JobError> {
        if parts[0].source.subject.kind == SourceKind::Cluster {
            return Ok(vec![self.upload_state(&mut parts[0]).await]);
        }
        let operation = match is_outdated {
            true => Operation::Backup(parts[0].job.clone()),
            false => Operation::BackupAll(
                parts
                    .iter()
                    .map(|part| (part.repository.clone(), part.job.clone()))
                    .collect(),
            ),
        };
        let job = Job {
            repository: parts[0].repository.clone(),
            operation,
        };
        let subject = &parts[0].source.subject;
        let report = self.jobs.run_on(&subject.node_id, job).await?;
        if is_outdated {
            return Ok(vec![Ok(report)]);
        }
        let on_node = |error: JobError| match subject.node_id.is_empty() {
            true => error,
            false => error.context(format!("node {}", subject.node)),
        };
        Ok(report
            .parts
            .into_iter()
            .map(|part| part.map_err(on_node))
            .collect())
    }

    /// Also sets what the source has skipped.
    async fn upload_state(&self, part: &mut Prepared) -> Result<JobReport, JobError> {
        let (source, catalog) = (&mut part.source, self.stored_sources().await);
        let mut catalog = catalog.map_err(|error| JobError::new(FailureKind::Node, error.message))?;
        catalog.retain(|other| other.target == source.target && !other.awaits_approval());
        let saved = self
            .jobs
            .back_up_cluster(&part.repository, &source.target, catalog)
            .await?;
        source.subject.skipped = saved.skipped;
        Ok(JobReport {
            snapshots: vec![saved.snapshot],
            ..JobReport::default()
        })
    }

    /// Returns why the snapshot lacks its dump, if that is a failure.
    async fn record_backup(
        &self,
        part: &Prepared,
        report: JobReport,
        (time, began): (Timestamp, Instant),
        run: Run<'_>,
    ) -> Result<Option<JobError>> {
        let source = &part.source;
        let Some(snapshot) = report.snapshots.last().filter(|snapshot| snapshot.complete) else {
            let error = JobError::new(FailureKind::Other, "the node reported no complete snapshot");
            return self.fail(source, error).await;
        };
        let good = GoodBackup {
            time,
            duration_ms: began.elapsed().as_millis() as u64,
            ..outcomes::reported(source, snapshot, &report)
        };
        let dump_failure = report.dump_failure.clone().or_else(|| part.wanted.dump_failure());
        let dump_failure = dump_failure.map(|error| explain_failure(source, error));
        let record = |all: &mut Vec<BackupSource>| {
            outcomes::succeeded(all, source, &good, &outcomes::identities(&report), now());
            for stored in all.iter_mut().filter(|stored| is_same(&stored.source, source)) {
                history::hold_recreated(&mut stored.source, source, &report);
            }
            if let Some(error) = &dump_failure {
                outcomes::lacked_dump(all, source, error, now());
            }
            Ok(())
        };
        self.swarm.change(&record).await?;
        tracing::info!(
            source = source.name,
            to = source.target,
            snapshot = good.snapshot,
            "backed up"
        );
        let say = |text: String| run.progress.report(&source.name, text);
        let [size, added] = [good.bytes, good.added_bytes].map(|bytes| binary_size(bytes as f64));
        let of_run = snapshot
            .run()
            .map(|name| format!(", in run {name}"))
            .unwrap_or_default();
        say(format!(
            "saved snapshot {:.8}: {size}, {added} added{of_run}",
            good.snapshot
        ));
        for skipped in &source.subject.skipped {
            say(format!("WARNING: not backed up: {skipped}"));
        }
        let saved = snapshot.folders();
        for path in source.subject.folders.iter().filter(|path| !saved.contains(path)) {
            say(match good.unsaved.iter().find(|one| one.path == *path) {
                Some(one) => format!("WARNING: not backed up: {}", one.message),
                None => format!("skipped {path}: it is a socket, a device or a part of the system"),
            });
        }
        if source.subject.adds_dump && !snapshot.dump {
            let why = match dump_failure {
                Some(_) => "the dump has failed",
                None => "it is not running",
            };
            say(format!(
                "WARNING: {why}, so the snapshot has its files but no dump"
            ));
        }
        if let Some(why) = &report.own_point {
            tracing::warn!(
                source = source.name,
                why,
                "a backup could not share the point of its stack"
            );
            say(format!(
                "WARNING: not from the same instant as the rest of its stack: {why}"
            ));
        }
        part.wanted.notes.iter().cloned().for_each(say);
        Ok(dump_failure)
    }

    pub(crate) async fn fail<T>(&self, source: &Source, error: JobError) -> Result<T> {
        if let Some(obstacle) = self
            .move_of(source)
            .filter(|_| error.kind != FailureKind::Discontinued)
        {
            // No failure is stored: the schedule tries again, and the source becomes overdue if this lasts.
            return Err(Error::conflict(format!("{}; {obstacle}", error.message)));
        }
        let error = explain_failure(source, error);
        self.update(source, is_same, |stored| {
            outcomes::attempted(&mut stored.failure, Some(&error), now())
        })
        .await?;
        Err(api_error(error))
    }

    /// Describes the move of the source's data, which stops its tasks and locks its volumes.
    fn move_of(&self, source: &Source) -> Option<String> {
        let subject = &source.subject;
        let state = self
            .state()
            .ok()?
            .filter(|_| subject.kind == SourceKind::Service)?;
        let mut names = subject.volumes.iter().chain(&subject.folders);
        names.find_map(|name| Some(format!("{name} is being moved: {}", moves::remedy(&state, name)?)))
    }
}

/// Logs the failure, and adds its remedy.
fn explain_failure(source: &Source, mut error: JobError) -> JobError {
    if error.kind == FailureKind::Discontinued && !error.message.contains("--reset") {
        error.message += &format!(
            ": restore the data with `shoal data restore {0}`, or accept the change with `shoal backup run --reset {0}`",
            source.name
        );
    }
    // The message may quote a dump command's output.
    tracing::warn!(source = source.name, to = source.target, cause = ?error.kind, "a backup failed; see \"shoal backup ls\"");
    error
}
