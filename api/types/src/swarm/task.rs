//! `/tasks`.

use super::common::{Annotations, GenericResource, Meta, Version};
use super::service::PortConfig;
use super::task_spec::TaskSpec;
use crate::go::{Slice, empty};
use crate::mount::Driver;
use crate::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Task {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(flatten)]
    pub meta: Meta,
    #[serde(flatten)]
    pub annotations: Annotations,
    /// Shared by the tasks of one version in a list.
    pub spec: Arc<TaskSpec>,
    #[serde(rename = "ServiceID", skip_serializing_if = "empty")]
    pub service_id: String,
    #[serde(skip_serializing_if = "empty")]
    pub slot: i64,
    #[serde(rename = "NodeID", skip_serializing_if = "empty")]
    pub node_id: String,
    pub status: TaskStatus,
    #[serde(skip_serializing_if = "empty")]
    pub desired_state: String,
    #[serde(skip_serializing_if = "empty")]
    pub networks_attachments: Slice<NetworkAttachment>,
    #[serde(skip_serializing_if = "empty")]
    pub generic_resources: Slice<GenericResource>,
    #[serde(skip_serializing_if = "empty")]
    pub job_iteration: Option<Version>,
    pub volumes: Slice<VolumeAttachment>,
    /// Not in Docker. Absent if the spec names a digest or a full id.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resolved_image: Vec<ResolvedImage>,
}

/// An image that a version of a service runs, and where it came from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ResolvedImage {
    /// An image id, or a digest in the registry; empty while there is none.
    #[serde(skip_serializing_if = "empty")]
    pub image: String,
    /// Empty for a digest, which covers the platforms that have no entry of their own.
    #[serde(skip_serializing_if = "empty")]
    pub platform: String,
    /// `spec`, `node`, `registry`, `cache`, `pending`, `missing` or `unpinned`.
    pub origin: String,
    /// The node's name, for `node` and `cache`.
    #[serde(skip_serializing_if = "empty")]
    pub node: String,
    /// The registry's error, or what the resolution waits for.
    #[serde(skip_serializing_if = "empty")]
    pub detail: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskStatus {
    pub timestamp: Timestamp,
    #[serde(skip_serializing_if = "empty")]
    pub state: String,
    #[serde(skip_serializing_if = "empty")]
    #[serde(serialize_with = "crate::os_error::serialize")]
    pub message: String,
    #[serde(skip_serializing_if = "empty")]
    #[serde(serialize_with = "crate::os_error::serialize")]
    pub err: String,
    /// Shoal's extension: why the managers stopped the task.
    #[serde(skip_serializing_if = "empty")]
    pub stop_reason: String,
    #[serde(skip_serializing_if = "empty")]
    pub container_status: Option<ContainerStatus>,
    pub port_status: PortStatus,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ContainerStatus {
    #[serde(rename = "ContainerID")]
    pub container_id: String,
    #[serde(rename = "PID")]
    pub pid: i64,
    #[serde(rename = "ExitCode")]
    pub exit_code: i64,
    /// Not in Docker: which changes of the project did not reach its volumes.
    #[serde(rename = "Warnings", skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PortStatus {
    #[serde(skip_serializing_if = "empty")]
    pub ports: Vec<PortConfig>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeAttachment {
    #[serde(rename = "ID", skip_serializing_if = "empty")]
    pub id: String,
    #[serde(rename = "Source", skip_serializing_if = "empty")]
    pub source: String,
    #[serde(rename = "Target", skip_serializing_if = "empty")]
    pub target: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkAttachment {
    pub network: SwarmNetwork,
    #[serde(skip_serializing_if = "empty")]
    pub addresses: Slice<String>,
}

/// The network of an attachment, as the cluster keeps it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SwarmNetwork {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: serde_json::Value,
    #[serde(skip_serializing_if = "empty")]
    pub driver_state: Option<Driver>,
    #[serde(rename = "IPAMOptions", skip_serializing_if = "empty")]
    pub ipam_options: Option<serde_json::Value>,
}
