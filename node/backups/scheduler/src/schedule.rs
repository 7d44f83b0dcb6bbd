//! Starts the backups that are due.

use crate::progress::Progress;
use crate::turns::{Turn, Work};
use crate::{Scheduler, now};
use shoal_api_types::backup::Source;
use shoal_node_core_backup::statuses;
use shoal_raft_objects::BackupTarget;
use std::collections::HashMap;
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
            if self.has_work() {
                tokio::select! {
                    () = self.keep_discovering() => {}
                    () = self.keep_checking_nodes() => {}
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
            let error = self.discover().await.err();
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
            let mut due = statuses(&targets, &sources, now());
            due.retain(|status| status.next.is_some_and(|next| next <= now()));
            // The longest wait first, so that frequent backups starve no others.
            due.sort_by_key(|status| status.next);
            for source in due.into_iter().map(|status| status.source) {
                let key = (source.target.clone(), source.name.clone());
                if !started.contains_key(&key)
                    && let Some(turn) = self.turns.try_take(&source, Work::Write)
                {
                    started.insert(key, tasks.spawn(self.clone().run_due(source, turn)));
                }
            }
            sleep(TICK).await;
        }
    }

    async fn run_due(self, source: Source, turn: Turn) {
        // The failure is logged and stored.
        let _ = self.back_up(&source, false, &Progress::default()).await;
        drop(turn);
        let is_recorded = |(stored, _): (Source, _)| {
            (stored.last, stored.failure) != (source.last.clone(), source.failure.clone())
        };
        if !self.reload(&source).await.is_ok_and(is_recorded) {
            sleep(UNRECORDED_DELAY).await;
        }
    }
}
