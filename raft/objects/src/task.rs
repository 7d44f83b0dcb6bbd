//! A task: one run of one container of a service on one node. It is assigned once and never moves.

use crate::id::{NetworkId, NodeId, ServiceId, TaskId};
use crate::meta::{Annotations, Meta, Time};
use crate::network::{Attachment, NodeNetwork};
use crate::node::GenericResource;
use crate::service::{PortConfig, TaskSpec};
use crate::service_image::ServiceImage;
use crate::stop_reason::StopReason;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

/// How far a task has come. States only move forward: the greater one always wins, so reports may arrive late or
/// twice. The gaps are SwarmKit's, which leaves room between states.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[repr(u16)]
pub enum TaskState {
    #[default]
    New = 0,
    /// Allocated, waiting for a node.
    Pending = 64,
    Assigned = 192,
    Accepted = 256,
    Preparing = 320,
    Ready = 384,
    Starting = 448,
    /// Running, and healthy where it has a health check.
    Running = 512,
    Complete = 576,
    Shutdown = 640,
    /// Ended with an error after it had started.
    Failed = 704,
    /// Could not be started at all.
    Rejected = 768,
    /// As desired state only: stop it and forget it.
    Remove = 800,
    /// Its node has been gone for so long that nobody waits for it any more.
    Orphaned = 832,
}

impl TaskState {
    /// No more will come from this task.
    pub fn is_terminal(self) -> bool {
        self > TaskState::Running
    }

    /// Docker's name, as in `docker service ps`.
    pub fn name(self) -> &'static str {
        match self {
            TaskState::New => "new",
            TaskState::Pending => "pending",
            TaskState::Assigned => "assigned",
            TaskState::Accepted => "accepted",
            TaskState::Preparing => "preparing",
            TaskState::Ready => "ready",
            TaskState::Starting => "starting",
            TaskState::Running => "running",
            TaskState::Complete => "complete",
            TaskState::Shutdown => "shutdown",
            TaskState::Failed => "failed",
            TaskState::Rejected => "rejected",
            TaskState::Remove => "remove",
            TaskState::Orphaned => "orphaned",
        }
    }
}

/// What the task's owner last said of it.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskStatus {
    pub state: TaskState,
    /// When the owner observed it, by the owner's clock.
    pub timestamp: Time,
    /// Docker's words: "started", "preparing", …
    pub message: String,
    /// Why it is not further: a scheduler's explanation or a container's error.
    #[serde(skip_serializing_if = "is_default")]
    pub err: String,
    #[serde(skip_serializing_if = "is_default")]
    pub container: Option<ContainerStatus>,
    /// Host-mode ports as they really were bound on the node.
    #[serde(skip_serializing_if = "is_default")]
    pub ports: Vec<PortConfig>,
    /// The task ended by a fault of its node, such as a full disk or an expired lease. Only set with a terminal state.
    #[serde(skip_serializing_if = "is_default")]
    pub node_fault: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub fetched: Option<Box<Fetched>>,
    /// The container ports on which a stack's task has accepted TCP connections while it ran. Stored once all managers have
    /// `FeatureLevel::V8`.
    #[serde(skip_serializing_if = "is_default")]
    pub served_ports: Option<Vec<u16>>,
    /// It has responded to its route's HTTP probe without an error. Stored under the same condition.
    #[serde(skip_serializing_if = "is_default")]
    pub passed_probe: bool,
}

/// How a node's fetch for [`Task::next`] ended. Needs `FeatureLevel::V7`.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Fetched {
    /// The `meta.version` of that task.
    pub version: u64,
    pub error: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerStatus {
    pub container_id: String,
    pub pid: i32,
    pub exit_code: i32,
    /// Its host name, if its service gives it one: it leads to the task on its networks.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub hostname: String,
    /// It has a writable volume, perhaps one that only its image declares. Nodes before `FeatureLevel::V3` do not report it.
    #[serde(skip_serializing_if = "is_default")]
    pub writes_volume: bool,
    /// The [generated names](crate::generated_prefix) of its volumes that the spec does not name.
    #[serde(skip_serializing_if = "is_default")]
    pub generated_volumes: Vec<String>,
    /// Which changes of the project did not reach its volumes.
    #[serde(skip_serializing_if = "is_default")]
    pub warnings: Vec<String>,
    /// The port for requests from the HTTPS ingress, which the image may decide.
    #[serde(skip_serializing_if = "is_default")]
    pub http_port: Option<u16>,
}

/// A container of a user's own that is on a network of the cluster. It is a task without a service: its address is given
/// and known like any other's, but no node is told to run anything, and it lasts until its node gives it up.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct AttachedContainer {
    pub network: NetworkId,
    /// The container's id and name.
    pub container: String,
    pub name: String,
    /// Other names on that network.
    pub aliases: Vec<String>,
    /// The addresses that the user asks for.
    pub address: Option<Ipv4Addr>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address6: Option<Ipv6Addr>,
}

