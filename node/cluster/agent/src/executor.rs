//! What the agent needs of an engine.

use crate::attachments::Attachments;
use crate::peers::Peers;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_wire::dispatcher::ImageQuery;
use shoal_node_core_network::overlay::{Evidence, NetworkUpdate};
use shoal_raft_objects::service::PortConfig;
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{
    Config, FoundVolume, ImageReport, NodeDescription, NodeId, Secret, Task, TaskId, Time, VolumeQuery,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Selects services by id.
pub type ServiceFilter<'a> = dyn Fn(&str) -> bool + Sync + 'a;

/// Why an act did not succeed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TaskError {
    /// It will not succeed: the task is rejected, or failed if it had been started.
    #[error("{0}")]
    Fatal(String),
    /// As `Fatal`, but the cause is this node, so the task may succeed on another.
    #[error("{0}")]
    NodeFault(String),
    /// It may succeed later; it is tried again with growing pauses.
    #[error("{0}")]
    Temporary(String),
}

/// A container that runs.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Started {
    pub container: ContainerStatus,
    /// Host-mode ports as they were bound.
    pub ports: Vec<PortConfig>,
}

/// A container that ended.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Exit {
    pub code: i32,
    /// Docker's words where there are any, for example that it was killed for using too much memory.
    pub error: Option<String>,
    /// Its lease expired, or its node shut down or crashed.
    pub node_fault: bool,
    /// It was still running when the wait began.
    pub was_running: bool,
    pub stopped_by_user: bool,
    pub container: ContainerStatus,
}

