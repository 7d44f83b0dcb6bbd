//! A source's series of snapshots: continues it after a new leader or a target that is added again, shortens it, and deletes it.

use crate::backup::Run;
use crate::progress::{Messages, Progress};
use crate::repair::check_deletable;
use crate::store::select;
use crate::turns::Work;
use crate::{Scheduler, now};
use futures_util::future::join_all;
use shoal_api_backend::{Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    FailureKind, GoodBackup, Job, JobError, JobReport, Operation, PauseReason, Repository, Source, SourceKind,
};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::records::{self, is_same};
use shoal_node_core_backup::wanted::Wanted;
use shoal_node_core_backup::{continuity, history, outcomes, retention, runs, serials};
use shoal_node_core_cluster::volumes::records::has_succeeded;
use shoal_raft_objects::{BackupSource, BackupTarget};
use shoal_raft_store::State;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// For a node to find the new leader.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(120);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

impl Scheduler {
    /// Runs backups that a new leader will repeat if this one does not finish them. A scheduled backup stays due by itself.
    pub(crate) async fn run_requested(
        &self,
        sources: Vec<Source>,
        run: Run<'_>,
    ) -> Result<Vec<(String, Result<()>)>> {
        let _running = self.requests.read().await;
        self.set_requested(&sources, true).await?;
        let results = Box::pin(self.run_all(sources.clone(), run)).await;
        self.set_requested(&sources, false).await?;
        Ok(results)
    }

    async fn set_requested(&self, sources: &[Source], requested: bool) -> Result<()> {
        if self.swarm.is_single_host() || !self.leads() {
            return Ok(());
        }
        let apply = |all: &mut Vec<BackupSource>| {
            for BackupSource { source, .. } in all {
                if source.requested != requested && sources.iter().any(|own| is_same(own, source)) {
                    source.requested = requested;
                    history::mark_changed(source);
                }
            }
            Ok(())
        };
        self.swarm.change(&apply).await
    }

    /// Repeats the requested backups that ended with the former leader.
    pub(crate) async fn finish_requested(&self) {
        let all = self.abandoned().await;
        if all.is_empty() {
            return;
        }
        let reconnected = join_all(all.into_iter().map(|source| self.await_node(source)));
        let _ = timeout(RECONNECT_TIMEOUT, reconnected).await;
        // The user may have repeated the command meanwhile.
        let (all, name, progress) = (self.abandoned().await, runs::name(now()), Progress::default());
        let run = Run {
            name: &name,
            reset: &[],
            is_scheduled: false,
            progress: &progress,
        };
        // Failures are logged and stored.
        let _ = self.run_requested(all, run).await;
    }

