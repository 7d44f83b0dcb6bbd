//! Starts the backups that are due.

use crate::backup::Run;
use crate::progress::Progress;
use crate::turns::{Turn, Work};
use crate::{Scheduler, now};
use futures_util::{FutureExt, TryFutureExt};
use shoal_api_types::backup::Source;
use shoal_node_core_backup::{runs, statuses};
use shoal_raft_objects::BackupTarget;
use std::collections::HashMap;
use std::future::pending;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

const TICK: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(3);
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
/// Limits the requests for containers to 10 a second.
const DISCOVERY_INTERVAL_PER_NODE: Duration = Duration::from_millis(100);
/// After an attempt whose result was not stored, which leaves the source due.
const UNRECORDED_DELAY: Duration = Duration::from_secs(30);

impl Scheduler {
    /// Runs until it is dropped, which ends the scheduled jobs too.
    pub async fn keep_scheduling(self) {
        loop {
            if let Err(error) = self.pause_if_copied().await {
                tracing::warn!(%error, "could not pause the backup targets yet");
            } else if self.has_work() {
                // Another leader may have told the nodes otherwise.
                self.announced.lock().await.clear();
                tokio::select! {
                    () = self.keep_discovering() => {}
                    () = self.keep_checking_nodes() => {}
                    () = self.finish_requested().then(|()| pending::<()>()) => {}
                    () = self.report_reverts().then(|()| pending::<()>()) => {}
                    () = self.keep_starting() => {}
                }
            }
            self.swarm.await_any::<BackupTarget>(IDLE_INTERVAL).await;
        }
    }

    pub(crate) fn leads(&self) -> bool {
        let raft = self.swarm.member_status().and_then(|member| member.raft);
        self.swarm.is_single_host() || raft.is_some_and(|raft| raft.leader)
    }

    pub(crate) fn has_work(&self) -> bool {
        self.swarm
            .known::<BackupTarget>()
            .is_some_and(|all| !all.is_empty())
            && self.leads()
    }

    async fn keep_discovering(&self) {
        let mut last_error = None;
        loop {
            let error = self
                .discover()
                .and_then(|_| self.continue_survivors())
                .await
                .err();
            if let Some(error) = error.as_ref().filter(|_| error != last_error) {
                tracing::warn!(%error, "could not update the list of backups");
            }
            last_error = error;
            sleep(DISCOVERY_INTERVAL.max(DISCOVERY_INTERVAL_PER_NODE * self.nodes().len() as u32)).await;
        }
    }

    async fn keep_starting(&self) {
        let (mut tasks, mut started) = (JoinSet::new(), HashMap::<_, tokio::task::AbortHandle>::new());
        while self.has_work() {
            while tasks.try_join_next().is_some() {}
            started.retain(|_, task| !task.is_finished());
            let (targets, sources) = (
                self.swarm.known().unwrap_or_default(),
                self.swarm.known().unwrap_or_default(),
            );
            let key = |source: &Source| (source.target.clone(), source.name.clone());
            let mut idle = statuses(&targets, &sources, now());
            idle.retain(|status| !started.contains_key(&key(&status.source)));
            let name = runs::name(now());
            for run in runs::due(idle, now()) {
                let batches = runs::batches(run);
                let turns = Vec::from_iter(
                    batches
                        .iter()
                        .map(|batch| self.turns.try_take_all(batch, Work::Write)),
                );
                if turns.iter().all(Option::is_none) {
                    continue;
                }
                // Those without a turn wait for it under the run's name.
                for (batch, turn) in batches.into_iter().zip(turns) {
                    let task = tasks.spawn(self.clone().run_due(batch.clone(), turn, name.clone()));
                    started.extend(batch.iter().map(|source| (key(source), task.clone())));
                }
            }
            sleep(TICK).await;
        }
    }

    async fn run_due(self, batch: Vec<Source>, turn: Option<Turn>, name: String) {
        let progress = &Progress::default();
        // Failures are logged and stored.
        self.run_batch(
            &batch,
            turn,
            Run {
                name: &name,
                reset: &[],
                is_scheduled: true,
                progress,
            },
        )
        .await;
        for source in batch {
            let stored = self.reload(&source).await;
            if !stored.is_ok_and(|(stored, _)| stored.last != source.last || stored.failure != source.failure)
            {
                return sleep(UNRECORDED_DELAY).await;
            }
        }
    }
}
