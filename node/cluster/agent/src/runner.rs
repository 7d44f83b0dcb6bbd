//! One task from assignment to its end: asks `taskstep` what to do, has the executor do it, says what came of it.

mod local_restart;

use crate::executor::{Executor, Exit, SecretsAndConfigs, TaskError};
use crate::isolation::Isolation;
use crate::leases::{HeldLease, Leases};
use crate::network_state::NetworkState;
use crate::orders::Orders;
use crate::provided_secrets::SecretProviders;
use crate::reporter::Reporter;
use crate::worker::Worker;
use parking_lot::Mutex;
use shoal_node_core_host::task::http_probe::is_doubt;
use shoal_node_core_host::task::local_restart::Attempts;
use shoal_node_core_host::taskstep::{self, Act, Outcome, Report};
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{Task, TaskState, TaskStatus, Time};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio_util::task::TaskTracker;

/// Pauses between tries of what may succeed later.
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(15);

/// What the cluster wants of a task now.
#[derive(Clone)]
pub(crate) struct Wanted {
    pub task: Arc<Task>,
    pub secrets_and_configs: Arc<SecretsAndConfigs>,
    /// False once the task was taken from this node.
    pub assigned: bool,
}

impl Wanted {
    /// What is desired here. A task that the managers have given up on is over, whatever it does on this node.
    pub fn desired(&self) -> TaskState {
        if !self.assigned || self.task.status.state.is_terminal() {
            self.task.desired.max(TaskState::Shutdown)
        } else {
            self.task.desired
        }
    }
}

/// Shared by all runners of a node.
pub(crate) struct Shared {
    pub executor: Arc<dyn Executor>,
    pub secret_providers: SecretProviders,
    pub reporter: Reporter,
    pub orders: Orders,
    pub isolation: Isolation,
    pub networks: NetworkState,
    pub leases: Arc<Leases>,
    /// One for each task that is being prepared, started, stopped or removed.
    pub permits: Arc<Semaphore>,
    /// Changes of the host that are in progress.
    pub changes: TaskTracker,
    /// Woken when a status changed, so that the tasks are saved.
    pub changed: Notify,
}

impl Shared {
    /// Runs a change of the host to its end, even if the caller is dropped: half a container belongs to no task, and nothing
    /// would remove it.
    pub async fn uninterrupted<T: Send + 'static>(
        &self,
        change: impl Future<Output = Result<T, TaskError>> + Send + 'static,
    ) -> Result<T, TaskError> {
        let ended = self.changes.spawn(change).await;
        ended.unwrap_or_else(|error| Err(TaskError::Fatal(format!("internal error: {error}"))))
    }
}

pub(crate) struct Runner {
    pub shared: Arc<Shared>,
    pub wanted: watch::Receiver<Wanted>,
    pub status: Arc<Mutex<TaskStatus>>,
    /// With the values from secret providers, from the first attempt to prepare until the start: each is requested once.
    pub provided: Option<Arc<SecretsAndConfigs>>,
    pub lease: Option<HeldLease>,
    /// The task has failed by a fault of this node.
    pub node_fault: bool,
    pub worker: Arc<Worker>,
    pub attempts: Attempts,
    /// This agent has prepared the container or seen it run, and no user has stopped it since.
    pub was_continuous: bool,
}

/// Why an act ended early.
enum Interruption {
    /// Something else is wanted now.
    Changed,
    /// The agent goes away; nothing more is to be done.
    Over,
}

/// Why one attempt at an act did not succeed.
enum Failure {
    Interrupted(Interruption),
    Task(TaskError),
}

impl From<Interruption> for Failure {
    fn from(interruption: Interruption) -> Self {
        Self::Interrupted(interruption)
    }
}

impl From<TaskError> for Failure {
    fn from(error: TaskError) -> Self {
        Self::Task(error)
    }
}

