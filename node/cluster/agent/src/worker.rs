//! The tasks of this node: who is assigned, a runner for each.

use crate::agent::FindSecret;
use crate::executor::SecretsAndConfigs;
use crate::fetch_ahead;
use crate::runner::{Runner, Shared, Wanted};
use crate::saved_tasks::SavedTasks;
use parking_lot::Mutex;
use shoal_node_core_host::task::local_restart::Attempts;
use shoal_raft_objects::{Config, Secret, StopReason, Task, TaskId, TaskState, TaskStatus};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Changes gather for so long before the tasks are saved.
const SAVE_DELAY: Duration = Duration::from_millis(50);

/// Pause before a file that could not be written is written again.
pub(crate) const SAVE_RETRY: Duration = Duration::from_secs(1);

/// Pause before another attempt to remove a plugin that is in use.
const PLUGIN_RETRY: Duration = Duration::from_secs(5);

/// What a node can tell of the task that a prepared one is to replace.
pub(crate) enum Switch {
    /// It has not ended, or is still wanted.
    NotDue,
    /// An update has stopped it here, with this status.
    Due(Box<TaskStatus>),
    Elsewhere,
}

/// One change of what is assigned.
pub(crate) enum Change {
    Task(Box<Task>),
    RemoveTask(TaskId),
    Secret(Box<Secret>),
    RemoveSecret(String),
    Config(Box<Config>),
    RemoveConfig(String),
}

struct Entry {
    wanted: watch::Sender<Wanted>,
    status: Arc<Mutex<TaskStatus>>,
}

#[derive(Default)]
struct Tables {
    entries: HashMap<TaskId, Entry>,
    secrets: HashMap<String, Secret>,
    configs: HashMap<String, Config>,
}

pub(crate) struct Worker {
    shared: Arc<Shared>,
    tables: Mutex<Tables>,
    saved: SavedTasks,
    /// Held from reading the tasks until they are written, so that an older list never replaces a newer one. Has the
    /// ids of the saved configs, whose data never changes.
    saving: Arc<tokio::sync::Mutex<BTreeSet<String>>>,
    runners: TaskTracker,
    /// A plugin may have lost its last task.
    plugins_unused: Notify,
    stop: CancellationToken,
}

impl Worker {
    /// Takes up the saved tasks: those that run are watched, and no new one is started before orders come.
    pub fn start(
        shared: Arc<Shared>,
        saved: SavedTasks,
        find_secret: FindSecret,
        stop: CancellationToken,
    ) -> Arc<Self> {
        let (tasks, configs) = (saved.load(), saved.load_configs().into_iter());
        let secret_ids = tasks.iter().flat_map(|(task, _)| task.spec.secret_ids());
        let tables = Tables {
            secrets: secret_ids
                .filter_map(|id| Some((id.to_owned(), find_secret(id)?)))
                .collect(),
            configs: configs.map(|config| (config.id.to_string(), config)).collect(),
            ..Tables::default()
        };
        let worker = Arc::new(Self {
            shared,
            saving: Arc::new(tokio::sync::Mutex::new(tables.configs.keys().cloned().collect())),
            tables: Mutex::new(tables),
            saved,
            runners: TaskTracker::new(),
            plugins_unused: Notify::new(),
            stop,
        });
        for (task, status) in tasks {
            worker.enter(task, Some(status));
        }
        let saver = worker.clone();
        worker.runners.spawn(async move { saver.save_on_change().await });
        let remover = worker
            .stop
            .clone()
            .run_until_cancelled_owned(worker.clone().remove_unused_plugins());
        worker.runners.spawn(remover);
        worker
    }

    /// Lists the tasks that have a container on this host.
    pub async fn list_present(self: Arc<Self>) -> BTreeSet<TaskId> {
        match self.shared.executor.tasks().await {
            Ok(present) => present.into_iter().collect(),
            Err(error) => {
                tracing::warn!(%error, "could not list the containers of tasks");
                BTreeSet::new()
            }
        }
    }

