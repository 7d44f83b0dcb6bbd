//! What all simulated agents have seen.

use parking_lot::Mutex;
use shoal_raft_objects::{ServiceId, Task, TaskId, TaskState};
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{LazyLock, OnceLock};
use std::time::Instant;

/// Prints an event with the time since the first one.
pub fn log(event: &str) {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    eprintln!("{:8.2} s  {event}", START.elapsed().as_secs_f64());
}

#[derive(Default)]
pub struct Tally {
    sessions: AtomicUsize,
    /// The address of the manager that was killed.
    killed: OnceLock<String>,
    lost: AtomicUsize,
    slots: Mutex<HashMap<(ServiceId, u64), TaskId>>,
    disturbed: AtomicUsize,
}

impl Tally {
    pub fn session_opened(&self) {
        self.sessions.fetch_add(1, Relaxed);
    }

    pub fn session_ended(&self, manager: &str, why: &anyhow::Error) {
        self.sessions.fetch_sub(1, Relaxed);
        if self.killed.get().is_none_or(|killed| killed != manager) {
            self.lost.fetch_add(1, Relaxed);
            log(&format!("lost a session with {manager}: {why}"));
        }
    }

    pub fn set_killed(&self, manager: String) {
        log(&format!("killing the leader {manager}"));
        self.killed.get_or_init(|| manager);
    }

    pub fn assigned(&self, task: &Task) {
        let before = self
            .slots
            .lock()
            .insert((task.service_id.clone(), task.slot), task.id.clone());
        if task.desired != TaskState::Running || before.is_some_and(|before| before != task.id) {
            self.disturbed.fetch_add(1, Relaxed);
        }
    }

    /// Those that are open.
    pub fn sessions(&self) -> usize {
        self.sessions.load(Relaxed)
    }

    /// Sessions that have ended although their manager lived.
    pub fn lost(&self) -> usize {
        self.lost.load(Relaxed)
    }

    /// Those whose task has reached an agent.
    pub fn slots(&self) -> usize {
        self.slots.lock().len()
    }

    /// How often a task was stopped, or a slot got a second one.
    pub fn disturbed(&self) -> usize {
        self.disturbed.load(Relaxed)
    }
}