impl Runner {
    /// Returns once the task is removed from this node, or the agent goes away.
    pub async fn run(mut self) {
        loop {
            let wanted = self.wanted.borrow_and_update().clone();
            let state = self.status.lock().state;
            if state >= TaskState::Running {
                self.provided = None;
            }
            if wanted.desired() > TaskState::Running {
                self.shared.networks.set_early(&wanted.task.id, false);
            }
            let step = taskstep::step(state, wanted.desired(), wanted.assigned);
            let reported = step.report.is_some();
            if let Some(report) = step.report {
                let container = match report.state {
                    TaskState::Starting => self.shared.executor.starting_container(&wanted.task).await,
                    _ => None,
                };
                self.say(&wanted.task, report, container, None);
            }
            self.hold_lease(&wanted.task);
            if step.act == Act::Rest {
                if !reported && matches!(self.rest(&wanted).await, Err(Interruption::Over)) {
                    return;
                }
                continue;
            }
            let state = self.status.lock().state;
            match self.act(&wanted, step.act).await {
                Ok((outcome, container, ports)) => {
                    if let Some(report) = taskstep::report_after(state, step.act, &outcome) {
                        if report.state.is_terminal() && wanted.task.lease.is_some() {
                            self.fence(&wanted.task).await;
                        }
                        self.say(&wanted.task, report, container, ports);
                    }
                    if step.act == Act::Remove {
                        return;
                    }
                }
                Err(Interruption::Changed) => {}
                Err(Interruption::Over) => return,
            }
        }
    }

    /// A lease is renewed from the start until the end of a graceful stop.
    fn hold_lease(&mut self, task: &Arc<Task>) {
        let state = self.status.lock().state;
        if state.is_terminal() {
            self.lease = None;
        } else if state >= TaskState::Starting && self.lease.is_none() {
            self.lease = task.lease.map(|length| self.shared.leases.hold(task, length));
        }
    }

