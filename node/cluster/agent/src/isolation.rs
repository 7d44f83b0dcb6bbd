//! Whether this node is without managers, and the tasks that wait for one meanwhile.

use parking_lot::Mutex;
use shoal_raft_objects::{Task, TaskId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot};

/// A user's consent to a start, which receives the result.
pub(crate) type Confirmation = oneshot::Sender<Result<(), String>>;

#[derive(Clone)]
pub(crate) struct Waiting {
    pub task: Arc<Task>,
    /// In the form of a daemon's warning.
    pub why: String,
    /// Closed once the task has stopped waiting.
    pub confirm: mpsc::Sender<Confirmation>,
}

/// Why this machine gets no session.
#[derive(Clone, Debug)]
pub(crate) enum Refusal {
    /// The managers take it for a possible clone.
    Clone(String),
    /// Its take-over is recorded, and waits for the end of the former machine's leases.
    Leases(String),
}

impl Refusal {
    pub fn into_message(self) -> String {
        let (Self::Clone(why) | Self::Leases(why)) = self;
        why
    }
}

#[derive(Default)]
pub(crate) struct Isolation {
    /// When the current search for a session began, and how long an election may make it take.
    search: Mutex<Option<(Instant, Duration)>>,
    waiting: Mutex<BTreeMap<TaskId, Waiting>>,
    refusal: Mutex<Option<Refusal>>,
}

impl Isolation {
    pub fn begin_search(&self, limit: Duration) {
        self.search.lock().get_or_insert((Instant::now(), limit));
    }

    /// A manager does not accept this machine as the node, so it must not act on its own.
    pub fn record_refusal(&self, refusal: Refusal) {
        *self.refusal.lock() = Some(refusal);
        if let Some((since, _)) = &mut *self.search.lock() {
            *since = Instant::now();
        }
    }

    /// The reason, in that manager's words.
    pub fn refusal(&self) -> Option<Refusal> {
        self.refusal.lock().clone()
    }

    pub fn end_search(&self) {
        *self.refusal.lock() = None;
        *self.search.lock() = None;
        self.waiting.lock().clear();
    }

    /// A manager that cannot commit counts as none.
    pub fn set_stalled(&self, is_stalled: bool) {
        match is_stalled {
            true => self.begin_search(Duration::ZERO),
            false => self.end_search(),
        }
    }

    /// A manager without a quorum accepts no session, so that case is included.
    pub fn is_isolated(&self) -> bool {
        self.search
            .lock()
            .is_some_and(|(since, limit)| since.elapsed() >= limit)
    }

    pub fn add_waiting(&self, waiting: Waiting) {
        self.waiting.lock().insert(waiting.task.id.clone(), waiting);
    }

    pub fn waiting(&self) -> Vec<Waiting> {
        let is_isolated = self.is_isolated();
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, one| is_isolated && !one.confirm.is_closed());
        waiting.values().cloned().collect()
    }

    /// Starts the waiting tasks of a service, and returns the first error.
    pub async fn confirm(&self, service: &str) -> Result<(), String> {
        let mut results = Vec::new();
        for waiting in self.waiting() {
            if waiting.task.service.name == service {
                let (confirmation, result) = oneshot::channel();
                let _ = waiting.confirm.try_send(confirmation);
                let gone = format!("task {} no longer waits", waiting.task.name());
                results.push(result.await.unwrap_or(Err(gone)));
            }
        }
        if results.is_empty() {
            return Err(format!(
                "no replica of service {service} waits for a manager on this node: `shoal info` lists those that do"
            ));
        }
        results.into_iter().collect()
    }
}
