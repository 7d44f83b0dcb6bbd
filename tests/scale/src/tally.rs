//! What all simulated agents have seen.

use parking_lot::Mutex;
use shoal_raft_objects::{ServiceId, Task, TaskId, TaskState};
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

#[derive(Default)]
pub struct Tally {
    sessions: AtomicUsize,
    /// The manager and the reason.
    ended: Mutex<Vec<(String, String)>>,
    slots: Mutex<HashMap<(ServiceId, u64), TaskId>>,
    disturbed: AtomicUsize,
}

impl Tally {
    pub fn session_opened(&self) {
        self.sessions.fetch_add(1, Relaxed);
    }

    pub fn session_ended(&self, manager: &str, why: &anyhow::Error) {
        self.sessions.fetch_sub(1, Relaxed);
        self.ended.lock().push((manager.to_owned(), why.to_string()));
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

    /// Why each session has ended that another manager than `killed` held.
    pub fn ended_elsewhere(&self, killed: &str) -> Vec<String> {
        let ended = self.ended.lock();
        ended
            .iter()
            .filter(|(at, _)| at != killed)
            .map(|(_, why)| why.clone())
            .collect()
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