/// The secrets and configs that a task refers to. Only nodes that run it receive them.
#[derive(Clone, Default, Debug)]
pub struct SecretsAndConfigs {
    pub secrets: Vec<Secret>,
    pub configs: Vec<Config>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogStream {
    Stdout,
    Stderr,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogLine {
    pub stream: LogStream,
    pub timestamp: Time,
    /// What the container's log options add, if it was asked for: `key=value,key=value`, escaped as in a query.
    pub details: String,
    /// With its line end, as the container wrote it.
    pub data: Bytes,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogOptions {
    pub stdout: bool,
    pub stderr: bool,
    pub follow: bool,
    pub since: Time,
    /// Last lines; nothing = all.
    pub tail: Option<u64>,
    pub details: bool,
}

/// Runs tasks. Every call is idempotent: after a restart of the daemon the agent asks again for what is already
/// done, and the answer is that it is done.
///
/// Calls that wait or download (`fetch`, `await_*`, `wait`, `shutdown`) may be dropped at any point, and must leave
/// nothing behind then. `prepare`, `start`, `restart` and `remove` always run to their end, so they must not wait without a bound.
///
/// A task's container is named [`Task::name`] and carries Docker's labels (`com.docker.swarm.task.id`, `.task.name`,
/// `.service.id`, `.service.name`, `.node.id`, `com.docker.swarm.task` = ``), by which it is found again.
#[async_trait]
pub trait Executor: Send + Sync + 'static {
    /// This host, as the scheduler shall see it. Trust information is filled in by the agent.
    async fn describe(&self) -> NodeDescription;

    /// Signals that [`describe`](Self::describe) has another result. Other changes are found by polling.
    fn description_changes(&self) -> watch::Receiver<()> {
        watch::channel(()).1
    }

    /// Removes the plugins that services have installed, except those for whose service id `keep` is true.
    async fn remove_plugins(&self, _keep: &ServiceFilter<'_>) -> Result<(), TaskError> {
        Ok(())
    }

    /// Applies the update to the cluster's networks on this host, and returns once the kernel has it. Each entry comes once,
    /// whether or not the call succeeds. An update without entries compares the whole host with what it should have. A network
    /// that cannot be had here makes the tasks on it fail, and not this call. After an error there is another call soon.
    async fn apply_networks(&self, update: NetworkUpdate) -> Result<(), TaskError> {
        let _ = update;
        Ok(())
    }

    /// Returns the prepared container of a task that may take long to count as running. It is reported with the state
    /// `starting`, so that the task's names resolve meanwhile.
    async fn starting_container(&self, task: &Task) -> Option<ContainerStatus> {
        let _ = task;
        None
    }

    /// Compares the host with what was applied last, and probes the paths to other nodes. Answers what is wrong, in words.
    async fn examine(&self) -> Result<Vec<String>, TaskError> {
        Ok(Vec::new())
    }

    /// Exchanges probes on the ports of plain and encrypted networks. Returns `NODE:PORT` of those that did not arrive.
    async fn probe_tunnel_port(&self) -> Result<Vec<String>, TaskError> {
        Ok(Vec::new())
    }

    /// The address to which the other nodes send overlay traffic. By default it is the source of this node's session.
    fn data_path_address(&self) -> Option<std::net::Ipv4Addr> {
        None
    }

    /// Probes some paths to other nodes, and avoids the tasks behind broken ones. If this node reaches no other, returns some of
    /// them; `cross_checked` says that those of the previous call reach each other. `is_assigned`: a manager has sent this
    /// daemon its tasks.
    async fn check_paths(&self, _is_assigned: bool, _cross_checked: bool, _timeout: Duration) -> Vec<NodeId> {
        std::future::pending().await
    }

    /// Tests whether the tasks of these nodes are alive. Nodes that cannot be probed from here are left out.
    async fn probe_hosts(&self, _hosts: Vec<(NodeId, Evidence)>, _timeout: Duration) -> Vec<(NodeId, bool)> {
        Vec::new()
    }

    /// Called once, before anything else. `peers` are the other nodes, which offer their images; the list in it changes with the
    /// cluster. `attachments` requests addresses for containers that are not tasks.
    fn joined(&self, _peers: Peers, _attachments: Attachments) {}

    /// Called when this node begins to leave its cluster, while the managers are still connected.
    async fn leaving(&self) {}

    /// Enforces the cluster's image trust policy from now on, also after a restart; an empty text removes it. Blocks if it changes.
    fn set_trust_policy(&self, _policy: &str) {}

    /// Whether encrypted networks are fast here, and keep working while the daemon is stopped.
    fn has_kernel_wireguard(&self) -> bool {
        false
    }

    /// Says whether the key of encrypted networks may be saved for the next boot. Must not block.
    fn allow_keys_on_disk(&self, _is_allowed: bool) {}

    /// Responds to a manager that resolves the image name of a service.
    async fn query_image(&self, _query: &ImageQuery) -> ImageReport {
        ImageReport::default()
    }

    /// Responds to a manager that looks for volumes. An error counts as no response, never as their absence.
    async fn query_volumes(&self, _query: &VolumeQuery) -> Result<Vec<FoundVolume>, TaskError> {
        Ok(Vec::new())
    }

    /// Waits, for a bounded time, for the other tasks of this node that this one cannot be prepared without.
    async fn await_others(&self, _task: &Task) -> Result<(), TaskError> {
        Ok(())
    }

    /// Checks that the task can run here, waits for its cluster networks and fetches its image. Returns the image's ID if the
    /// managers have resolved its name.
    async fn fetch(
        &self,
        task: &Task,
        secrets_and_configs: &SecretsAndConfigs,
    ) -> Result<Option<String>, TaskError> {
        let _ = (task, secrets_and_configs);
        Ok(None)
    }

    /// Fetches the image and the project files of a task that may come to this node later.
    async fn prefetch(&self, _task: &Task) -> Result<(), TaskError> {
        Ok(())
    }

    /// Creates the container, from the image that `fetch` returned.
    async fn prepare(&self, task: &Task, image_id: Option<String>) -> Result<(), TaskError>;

    /// Starts it with its secrets and configs, and returns once it runs. A task with a lease is killed or frozen at `deadline`
    /// (`CLOCK_BOOTTIME`), even if the daemon is gone by then.
    async fn start(
        &self,
        task: &Task,
        secrets_and_configs: &SecretsAndConfigs,
        deadline: Option<Duration>,
    ) -> Result<Started, TaskError>;

    /// Frees space for a write that a task's start depends on, if the disk is full.
    async fn make_room(&self) {}

    /// Whether the container of an ended task exists, and so do its networks.
    async fn can_restart(&self, _task: &Task) -> bool {
        false
    }

    /// Says why one of its networks would not connect it. `announced` is the public key that the other nodes have of this one.
    async fn disconnection(&self, _task: Arc<Task>, _announced: Option<String>) -> Option<String> {
        None
    }

    /// Starts that container again. Not for a task with a lease.
    async fn restart(
        &self,
        task: &Task,
        secrets_and_configs: &SecretsAndConfigs,
    ) -> Result<Started, TaskError> {
        self.start(task, secrets_and_configs, None).await
    }

    /// Moves the deadlines of tasks that are starting or running. Must not block.
    fn renew_leases(&self, _deadlines: &[(TaskId, Duration)]) {}

    /// Stops a task with a lease, and succeeds only if none of its processes exists.
    async fn fence(&self, task: &Task) -> Result<(), TaskError> {
        self.shutdown(task).await
    }

    /// Returns once the started container can take requests; where it has a health check, once it is healthy.
    /// `report_delay` sets the error that the task shows meanwhile.
    async fn await_ready(
        &self,
        task: &Task,
        report_delay: &(dyn Fn(String) + Sync),
    ) -> Result<(), TaskError> {
        let _ = (task, report_delay);
        Ok(())
    }

    /// Reports the published ports that the running container serves, whenever they change, and returns once they are settled.
    /// The text is the error that the task shows meanwhile.
    async fn watch_ports(&self, task: &Task, report: &(dyn Fn(Vec<u16>, String) + Sync)) {
        let _ = (task, report);
    }

    /// Whether the running container responds to its route's HTTP probe without an error. It tries until it does, and
    /// reports the error that the task shows meanwhile.
    async fn passes_probe(&self, task: &Task, report: &(dyn Fn(String) + Sync)) -> bool {
        let _ = (task, report);
        false
    }

    /// Returns when it has ended, at once if it has ended already. A container that does not exist is an error.
    /// One that becomes unhealthy is stopped and has ended with an error.
    async fn wait(&self, task: &Task) -> Result<Exit, TaskError>;

    /// Stops it: its stop signal, its grace period (`StopGracePeriod`, 10 s if absent), then SIGKILL. Nothing of it
    /// runs afterwards. A container that does not exist is stopped.
    async fn shutdown(&self, task: &Task) -> Result<(), TaskError>;

    /// Deletes the container and what belongs to it alone. Kills it first if it runs.
    async fn remove(&self, task: &TaskId) -> Result<(), TaskError>;

    /// Tasks of which this host has containers, running or not, whether or not the agent knows them.
    async fn tasks(&self) -> Result<Vec<TaskId>, TaskError>;

    /// Its log. The receiver ends with the log, or when it is dropped.
    async fn logs(&self, task: &Task, options: LogOptions) -> Result<mpsc::Receiver<LogLine>, TaskError>;
}
