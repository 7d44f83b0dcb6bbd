//! Statuses of tasks on their way into the log, in batches.
//!
//! A report is acknowledged when it is in the batch, and stays there until it is committed. If this manager dies
//! first, its agents find another one and report whatever the cluster does not know yet.

use crate::ledger::{Ledger, WriteError};
use parking_lot::Mutex;
use shoal_node_core_cluster::reports::Batch;
use shoal_raft_objects::{NodeId, Proposal, TaskId, TaskStatus, Time, Write};
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// How long a batch waits for company.
const GATHER: Duration = Duration::from_millis(5);
/// Before a batch that could not be written is tried again.
const RETRY: Duration = Duration::from_millis(100);
/// As long as a node searches for a manager before it restarts containers by itself.
const STALLED_AFTER: Duration = Duration::from_secs(8);

#[derive(Default)]
pub(crate) struct Reports {
    batch: Mutex<Batch>,
    /// Since when statuses are being written without success.
    writing: Mutex<Option<Instant>>,
    wake: Notify,
}

impl Reports {
    pub fn offer(&self, ledger: &Ledger, node: &NodeId, task: &TaskId, status: TaskStatus) {
        if self
            .batch
            .lock()
            .offer(&ledger.state(), node, task, status, ledger.now().clock)
        {
            self.wake.notify_one();
        }
    }

    /// A sole manager keeps its sessions while its disk hangs, but replaces no task.
    pub fn is_stalled(&self) -> bool {
        self.writing
            .lock()
            .is_some_and(|since| since.elapsed() >= STALLED_AFTER)
    }

    pub async fn run(&self, ledger: Ledger, stop: CancellationToken) {
        let mut wake_at: Option<Time> = None;
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.wake.notified() => tokio::time::sleep(GATHER).await,
                () = until(&ledger, wake_at) => {}
            }
            let decision = self.batch.lock().take(ledger.now());
            wake_at = decision.wake_at;
            self.writing.lock().get_or_insert_with(Instant::now);
            let written = decision.proposals.iter().map(|p| ledger.propose(p));
            let outcomes = tokio::select! {
                () = stop.cancelled() => return,
                outcomes = futures_util::future::join_all(written) => outcomes,
            };
            let mut failed = false;
            for (proposal, outcome) in decision.proposals.iter().zip(outcomes) {
                match outcome {
                    Ok(_) => {}
                    // Statuses are merged or ignored, never refused; nothing to be gained by trying again.
                    Err(WriteError::Refused(refusal)) => {
                        tracing::error!(%refusal, "could not store task statuses: the cluster store rejected the write")
                    }
                    Err(WriteError::Other(error)) => {
                        tracing::debug!(%error, "could not store task statuses; retrying");
                        self.put_back(&ledger, proposal);
                        failed = true;
                    }
                }
            }
            if failed {
                tokio::time::sleep(RETRY).await;
                self.wake.notify_one();
            } else {
                *self.writing.lock() = None;
            }
        }
    }

    fn put_back(&self, ledger: &Ledger, proposal: &Proposal) {
        let state = ledger.state();
        let mut batch = self.batch.lock();
        for write in &proposal.writes {
            if let Write::Status { task, status } = write
                && let Some(known) = state.task(task)
            {
                batch.offer(&state, &known.node_id, task, status.clone(), proposal.clock);
            }
        }
    }
}

/// Sleeps until `at` by the swarm's clock; for ever without one.
pub(crate) async fn until(ledger: &Ledger, at: Option<Time>) {
    match at {
        Some(at) => tokio::time::sleep(at.since(ledger.now().clock)).await,
        None => std::future::pending().await,
    }
}