    /// Waits until no process of the task exists: its successor starts as soon as a terminal state is reported.
    async fn fence(&self, task: &Task) {
        let mut pause = RETRY_FIRST;
        while let Err(error) = self.shared.executor.fence(task).await {
            tracing::warn!(task = %task.id, %error, "could not kill the processes of a task with a lease; retrying");
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    async fn act(&mut self, wanted: &Wanted, act: Act) -> Result<Done, Interruption> {
        let mut pause = RETRY_FIRST;
        loop {
            if act.needs_fresh_orders() {
                let shared = self.shared.clone();
                self.unless_changed(act, async move { shared.orders.wait_fresh().await })
                    .await?;
            }
            // What waited for fresh orders acts on them: the saved task has no credentials, secrets or configs.
            let wanted = match act.needs_fresh_orders() {
                true => self.wanted.borrow().clone(),
                false => wanted.clone(),
            };
            let error = match self.attempt(wanted, act).await {
                Ok(done) => return Ok(done),
                Err(Failure::Interrupted(interruption)) => return Err(interruption),
                // Stopping and removing never give up: something may still run.
                Err(Failure::Task(TaskError::Fatal(error)))
                    if !matches!(act, Act::Shutdown | Act::Remove) =>
                {
                    return Ok((Outcome::Failed { error }, None, None));
                }
                Err(Failure::Task(TaskError::NodeFault(error)))
                    if matches!(act, Act::Prepare | Act::Start) =>
                {
                    self.node_fault = true;
                    return Ok((Outcome::Failed { error }, None, None));
                }
                Err(Failure::Task(error)) => error,
            };
            // `act` was the operation's key until 0.2.0.
            tracing::warn!(task = %self.wanted.borrow().task.id, operation = ?act, ?act, %error, "could not complete a task operation; retrying");
            self.unless_changed(act, tokio::time::sleep(pause)).await?;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    async fn attempt(&mut self, wanted: Wanted, act: Act) -> Result<Done, Failure> {
        let (shared, executor) = (self.shared.clone(), self.shared.executor.clone());
        let (task, files) = (wanted.task, wanted.secrets_and_configs);
        // Before the permit: a provider that hangs must not delay other tasks.
        if matches!(act, Act::Prepare | Act::Start) && self.provided.is_none() {
            let complete = shared.secret_providers.complete(&task, &files);
            self.provided = self.unless_changed(act, complete).await??.map(Arc::new);
        }
        let files = self.provided.clone().unwrap_or(files);
        if act == Act::Start {
            self.await_predecessor(&task).await?;
        }
        if let (Act::Start, Some(lease)) = (act, self.lease.clone()) {
            self.unless_changed(act, lease.wait_fresh()).await?;
        }
        // Before the permit too: those tasks need one, and a registry that stalls must delay no other task.
        let mut image_id = None;
        if act == Act::Prepare {
            self.unless_changed(act, executor.await_others(&task)).await??;
            image_id = self.unless_changed(act, executor.fetch(&task, &files)).await??;
        }
        let permit = self.permit(act).await?;
        match act {
            Act::Prepare => {
                let prepare = async move { executor.prepare(&task, image_id).await };
                shared.uninterrupted(prepare).await?;
                self.was_continuous = true;
            }
            Act::Start => return self.start(task, files, permit).await,
            Act::Wait => {
                let exit = self.await_end(&task).await?;
                self.node_fault = exit.node_fault;
                self.was_continuous = (self.was_continuous || exit.was_running) && !exit.stopped_by_user;
                let outcome = match (exit.code, exit.error) {
                    // It handled the stop signal, but has not completed its work.
                    (0, Some(error)) if exit.node_fault => Outcome::Failed { error },
                    (exit_code, error) => Outcome::Ended { exit_code, error },
                };
                return Ok((outcome, Some(exit.container), None));
            }
            Act::Shutdown => {
                // A stop may take the whole grace period, and the engine finishes it without us.
                self.unless_changed(act, executor.shutdown(&task)).await??;
            }
            Act::Remove => {
                let remove = async move { executor.remove(&task.id).await };
                shared.uninterrupted(remove).await?;
            }
            Act::Rest => {}
        }
        Ok((Outcome::Done, None, None))
    }

    /// Meanwhile the managers learn which ports the task serves, and so which its successor has to.
    async fn await_end(&mut self, task: &Task) -> Result<Exit, Failure> {
        let (shared, status) = (self.shared.clone(), self.status.clone());
        let change = |edit: &dyn Fn(&mut TaskStatus)| {
            let mut status = status.lock();
            let before = status.clone();
            edit(&mut status);
            if *status != before {
                // As in `Task::mark_changed`: the time is that of its start.
                status.timestamp.0 = status.timestamp.0.wrapping_add(1);
                shared.reporter.report(&task.id, &status);
            }
        };
        let report = |ports: Vec<u16>, error: String| {
            change(&|status| {
                status.served_ports = Some(ports.clone());
                // Only the probe ends its doubt.
                if !is_doubt(&status.err) {
                    status.err.clone_from(&error);
                }
            });
        };
        let doubt = |error: String| change(&|status| status.err.clone_from(&error));
        let probe = async {
            let has_passed = status.lock().passed_probe;
            if !has_passed && shared.executor.passes_probe(task, &doubt).await {
                change(&|status| {
                    status.passed_probe = true;
                    status.err.clear();
                });
            }
        };
        let watch = async { tokio::join!(shared.executor.watch_ports(task, &report), probe) };
        let end = async {
            let mut end = shared.executor.wait(task);
            tokio::select! {
                biased;
                exit = &mut end => exit,
                _ = watch => end.await,
            }
        };
        Ok(self.unless_changed(Act::Wait, end).await??)
    }

    /// Waiting takes as long as the task lives; only acts that cost something are counted.
    async fn permit(&mut self, act: Act) -> Result<Option<OwnedSemaphorePermit>, Failure> {
        if matches!(act, Act::Wait | Act::Rest) {
            return Ok(None);
        }
        let permit = self.shared.permits.clone().acquire_owned();
        let permit = self.unless_changed(act, permit).await?.ok();
        // The permit may have been long in coming.
        if act.needs_fresh_orders() && !self.shared.orders.fresh() {
            return Err(TaskError::Temporary("the node's assignments are out of date".into()).into());
        }
        Ok(permit)
    }

    async fn start(
        &mut self,
        task: Arc<Task>,
        files: Arc<SecretsAndConfigs>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<Done, Failure> {
        let executor = self.shared.executor.clone();
        let deadline = self.lease.as_ref().and_then(HeldLease::fresh_deadline);
        if task.lease.is_some() && deadline.is_none() {
            return Err(TaskError::Temporary("the task's lease is out of date".into()).into());
        }
        let start = {
            let (executor, task) = (executor.clone(), task.clone());
            async move { executor.start(&task, &files, deadline).await }
        };
        let started = self.shared.uninterrupted(start).await?;
        // Tasks that wait for their health checks must not keep others from starting or stopping.
        drop(permit);
        // Users need the container's ID to see why it does not become healthy.
        let starting = Report {
            state: TaskState::Starting,
            message: None,
            error: String::new(),
        };
        self.say(&task, starting, Some(started.container), None);
        let (shared, status) = (self.shared.clone(), self.status.clone());
        let report_delay = |error| {
            let mut status = status.lock();
            (status.err, status.timestamp) = (error, now());
            shared.reporter.report(&task.id, &status);
        };
        match self
            .unless_changed(Act::Start, executor.await_ready(&task, &report_delay))
            .await?
        {
            Ok(()) => Ok((Outcome::Done, None, Some(started.ports))),
            Err(TaskError::Fatal(error)) => {
                // Nothing else stops a task that has failed, and its replacement needs its ports and volumes.
                self.unless_changed(Act::Start, executor.shutdown(&task))
                    .await??;
                let exit = self.unless_changed(Act::Start, executor.wait(&task)).await?;
                let fault = exit.as_ref().ok().filter(|exit| exit.node_fault);
                self.node_fault = fault.is_some();
                let error = fault.and_then(|exit| exit.error.clone()).unwrap_or(error);
                Ok((
                    Outcome::Failed { error },
                    exit.ok().map(|exit| exit.container),
                    None,
                ))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Runs `work`, which is dropped if it no longer serves what is wanted. It must be safe to drop at any point.
    async fn unless_changed<T>(
        &mut self,
        act: Act,
        work: impl Future<Output = T>,
    ) -> Result<T, Interruption> {
        tokio::pin!(work);
        loop {
            tokio::select! {
                biased;
                changed = self.wanted.changed() => {
                    changed.map_err(|_| Interruption::Over)?;
                    let now = self.wanted.borrow().clone();
                    let state = self.status.lock().state;
                    if taskstep::step(state, now.desired(), now.assigned).act != act {
                        // The change must be seen by the loop above as well.
                        self.wanted.mark_changed();
                        return Err(Interruption::Changed);
                    }
                }
                done = &mut work => return Ok(done),
            }
        }
    }

    fn say(
        &self,
        task: &Task,
        report: Report,
        container: Option<ContainerStatus>,
        ports: Option<Vec<shoal_raft_objects::PortConfig>>,
    ) {
        let mut status = self.status.lock();
        status.state = report.state;
        status.timestamp = now();
        if let Some(message) = report.message {
            status.message = message.to_owned();
        }
        status.node_fault = self.node_fault;
        status.err = report.error;
        if let Some(container) = container {
            status.container = Some(container);
        }
        if let Some(ports) = ports {
            status.ports = ports;
        }
        let status = status.clone();
        self.shared.reporter.report(&task.id, &status);
        self.shared.changed.notify_one();
    }
}

type Done = (
    Outcome,
    Option<ContainerStatus>,
    Option<Vec<shoal_raft_objects::PortConfig>>,
);

pub(crate) fn now() -> Time {
    let since = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap_or_default();
    Time(i64::try_from(since.as_nanos()).unwrap_or(i64::MAX))
}