/// See the module's text. The `spec` inside never changes after creation.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Task {
    pub id: TaskId,
    pub meta: Meta,
    #[serde(skip_serializing_if = "is_default")]
    pub annotations: Annotations,
    pub service_id: ServiceId,
    /// The service's name and labels when the task was made: names the container.
    pub service: Annotations,
    /// 1-based replica identity of a replicated service; 0 for a global one, whose identity is its node.
    pub slot: u64,
    /// Empty until scheduled (preset for global tasks), then never changes.
    #[serde(skip_serializing_if = "is_default")]
    pub node_id: NodeId,
    /// Shared with the other tasks of its service.
    pub spec: Arc<TaskSpec>,
    /// `Service::spec_version` that this task was made from.
    pub spec_version: u64,
    /// `Service::image` when the task was made.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<Arc<ServiceImage>>,
    /// Only in the node's copy, during an update: the spec and image of its successor, for the node to fetch ahead. Its
    /// `meta.version` is the service's, so a resumed update asks again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<Arc<Task>>,
    /// Only in the node's copy: the service is down until it has stopped, so the proxies' connections must not delay that.
    #[serde(skip_serializing_if = "is_default")]
    pub urgent_stop: bool,
    pub status: TaskStatus,
    /// Written by managers only; monotonic like the observed state.
    pub desired: TaskState,
    /// Set when the managers stop a task that has not ended by itself.
    #[serde(skip_serializing_if = "is_default")]
    pub stop_reason: Option<StopReason>,
    /// Its node is lost and a replacement is sought. The task is stopped once that runs, and kept if the node returns first.
    #[serde(skip_serializing_if = "is_default")]
    pub stranded: bool,
    /// The container runs only for this long after its node last sent a renewal that a manager granted.
    #[serde(skip_serializing_if = "is_default")]
    pub lease: Option<Duration>,
    /// The end of the lease freezes the container instead of killing it, and the standby renews it too. Needs `FeatureLevel::V7`.
    #[serde(skip_serializing_if = "is_default")]
    pub lease_freezes: bool,
    /// Published ports of the service as allocated when the task was made (host mode ones bind on the node).
    #[serde(skip_serializing_if = "is_default")]
    pub ports: Vec<PortConfig>,
    /// Container ports that its predecessor served. Without a health check, it is not running until it is a server too.
    #[serde(skip_serializing_if = "is_default")]
    pub awaited_ports: Vec<u16>,
    /// Its predecessor has passed the HTTP probe. Without a health check, it is not running until it does too.
    #[serde(skip_serializing_if = "is_default")]
    pub awaits_probe: bool,
    /// Where that predecessor responds to the probe, if it serves meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub predecessor_address: Option<std::net::SocketAddrV4>,
    /// Its addresses on cluster networks, allocated before it gets a node.
    #[serde(skip_serializing_if = "is_default")]
    pub networks: Vec<Attachment>,
    /// Networks of the cluster that its node makes for itself.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub node_networks: Vec<NodeNetwork>,
    /// What the task was given of its node's user-defined resources.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub generic: Vec<GenericResource>,
    /// No node sends anything new to it any more, so it may be stopped. Only for tasks on networks.
    #[serde(skip_serializing_if = "is_default")]
    pub drained: bool,
    /// Nodes that were up and had not acknowledged that they send nothing more to it when it was let go: they may have sent
    /// something to nobody.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unheard: Vec<NodeId>,
    /// When a delayed restart may be promoted from desired `Ready` to `Running`, by the swarm's clock.
    #[serde(skip_serializing_if = "is_default")]
    pub start_after: Option<Time>,
    /// How often this slot has been restarted within the policy's window; kept as a number, not as history.
    #[serde(skip_serializing_if = "is_default")]
    pub restarts: u64,
    /// When the window that `restarts` counts in began: the first restart that it counts. By the swarm's
    /// clock.
    #[serde(skip_serializing_if = "is_default")]
    pub restarts_since: Option<Time>,
    /// Made by a rolling update in place of an older task: it occupies one of the update's lanes until it runs, and
    /// its failure counts against the update.
    #[serde(skip_serializing_if = "is_default")]
    pub by_update: bool,
    /// When it, or the task whose place it took, was placed while a node that could have had it was down. By the swarm's clock.
    #[serde(skip_serializing_if = "is_default")]
    pub displaced_at: Option<Time>,
    /// The move that created the task on its target.
    #[serde(skip_serializing_if = "is_default")]
    pub move_id: String,
    /// Volumes and host paths that its node has, by the records. The node refuses the task rather than create one of them.
    #[serde(skip_serializing_if = "is_default")]
    pub existing_volumes: Vec<String>,
    /// The versions that a standby has of them. The node refuses the task if its own are older.
    #[serde(skip_serializing_if = "is_default")]
    pub volume_versions: crate::standby::Versions,
    /// The same for their newest backups.
    #[serde(skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub backup_counts: shoal_api_types::transfer::BackupCounts,
    /// For jobs: the iteration of the service that it belongs to.
    #[serde(skip_serializing_if = "is_default")]
    pub job_iteration: Option<u64>,
    /// It stands for a container of a user's own.
    #[serde(skip_serializing_if = "is_default")]
    pub attached: Option<AttachedContainer>,
}

impl Task {
    /// See [`Node::mark_changed`](crate::Node::mark_changed).
    pub fn mark_changed(&mut self) {
        self.status.timestamp.0 = self.status.timestamp.0.wrapping_add(1);
    }

    /// Docker's container and task name: `service.slot.taskid`, or `service.nodeid.taskid` for global services; the
    /// container's own for one that is attached.
    pub fn name(&self) -> String {
        if let Some(attached) = &self.attached {
            return attached.name.clone();
        }
        if self.slot != 0 {
            format!("{}.{}.{}", self.service.name, self.slot, self.id)
        } else {
            format!("{}.{}.{}", self.service.name, self.node_id, self.id)
        }
    }
}

/// Most fields of most tasks have their default, which every version reads from an absent field.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
