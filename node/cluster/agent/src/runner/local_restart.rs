//! Restarts an ended task's container while this node reaches no manager, as `core/host::task::local_restart` decides.
//!
//! The end is reported as usual, and a restart retracts that report. If a manager has received it all the same, the task is
//! revoked in the next session, and its successor waits until it has stopped.
//!
//! A successor that only waits for its restart delay is started by the same rules, in the place of the task that ended.
//! So is one for which an update has stopped its predecessor.

use super::{Failure, Interruption, Runner, Wanted};
use crate::executor::{Started, TaskError};
use crate::isolation::{Confirmation, Waiting};
use crate::orders::uptime;
use crate::worker::Switch;
use shoal_node_core_host::task::local_restart::Obstacle;
use shoal_node_core_host::taskstep::{Act, Report, STARTED};
use shoal_raft_objects::{Task, TaskState, TaskStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

const POLL: Duration = Duration::from_millis(250);

impl Runner {
    /// Returns when something else is wanted, or after an attempt to restart.
    pub(super) async fn rest(&mut self, wanted: &Wanted) -> Result<(), Interruption> {
        let (task, status) = (&wanted.task, self.status.lock().clone());
        let has_ended = status.state.is_terminal();
        let is_held = wanted.desired() == TaskState::Ready;
        let is_prepared = is_held && status.state == TaskState::Ready;
        let is_delayed = is_prepared && task.start_after.is_some();
        let ended = is_delayed.then(|| self.worker.ended_predecessor(task)).flatten();
        let status = ended.unwrap_or(status);
        let stands = status.state.is_terminal() && wanted.desired() <= TaskState::Running;
        if stands && has_ended {
            self.shared.networks.set_down(&task.id, true);
        }
        let delay = self.attempts.delay(task, &status, uptime()).filter(|_| stands);
        let may_switch =
            is_prepared && !is_delayed && task.move_id.is_empty() && task.job_iteration.is_none();
        let mut changes = self.wanted.clone();
        let turn = async {
            match delay {
                Some(delay) => {
                    self.await_turn(wanted, self.obstacle(wanted, &status), delay)
                        .await
                }
                None if may_switch && task.spec.container_spec.is_some() => self.await_switch(wanted).await,
                None => std::future::pending().await,
            }
        };
        let confirmation = tokio::select! {
            biased;
            changed = changes.changed() => return changed.map_err(|_| Interruption::Over),
            confirmation = turn => confirmation,
        };
        tracing::info!(task = %task.id, "restarting a task's container without the managers");
        self.shared.networks.set_down(&task.id, true);
        self.shared.networks.set_early(&task.id, is_held);
        if delay.is_some() {
            self.attempts.record(task, &status, uptime());
        }
        let result = match self.restart(wanted).await {
            Ok(started) => {
                self.was_continuous = true;
                self.say(
                    task,
                    report(TaskState::Running, ""),
                    Some(started.container),
                    Some(started.ports),
                );
                Ok(())
            }
            Err(Failure::Interrupted(interruption)) => return Err(interruption),
            Err(Failure::Task(error)) => {
                tracing::warn!(task = %task.id, %error, "could not restart a task's container");
                self.node_fault = status.node_fault;
                self.say(task, report(TaskState::Failed, &error.to_string()), None, None);
                Err(format!("could not start task {}: {error}", task.name()))
            }
        };
        if let Some(confirmation) = confirmation {
            let _ = confirmation.send(result.clone());
        }
        if result.is_ok() {
            let executor = self.shared.executor.clone();
            let ready = self
                .unless_changed(Act::Wait, executor.await_ready(task, &drop::<String>))
                .await?;
            // After such an error it has ended or is unhealthy, which the wait for its end handles.
            self.shared
                .networks
                .set_down(&task.id, matches!(ready, Err(TaskError::Fatal(_))));
        }
        Ok(())
    }

    fn obstacle(&self, wanted: &Wanted, ended: &TaskStatus) -> Option<Obstacle> {
        let (task, files) = (&wanted.task, &wanted.secrets_and_configs);
        Obstacle::of(task, ended, &files.secrets, &files.configs, self.was_continuous)
    }

    async fn await_switch(&self, wanted: &Wanted) -> Option<Confirmation> {
        loop {
            sleep(POLL).await;
            if !self.shared.isolation.is_isolated() {
                continue;
            }
            let obstacle = match self.worker.switch(&wanted.task) {
                Switch::NotDue => continue,
                Switch::Due(ended) => self.obstacle(wanted, &ended),
                Switch::Elsewhere => self
                    .obstacle(wanted, &wanted.task.status)
                    .or(Some(Obstacle::Predecessor)),
            };
            return self.await_turn(wanted, obstacle, Duration::ZERO).await;
        }
    }

    async fn await_turn(
        &self,
        wanted: &Wanted,
        obstacle: Option<Obstacle>,
        delay: Duration,
    ) -> Option<Confirmation> {
        let (task, isolation) = (&wanted.task, &self.shared.isolation);
        if obstacle.is_none() {
            sleep(delay).await;
        }
        let (confirm, mut confirmations) = mpsc::channel(1);
        let mut confirmation: Option<Confirmation> = None;
        loop {
            let mut why = None;
            if isolation.is_isolated() {
                why = match &obstacle {
                    None | Some(Obstacle::Unconfirmed | Obstacle::Predecessor) => {
                        self.disconnection(task).await
                    }
                    Some(other) => Some(other.describe(task)),
                };
                if why.is_none() && obstacle.is_none() && self.shared.executor.can_restart(task).await {
                    return None;
                }
                if why.is_none() && confirmation.is_some() {
                    return confirmation;
                }
                if let Some(why) = why.clone().or_else(|| Some(obstacle.as_ref()?.describe(task))) {
                    let (task, confirm) = (task.clone(), confirm.clone());
                    isolation.add_waiting(Waiting { task, why, confirm });
                }
            }
            if let Some((refused, why)) = confirmation.zip(why) {
                let _ = refused.send(Err(why));
            }
            confirmation = timeout(POLL, confirmations.recv()).await.ok().flatten();
        }
    }

    /// A replica that other nodes cannot reach stays down, so that it gets no requests.
    async fn disconnection(&self, task: &Arc<Task>) -> Option<String> {
        let announced = self.shared.networks.announced_key(&task.node_id);
        let why = self
            .shared
            .executor
            .disconnection(task.clone(), announced)
            .await?;
        Some(format!("task {} waits for a manager: {why}", task.name()))
    }

    async fn restart(&mut self, wanted: &Wanted) -> Result<Started, Failure> {
        let (task, files) = (wanted.task.clone(), wanted.secrets_and_configs.clone());
        self.node_fault = false;
        self.shared.reporter.retract(&task.id);
        self.say(&task, report(TaskState::Running, ""), None, None);
        self.shared.executor.make_room().await;
        // The next daemon would neither watch nor stop a task that is saved as ended.
        let saved = self.worker.save().await;
        saved.map_err(|error| {
            TaskError::Temporary(format!("could not save the tasks of this node: {error}"))
        })?;
        let permit = self.shared.permits.clone().acquire_owned();
        let _permit = self.unless_changed(Act::Wait, permit).await?;
        let executor = self.shared.executor.clone();
        let restart = async move { executor.restart(&task, &files).await };
        Ok(self.shared.uninterrupted(restart).await?)
    }

    pub(super) async fn await_predecessor(&mut self, task: &Task) -> Result<(), Interruption> {
        while self.worker.has_running_predecessor(task) {
            self.unless_changed(Act::Start, sleep(POLL)).await?;
        }
        Ok(())
    }
}

fn report(state: TaskState, error: &str) -> Report {
    Report {
        state,
        message: Some(STARTED),
        error: error.into(),
    }
}
