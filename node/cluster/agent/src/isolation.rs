//! Whether this node is without managers, and the tasks that wait for one meanwhile.

use parking_lot::Mutex;
use shoal_node_core_host::task::local_restart::Obstacle;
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
    pub obstacle: Obstacle,
    /// Closed once the task has stopped waiting.
    pub confirm: mpsc::Sender<Confirmation>,
}

#[derive(Default)]
pub(crate) struct Isolation {
    /// When the current search for a session began, and how long an election may make it take.
    search: Mutex<Option<(Instant, Duration)>>,
    waiting: Mutex<BTreeMap<TaskId, Waiting>>,
    refusal: Mutex<Option<String>>,
}

impl Isolation {
    pub fn begin_search(&self, limit: Duration) {
        self.search.lock().get_or_insert((Instant::now(), limit));
    }

    /// A manager takes this machine for a clone, so it must not act on its own.
    pub fn record_refusal(&self, why: &str) {
        *self.refusal.lock() = Some(why.to_owned());
        if let Some((since, _)) = &mut *self.search.lock() {
            *since = Instant::now();
        }
    }

    /// The reason, in that manager's words.
    pub fn refusal(&self) -> Option<String> {
        self.refusal.lock().clone()
    }

    pub fn end_search(&self) {
        *self.refusal.lock() = None;
        *self.search.lock() = None;
        self.waiting.lock().clear();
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
