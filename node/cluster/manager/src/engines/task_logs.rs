//! The logs of tasks, each read from the engine of its node.

use super::find;
use crate::logbroker::{Lines, QUEUE, Sink};
use crate::manager::Manager;
use futures_util::StreamExt;
use shoal_api_backend::{Class, Error, LogLine, LogSplitter, Logs, Result};
use shoal_api_types::Timestamp;
use shoal_api_wire::engines::ConnectRequest;
use shoal_api_wire::logs::{Batch, Line};
use shoal_api_wire::pipe::Pipe;
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, ServiceId, Task, TaskId, TaskState};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Logs that are read at a time where none is followed.
const READERS_MAX: usize = 64;
/// How often a follower looks for new tasks, and tries a log again that has broken off.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Whether the task's node, and whichever manager holds its session, know how to connect to an engine.
pub(crate) fn is_reachable(state: &State, task: &Task) -> bool {
    let node = state.node(&task.node_id);
    state.managers_support(FeatureLevel::V1)
        && node.is_none_or(|node| node.description.feature_level() >= FeatureLevel::V1)
}

pub(crate) fn is_assigned(task: &Task) -> bool {
    !task.node_id.is_empty() && task.status.state >= TaskState::Assigned
}

/// Reads the logs of `tasks`. A follower also gets those of the tasks that `service` starts later, until it is removed.
pub(crate) fn read(
    manager: Arc<Manager>,
    tasks: Vec<Arc<Task>>,
    service: Option<ServiceId>,
    options: Logs,
) -> Lines {
    let (sink, lines) = mpsc::channel(QUEUE);
    let options = Logs {
        timestamps: true,
        ..options
    };
    let reader = Reader {
        manager,
        sink,
        options,
    };
    shoal_node_spawn::spawn(async move {
        tokio::select! {
            biased;
            () = reader.sink.closed() => {}
            () = reader.manager.stop.cancelled() => reader.fail("the manager has stopped".into()).await,
            () = reader.read_all(tasks, service) => {}
        }
    });
    lines
}

#[derive(Clone)]
struct Reader {
    manager: Arc<Manager>,
    sink: Sink,
    /// In a task's own copy, `since` moves on with each line.
    options: Logs,
}

impl Reader {
    async fn read_all(&self, tasks: Vec<Arc<Task>>, service: Option<ServiceId>) {
        let mut known: HashSet<TaskId> = tasks.iter().map(|task| task.id.clone()).collect();
        let mut readers = JoinSet::new();
        for task in tasks {
            if !self.options.follow && readers.len() >= READERS_MAX {
                readers.join_next().await;
            }
            readers.spawn(self.clone().read_task(task));
        }
        while self.options.follow
            && let Some(service) = &service
        {
            tokio::time::sleep(LOOK_EVERY).await;
            let state = self.manager.ledger.state();
            if state.service(service).is_none() {
                break;
            }
            known.retain(|id| state.task(id).is_some());
            while readers.try_join_next().is_some() {}
            for task in state.tasks_of_service(service) {
                if is_assigned(task) && is_reachable(&state, task) && known.insert(task.id.clone()) {
                    let mut whole = self.clone();
                    whole.options.tail = None;
                    readers.spawn(whole.read_task(task.clone()));
                }
            }
        }
        while readers.join_next().await.is_some() {}
    }

    /// A followed log is read again until its task has ended: the container may not run yet, or its node may come back.
    async fn read_task(mut self, task: Arc<Task>) {
        let mut failed_before = false;
        loop {
            let ended = self.has_ended(&task);
            let failure = self.read_once(&task).await.err();
            if let Some(error) = &failure
                && !failed_before
            {
                self.report(&task, error).await;
            }
            if ended || !self.options.follow {
                return;
            }
            failed_before = failure.is_some();
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    fn has_ended(&self, task: &Task) -> bool {
        let state = self.manager.ledger.state();
        state.service(&task.service_id).is_none()
            || state
                .task(&task.id)
                .is_none_or(|task| task.status.state.is_terminal())
    }

    async fn read_once(&mut self, task: &Task) -> Result<()> {
        let request = ConnectRequest {
            node_id: task.node_id.to_string(),
            caller: self.manager.ledger.consensus().me().node.to_string(),
            task_logs: true,
        };
        let call = super::connect(&self.manager, &request).await;
        let call = call.map_err(|status| Error::unavailable(status.message()))?;
        let connection = Box::new(Pipe::new(call, &self.manager.stop));
        let mut log = match self
            .manager
            .http()?
            .read_log(connection, &task.name(), &self.options)
            .await
        {
            // Removed by a user or not made yet: it says nothing, and the service's other tasks are heard.
            Err(error) if error.class == Class::NotFound => return Ok(()),
            log => log?,
        };
        let mut splitter = LogSplitter::new(log.tty, self.options.details);
        loop {
            let chunk = log.frames.next().await.transpose()?;
            let lines = match &chunk {
                Some(chunk) => splitter.push(chunk)?,
                None => splitter.rest().into_iter().collect(),
            };
            if let Some(last) = lines.iter().rfind(|line| line.nanos > 0) {
                self.options.since = Some(Timestamp::from_unix_nanos(i128::from(last.nanos) + 1));
                self.options.tail = None;
            }
            self.send(task, lines).await;
            if chunk.is_none() {
                return Ok(());
            }
        }
    }

    /// An error ends a client's reading, so a follower is told in a line of the task instead.
    async fn report(&self, task: &Task, error: &Error) {
        let name = self
            .manager
            .ledger
            .state()
            .node(&task.node_id)
            .map(|node| find::shown(node).name);
        let text = format!(
            "no logs from node {}: {error}",
            name.as_deref().unwrap_or(task.node_id.as_str())
        );
        if !(self.options.follow && self.options.stderr) {
            return self.fail(text).await;
        }
        let line = LogLine {
            stderr: true,
            nanos: crate::ids::now().0,
            details: String::new(),
            data: format!("shoal: {text}\n").into(),
        };
        self.send(task, vec![line]).await;
    }

    async fn fail(&self, error: String) {
        let _ = self
            .sink
            .send(Ok(Batch {
                error,
                ..Batch::default()
            }))
            .await;
    }

    async fn send(&self, task: &Task, lines: Vec<LogLine>) {
        let lines = lines.into_iter().map(|line| Line {
            task_id: task.id.to_string(),
            node_id: task.node_id.to_string(),
            stream: if line.stderr { 2 } else { 1 },
            timestamp: line.nanos,
            data: line.data,
            details: line.details,
        });
        let batch = Batch {
            lines: lines.collect(),
            ..Batch::default()
        };
        // A client that has gone ends all readers.
        let _ = self.sink.send(Ok(batch)).await;
    }
}