    /// Exactly these tasks are this node's; whatever else it has is stopped and removed.
    pub fn complete(self: &Arc<Self>, changes: Vec<Change>, present: BTreeSet<TaskId>) {
        {
            let mut tables = self.tables.lock();
            tables.secrets.clear();
            tables.configs.clear();
        }
        let (tasks, others): (Vec<_>, Vec<_>) = changes
            .into_iter()
            .partition(|change| matches!(change, Change::Task(_)));
        for change in others {
            self.change(change);
        }
        let mut listed = BTreeSet::new();
        for change in tasks {
            if let Change::Task(task) = change {
                listed.insert(task.id.clone());
                let unknown = !self.tables.lock().entries.contains_key(&task.id);
                // The managers gave it up while its container still runs here: it must be stopped, not rested upon.
                let forgotten = unknown && task.status.state.is_terminal() && present.contains(&task.id);
                let local = forgotten.then(|| TaskStatus {
                    state: TaskState::Running,
                    ..task.status.clone()
                });
                self.assign(*task, local);
            }
        }
        let gone: Vec<TaskId> = {
            let tables = self.tables.lock();
            tables
                .entries
                .keys()
                .filter(|id| !listed.contains(*id))
                .cloned()
                .collect()
        };
        for id in gone {
            self.change(Change::RemoveTask(id));
        }
        let known: BTreeSet<TaskId> = self.tables.lock().entries.keys().cloned().collect();
        for orphan in present {
            if !known.contains(&orphan) {
                self.remove_orphan(orphan);
            }
        }
        self.plugins_unused.notify_one();
    }

    pub fn change(self: &Arc<Self>, change: Change) {
        match change {
            Change::Task(task) => self.assign(*task, None),
            Change::RemoveTask(id) => {
                self.shared.reporter.forget(&id);
                let tables = self.tables.lock();
                if let Some(entry) = tables.entries.get(&id) {
                    entry.wanted.send_modify(|wanted| wanted.assigned = false);
                    self.shared.changed.notify_one();
                }
            }
            Change::Secret(secret) => {
                self.tables.lock().secrets.insert(secret.id.to_string(), *secret);
            }
            Change::RemoveSecret(id) => {
                self.tables.lock().secrets.remove(&id);
            }
            Change::Config(config) => {
                self.tables.lock().configs.insert(config.id.to_string(), *config);
            }
            Change::RemoveConfig(id) => {
                self.tables.lock().configs.remove(&id);
                self.shared.changed.notify_one();
            }
        }
    }

    /// The task as last assigned, if it is this node's.
    pub fn task(&self, id: &TaskId) -> Option<Arc<Task>> {
        let tables = self.tables.lock();
        tables
            .entries
            .get(id)
            .map(|entry| entry.wanted.borrow().task.clone())
    }

    /// Whether another task of the replica still runs here, although the managers take it for ended.
    pub fn has_running_predecessor(&self, task: &Task) -> bool {
        self.tables.lock().entries.values().any(|entry| {
            let Wanted {
                task: other,
                assigned,
                ..
            } = entry.wanted.borrow().clone();
            (&other.service_id, other.slot) == (&task.service_id, task.slot)
                && (!assigned || other.status.state.is_terminal())
                && entry.status.lock().state == TaskState::Running
        })
    }

    /// The last status of the task of the same version that `task` was created to restart, if that ended on this node.
    pub fn ended_predecessor(&self, task: &Task) -> Option<TaskStatus> {
        self.tables.lock().entries.values().find_map(|entry| {
            let other = entry.wanted.borrow().task.clone();
            // One log entry retires the one and creates the other. An older task says nothing about what runs elsewhere.
            let is_predecessor = (&other.service_id, other.slot) == (&task.service_id, task.slot)
                && other.spec_version == task.spec_version
                && other.desired >= TaskState::Shutdown
                && other.meta.touched == task.meta.version;
            let status = is_predecessor.then(|| entry.status.lock().clone());
            status.filter(|status| status.state.is_terminal())
        })
    }

