//! The execs that this daemon knows of: asked for, running, and for a while those that ended.

use super::detach::Keys;
use parking_lot::Mutex;
use shoal_api_types::exec::{ExecCreateRequest, ExecInspect, ProcessConfig};
use shoal_node_drivers_shim::ExecHandle;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// How long an end can be asked for.
const ENDED_FOR: Duration = Duration::from_secs(300);
/// More than this are never kept; the oldest that ended go first.
const KEPT_MAX: usize = 8192;

#[derive(Clone, Default)]
pub struct Table {
    execs: Arc<Mutex<BTreeMap<String, Entry>>>,
    /// Rings when an exec has got further.
    changed: Arc<Notify>,
}

#[derive(Clone)]
pub struct Entry {
    pub container: String,
    pub request: Arc<ExecCreateRequest>,
    pub state: State,
}

#[derive(Clone)]
pub enum State {
    Created,
    /// Its process is being made.
    Starting,
    Running(Arc<ExecHandle>),
    Ended {
        exit_code: i64,
        pid: i64,
        at: Instant,
    },
}

impl Entry {
    pub fn inspect(&self, id: &str) -> ExecInspect {
        let request = &self.request;
        let (running, exit_code, pid) = match &self.state {
            State::Created | State::Starting => (false, None, 0),
            State::Running(handle) => (true, None, i64::from(handle.pid)),
            State::Ended { exit_code, pid, .. } => (false, Some(*exit_code), *pid),
        };
        let mut words = request.cmd.iter().cloned();
        let entrypoint = words.next().unwrap_or_default();
        ExecInspect {
            id: id.into(),
            running,
            exit_code,
            process_config: ProcessConfig {
                tty: request.tty,
                entrypoint,
                arguments: words.collect::<Vec<_>>().into(),
                privileged: Some(request.privileged),
                user: request.user.clone(),
            },
            open_stdin: request.attach_stdin,
            open_stderr: request.attach_stderr,
            open_stdout: request.attach_stdout,
            can_remove: false,
            container_id: self.container.clone(),
            detach_keys: Some(Keys::given(&request.detach_keys)),
            pid,
        }
    }
}

impl Table {
    pub fn insert(&self, id: &str, container: &str, request: ExecCreateRequest) {
        let mut execs = self.execs.lock();
        sweep(&mut execs);
        let entry = Entry {
            container: container.into(),
            request: Arc::new(request),
            state: State::Created,
        };
        execs.insert(id.into(), entry);
    }

    pub fn get(&self, id: &str) -> Option<Entry> {
        self.execs.lock().get(id).cloned()
    }

    /// Moves on from `Created`; false when somebody else already has.
    pub fn begin(&self, id: &str) -> bool {
        match self.execs.lock().get_mut(id) {
            Some(entry) if matches!(entry.state, State::Created) => {
                entry.state = State::Starting;
                self.changed.notify_waiters();
                true
            }
            _ => false,
        }
    }

    pub fn set(&self, id: &str, state: State) {
        if let Some(entry) = self.execs.lock().get_mut(id) {
            entry.state = state;
        }
        self.changed.notify_waiters();
    }

    /// Waits until an exec is past what `early` names; `None` once it is forgotten.
    pub async fn after(&self, id: &str, early: impl Fn(&State) -> bool) -> Option<State> {
        loop {
            // Before the look, so that no change is missed.
            let changed = self.changed.notified();
            match self.get(id)?.state {
                state if early(&state) => changed.await,
                state => return Some(state),
            }
        }
    }

    /// Those of a container that have not ended.
    pub fn of(&self, container: &str) -> Vec<String> {
        let open = |e: &Entry| e.container == container && !matches!(e.state, State::Ended { .. });
        self.execs
            .lock()
            .iter()
            .filter(|(_, e)| open(e))
            .map(|(id, _)| id.clone())
            .collect()
    }

    /// The container's process is gone: what never started never will.
    pub fn container_ended(&self, container: &str) {
        self.execs
            .lock()
            .retain(|_, e| e.container != container || !matches!(e.state, State::Created));
        self.changed.notify_waiters();
    }

    /// The container is no more, and nobody can ask about what ran in it.
    pub fn container_removed(&self, container: &str) {
        self.execs.lock().retain(|_, e| e.container != container);
        self.changed.notify_waiters();
    }

    /// Adopts a detached exec of an earlier daemon, without its request.
    pub fn readopt(&self, id: String, container: &str, handle: ExecHandle) {
        let entry = Entry {
            container: container.into(),
            request: Arc::default(),
            state: State::Running(Arc::new(handle)),
        };
        self.execs.lock().insert(id.clone(), entry);
        self.watch(id);
    }

    /// Notes the end of a running exec when it comes.
    pub fn watch(&self, id: String) {
        let table = self.clone();
        shoal_node_spawn::spawn(async move {
            let Some(Entry {
                state: State::Running(handle),
                ..
            }) = table.get(&id)
            else {
                return;
            };
            let exit = handle.exited().await;
            table.ended(&id, exit.code, handle.pid);
        });
    }

    pub fn ended(&self, id: &str, exit_code: i32, pid: u32) {
        let state = State::Ended {
            exit_code: i64::from(exit_code),
            pid: i64::from(pid),
            at: Instant::now(),
        };
        self.set(id, state);
    }
}

fn sweep(execs: &mut BTreeMap<String, Entry>) {
    let old = |e: &Entry| matches!(e.state, State::Ended { at, .. } if at.elapsed() > ENDED_FOR);
    execs.retain(|_, e| !old(e));
    while execs.len() >= KEPT_MAX {
        let first = execs
            .iter()
            .filter_map(|(id, e)| match e.state {
                State::Ended { at, .. } => Some((at, id.clone())),
                _ => None,
            })
            .min();
        match first {
            Some((_, id)) => execs.remove(&id),
            None => return,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_asks_before_the_start_waits_for_it() {
        let table = Table::default();
        table.insert("e", "c", ExecCreateRequest::default());
        assert!(table.begin("e"));
        let begun = table.after("e", |state| matches!(state, State::Starting));
        tokio::pin!(begun);
        assert!(futures_util::poll!(begun.as_mut()).is_pending());
        table.ended("e", 126, 0);
        assert!(matches!(begun.await, Some(State::Ended { exit_code: 126, .. })));
        table.container_removed("c");
        assert!(table.after("e", |_| true).await.is_none());
    }
}