    /// The requested sources, at a moment when this node runs no request.
    async fn abandoned(&self) -> Vec<Source> {
        loop {
            if let Ok(_idle) = self.requests.try_write()
                && let Ok(all) = self.stored_sources().await
            {
                return all.into_iter().filter(|source| source.requested).collect();
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn await_node(&self, source: Source) {
        while self.query(&source, Operation::Version).await.is_none() {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Finds the sources of an added target's catalog whose data is still here. The others keep awaiting a restore.
    pub(crate) async fn continue_series(&self, target: &BackupTarget, catalog: &[Source]) -> Result<()> {
        for source in self.stored_sources().await? {
            let saved = catalog
                .iter()
                .find(|saved| saved.name == source.name && !saved.awaits_restore);
            let Some(saved) = saved.filter(|_| source.target == target.name && source.awaits_restore) else {
                continue;
            };
            self.continue_if_present(target, &source, saved).await?;
        }
        Ok(())
    }

    /// Finds the recovered sources whose node has joined with their data. A restore would replace it with older data.
    pub(crate) async fn continue_survivors(&self) -> Result<()> {
        let targets = self.swarm.known::<BackupTarget>().unwrap_or_default();
        for target in targets
            .iter()
            .filter(|target| target.paused == Some(PauseReason::Restored))
        {
            let (mut all, nodes) = (self.stored_sources().await?, self.nodes());
            all.retain(|source| {
                let is_up = nodes
                    .iter()
                    .any(|node| node.id == source.subject.node_id && !node.down);
                source.target == target.name && source.awaits_restore && source.active && is_up
            });
            let check =
                |source: Source| async move { self.continue_if_present(target, &source, &source).await };
            join_all(all.into_iter().map(check))
                .await
                .into_iter()
                .collect::<Result<()>>()?;
        }
        Ok(())
    }

    /// Finds the stacks that were deployed again with new volumes. `running` have a container, so no restore is still filling them.
    pub(crate) async fn continue_afresh(&self, state: &State, running: &[Wanted]) -> Result<()> {
        let mut all = self.stored_sources().await?;
        all.retain(|source| {
            let service = state.service_named(&source.subject.owner);
            let created = service.map(|service| Timestamp::from_unix_nanos(service.meta.created_at.0.into()));
            created.is_some_and(|created| history::may_start_afresh(source, created))
                && running.iter().any(|wanted| wanted.is(source))
        });
        let check = |source: Source| async move {
            let names = source.subject.volumes.clone();
            let found = self
                .query(&source, Operation::Identify { names })
                .await
                .unwrap_or_default();
            if !history::start_afresh(&mut source.clone(), &found, now()) {
                return Ok(());
            }
            let accept = |stored: &mut Source| {
                history::start_afresh(stored, &found, now());
            };
            self.update(&source, is_same, accept).await
        };
        join_all(all.into_iter().map(check)).await.into_iter().collect()
    }

    /// Ends the wait for a restore if the source's node has the data of `saved`, or if there is none to restore.
    async fn continue_if_present(
        &self,
        target: &BackupTarget,
        source: &Source,
        saved: &Source,
    ) -> Result<()> {
        let names = records::contents(&saved.subject).cloned().collect();
        let Some(found) = self.query(source, Operation::Identify { names }).await else {
            return Ok(());
        };
        let state = self.state()?.unwrap_or_default();
        let is_continued = {
            let (mut saved, node) = (saved.clone(), source.subject.node_id.as_str().into());
            // A copy that a user has chosen, as after a move that the recovered state lacks, has another identity.
            for (name, own) in &found.identities {
                if own.filled && has_succeeded(&state, name, &node) {
                    saved
                        .identities
                        .entry(name.clone())
                        .and_modify(|id| id.clone_from(&own.id));
                }
            }
            continuity::is_continued(&saved, &source.subject, &found)
        };
        let is_empty = |backup: &GoodBackup| continuity::needs_no_restore(source, backup, &found);
        // The catalog can be older than the last snapshot.
        if (is_continued || saved.last.as_ref().is_some_and(is_empty))
            && let Ok((all, _)) = self.list(target, source).await
        {
            let latest = retention::choose(source, target, &all, "").ok();
            if is_continued || latest.is_some_and(|latest| is_empty(&outcomes::backup_of(latest))) {
                let record = |stored: &mut Source| outcomes::restored(stored, &JobReport::default(), latest);
                self.update(source, is_same, record).await?;
            }
        }
        Ok(())
    }

    /// Stores the number of the source's next backup. Without `reset`, refuses to supersede snapshots of other or newer data.
    pub(crate) async fn extend_series(
        &self,
        target: &BackupTarget,
        source: &Source,
        reset: bool,
    ) -> Result<u64, JobError> {
        let of_store = |error: Error| JobError::new(FailureKind::Node, error.message);
        let (is_unverifiable, mut all) = (!reset && continuity::is_unverifiable(source), Vec::new());
        if is_unverifiable || serials::is_check_due(source, self.started, now()) {
            match self.list(target, source).await {
                // A reset creates a repository that is gone.
                Err(error) if reset && error.kind == FailureKind::Damaged => {}
                listed => all = listed?.0,
            }
        }
        if is_unverifiable {
            continuity::check_history(source, &all)?;
        }
        if let Some(unknown) = serials::unknown(source, &all).filter(|_| !reset) {
            let found = self.identify(source).await;
            let sources = self.stored_sources().await.map_err(of_store)?;
            if !found.is_some_and(|found| serials::is_data_ahead(source, &sources, &found)) {
                return Err(serials::refusal(unknown));
            }
        }
        let serial = serials::next(source, &all);
        let record = |stored: &mut Source| {
            stored.serial = Some(serial);
            history::mark_changed(stored);
        };
        self.update(source, is_same, record).await.map_err(of_store)?;
        Ok(serial)
    }

    /// Lets the sources of a recovered or cloned server continue after the snapshots of the original.
    pub(crate) async fn take_over_series(&self, target: &str) -> Result<()> {
        let apply = |all: &mut Vec<BackupSource>| {
            for BackupSource { source, .. } in all {
                if source.target == target && source.serial.take().is_some() {
                    history::mark_changed(source);
                }
            }
            Ok(())
        };
        self.swarm.change(&apply).await
    }

    /// The identities and counts of the source's data. `None` if its node does not respond.
    pub(crate) async fn identify(&self, source: &Source) -> Option<JobReport> {
        let names = records::contents(&source.subject).cloned().collect();
        self.query(source, Operation::Identify { names }).await
    }

    /// Runs a job that needs no repository on the source's node.
    async fn query(&self, source: &Source, operation: Operation) -> Option<JobReport> {
        let job = Job {
            repository: Repository::default(),
            operation,
        };
        let response = timeout(QUERY_TIMEOUT, self.jobs.run_on(&source.subject.node_id, job));
        response.await.ok()?.ok()
    }

    /// Lets the present policy and data of `sources` expire their old snapshots. Returns the names of those that had a hold.
    pub(crate) async fn end_holds(&self, mut sources: Vec<Source>) -> Result<Vec<String>> {
        sources.retain(|source| !source.held.is_empty() || !source.shrunk.is_empty());
        for source in &sources {
            let end = |stored: &mut Source| {
                history::release(stored);
                history::accept_size(stored);
            };
            self.update(source, is_same, end).await?;
        }
        Ok(sources.into_iter().map(|source| source.name).collect())
    }

    pub(crate) async fn delete_now(&self, name: &str) -> Result<Messages> {
        self.discover().await?;
        let selected = select(self.stored_sources().await?, &[name.to_owned()])?;
        selected.iter().try_for_each(check_inactive)?;
        let this = self.clone();
        Ok(Progress::spawn(move |progress| async move {
            let mut results = Vec::new();
            for source in selected {
                let _turn = progress.wait_for(&this.turns, &source, Work::Write).await;
                let (source, target) = this.reload(&source).await?;
                let delete = this.delete_series(&target, &source, &progress);
                results.push((source.name.clone(), this.while_writable(&target, delete).await));
            }
            progress.conclude("delete the backups of", results)?;
            Ok("Backups deleted".into())
        }))
    }

    /// The record goes last, so that an interrupted deletion can be repeated.
    async fn delete_series(&self, target: &BackupTarget, source: &Source, progress: &Progress) -> Result<()> {
        check_inactive(source)?;
        check_deletable(target)?;
        let outcome = match self.list(target, source).await {
            Ok((mut all, _)) => {
                all.retain(|snapshot| snapshot.host == source.name);
                let ids = all.iter().map(|snapshot| snapshot.id.clone()).collect();
                if source.last.is_some() || !all.is_empty() {
                    let forgotten =
                        self.run_on_repository(target, source, Operation::Forget { ids, prune: true });
                    forgotten.await.map_err(api_error)?;
                }
                format!("snapshots deleted from {}: {}", target.name, all.len())
            }
            Err(error) if error.kind == FailureKind::Damaged => {
                format!("WARNING: it is no longer listed, but no file was deleted: {error}")
            }
            Err(error) => return Err(api_error(error)),
        };
        let remove = |all: &mut Vec<BackupSource>| {
            outcomes::deleted(all, source, now());
            Ok(())
        };
        self.swarm.change(&remove).await?;
        progress.report(&source.name, outcome);
        Ok(())
    }
}

fn check_inactive(source: &Source) -> Result<()> {
    let Source { name, target, .. } = source;
    match source.subject.kind {
        SourceKind::Cluster => Err(Error::invalid(
            "the backups of the cluster's state cannot be deleted: every recovery needs them",
        )),
        _ if source.active => Err(Error::conflict(format!(
            "{name} is still backed up to {target}: remove it or end its backups first, or give the TARGET/NAME of a source that `shoal backup ls` shows as inactive"
        ))),
        _ => Ok(()),
    }
}