    /// The state of the replica's switch to `task`, which is prepared and held back.
    pub fn switch(&self, task: &Task) -> Switch {
        let mut switch = Switch::Elsewhere;
        for entry in self.tables.lock().entries.values() {
            let other = entry.wanted.borrow().task.clone();
            if (&other.service_id, other.slot) != (&task.service_id, task.slot) || other.id == task.id {
                continue;
            }
            let status = entry.status.lock().clone();
            if other.desired <= TaskState::Running || !status.state.is_terminal() {
                return Switch::NotDue;
            }
            if other.stop_reason == Some(StopReason::Updated)
                && other.meta.touched >= task.meta.version
                && other.status.state >= TaskState::Running
                && status.container.is_some()
            {
                switch = Switch::Due(Box::new(status));
            }
        }
        switch
    }

    /// Every task that this node has a runner for.
    pub fn ids(&self) -> Vec<TaskId> {
        self.tables.lock().entries.keys().cloned().collect()
    }

    fn assign(self: &Arc<Self>, task: Task, local: Option<TaskStatus>) {
        let tables = self.tables.lock();
        let secrets_and_configs = secrets_and_configs(&tables);
        if let Some(entry) = tables.entries.get(&task.id) {
            let status = entry.status.lock().clone();
            if status.state > task.status.state
                || (task.next.is_some() && status.fetched != task.status.fetched)
                || (status.served_ports.is_some() && status.served_ports != task.status.served_ports)
                || (status.passed_probe && !task.status.passed_probe)
            {
                self.shared.reporter.report(&task.id, &status);
            }
            entry.wanted.send_modify(|wanted| {
                wanted.task = Arc::new(task);
                wanted.secrets_and_configs = secrets_and_configs;
                wanted.assigned = true;
            });
            // A task that was revoked must not restart after a boot.
            self.shared.changed.notify_one();
            return;
        }
        drop(tables);
        self.enter(task, local);
    }

    fn enter(self: &Arc<Self>, task: Task, local: Option<TaskStatus>) {
        let status = Arc::new(Mutex::new(local.unwrap_or_else(|| task.status.clone())));
        let id = task.id.clone();
        let mut tables = self.tables.lock();
        let (wanted, receiver) = watch::channel(Wanted {
            task: Arc::new(task),
            secrets_and_configs: secrets_and_configs(&tables),
            assigned: true,
        });
        let runner = Runner {
            shared: self.shared.clone(),
            wanted: receiver,
            status: status.clone(),
            provided: None,
            lease: None,
            node_fault: false,
            worker: self.clone(),
            attempts: Attempts::default(),
            was_continuous: false,
        };
        tables.entries.insert(id.clone(), Entry { wanted, status });
        drop(tables);
        let worker = self.clone();
        self.runners.spawn(async move {
            let (wanted, status) = (runner.wanted.clone(), runner.status.clone());
            tokio::select! {
                () = worker.stop.cancelled() => return,
                never = fetch_ahead::run(&worker.shared, wanted, &status) => never,
                () = runner.run() => {}
            }
            worker.shared.networks.set_down(&id, false);
            worker.shared.networks.set_early(&id, false);
            let entry = worker.tables.lock().entries.remove(&id);
            if entry.is_some_and(|entry| entry.wanted.borrow().task.spec.plugin_spec.is_some()) {
                worker.plugins_unused.notify_one();
            }
            worker.shared.changed.notify_one();
        });
        self.shared.changed.notify_one();
    }

