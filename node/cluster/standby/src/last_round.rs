//! The round after a shutdown has stopped the containers, which gives the standby all writes.

use crate::worker::{RETRY_MIN, Worker};
use crate::{problem, send};
use shoal_api_types::swarm::StandbyProblemKind as Kind;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

pub const TIMEOUT: Duration = Duration::from_secs(120);
/// The standby may still be busy with the round that the shutdown has interrupted.
const RETRY_FOR: Duration = Duration::from_secs(5);

pub struct LastRound {
    worker: Arc<Worker>,
    /// The leased tasks that were running when the agent stopped.
    tasks: Vec<String>,
}

impl LastRound {
    pub fn prepare(worker: &Arc<Worker>) -> Option<Self> {
        worker.can_send().then(|| {
            let running = worker.node.config.containers.task_run_dirs();
            let tasks = worker.order().tasks.into_iter().map(|task| task.to_string());
            Self {
                worker: worker.clone(),
                tasks: tasks.filter(|task| running.contains_key(task)).collect(),
            }
        })
    }

    pub async fn send(&self) {
        let replica = self.worker.order().name;
        let sent = timeout(TIMEOUT, self.try_send()).await;
        match sent.unwrap_or_else(|_| Err(problem::failed("timed out"))) {
            Ok(()) => tracing::info!(replica, "sent the last writes to the standby"),
            Err(problem) => tracing::warn!(
                replica,
                error = problem.message,
                "could not send the last writes to the standby"
            ),
        }
    }

    async fn try_send(&self) -> problem::Result<()> {
        let (worker, began) = (&self.worker, Instant::now());
        worker.order.send_modify(|order| order.settings.rate = None);
        let is_idle = worker
            .node
            .config
            .containers
            .writers(&worker.order().volumes)
            .is_empty();
        let stopped = if is_idle { &self.tasks[..] } else { &[] };
        let mut mirrors = worker.mirrors.lock().await;
        loop {
            match send::round(worker, &mut mirrors, stopped).await {
                Err(problem)
                    if matches!(problem.kind, Kind::Unreachable | Kind::Failed)
                        && began.elapsed() < RETRY_FOR =>
                {
                    sleep(RETRY_MIN).await
                }
                sent => return sent.map(drop),
            }
        }
    }
}