    /// A container of a task that the cluster does not know as ours, from before a reinstallation or a long absence.
    fn remove_orphan(self: &Arc<Self>, id: TaskId) {
        let worker = self.clone();
        self.runners.spawn(async move {
            let work = async {
                let _permit = worker.shared.permits.acquire().await;
                let (executor, task) = (worker.shared.executor.clone(), id.clone());
                let remove = async move { executor.remove(&task).await };
                if let Err(error) = worker.shared.uninterrupted(remove).await {
                    tracing::warn!(%error, task = %id, "could not remove the container of an unassigned task");
                }
            };
            tokio::select! {
                () = worker.stop.cancelled() => {}
                () = work => {}
            }
        });
    }

    /// A service's plugin outlives each single task, and is removed once this node has none of them.
    async fn remove_unused_plugins(self: Arc<Self>) {
        let has_task = |service: &str| {
            let tables = self.tables.lock();
            tables
                .entries
                .values()
                .any(|entry| entry.wanted.borrow().task.service_id.as_str() == service)
        };
        loop {
            self.plugins_unused.notified().await;
            let mut logged = false;
            while let Err(error) = self.shared.executor.remove_plugins(&has_task).await {
                if !std::mem::replace(&mut logged, true) {
                    tracing::warn!(%error, "could not remove the plugin of a removed service; retrying");
                }
                let _ = tokio::time::timeout(PLUGIN_RETRY, self.plugins_unused.notified()).await;
            }
        }
    }

    async fn save_on_change(self: Arc<Self>) {
        let mut unsaved = false;
        loop {
            tokio::select! {
                () = self.stop.cancelled() => break,
                () = self.shared.changed.notified() => {}
                () = tokio::time::sleep(SAVE_RETRY), if unsaved => {}
            }
            tokio::time::sleep(SAVE_DELAY).await;
            let saved = self.save().await;
            if let (Err(error), false) = (&saved, unsaved) {
                tracing::warn!(%error, "could not save the tasks of this node; retrying");
            }
            unsaved = saved.is_err();
        }
        if let Err(error) = self.save().await {
            tracing::warn!(%error, "could not save the tasks of this node");
        }
    }

    pub async fn save(&self) -> std::io::Result<()> {
        let mut saving = self.saving.clone().lock_owned().await;
        let configs: Option<Vec<Config>> = {
            let configs = &self.tables.lock().configs;
            let is_saved = configs.len() == saving.len() && configs.keys().all(|id| saving.contains(id));
            (!is_saved).then(|| configs.values().cloned().collect())
        };
        let tasks: Vec<(Task, TaskStatus)> = {
            let tables = self.tables.lock();
            let entries = tables.entries.values();
            entries
                .map(|e| {
                    let wanted = e.wanted.borrow().clone();
                    let mut task = without_credentials(&wanted.task);
                    task.desired = wanted.desired();
                    (task, e.status.lock().clone())
                })
                .collect()
        };
        let saved = self.saved.clone();
        shoal_node_spawn::spawn_blocking(move || {
            saved.save(&tasks)?;
            if let Some(configs) = configs {
                // On a full disk this must not prevent a restart, which needs only the tasks saved.
                match saved.save_configs(&configs) {
                    Ok(()) => *saving = configs.iter().map(|config| config.id.to_string()).collect(),
                    Err(error) => tracing::warn!(%error, "could not save the configs of this node's tasks"),
                }
            }
            drop(saving);
            Ok(())
        })
        .await?
    }

    /// Waits until everything that was spawned has ended, after `stop` was cancelled.
    pub async fn stopped(&self) {
        self.runners.close();
        self.runners.wait().await;
    }
}

/// Without credentials: they come again with the orders, and do not lie on this disk.
fn without_credentials(task: &Task) -> Task {
    let mut task = task.clone();
    task.next = None;
    if task.spec.pull_auth().is_some() {
        Arc::make_mut(&mut task.spec).set_pull_auth(None);
    }
    task
}

fn secrets_and_configs(tables: &Tables) -> Arc<SecretsAndConfigs> {
    Arc::new(SecretsAndConfigs {
        secrets: tables.secrets.values().cloned().collect(),
        configs: tables.configs.values().cloned().collect(),
    })
}
