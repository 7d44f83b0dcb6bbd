//! The task template of a service.

use super::container_spec::ContainerSpec;
use super::node::Platform;
use super::plugin_spec::PluginSpec;
use super::stored::{Unknown, keeps_unknown};
use crate::go::empty;
use crate::mount::{Driver, Mount};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What every task of a service is made from.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, remote = "Self")]
pub struct TaskSpec {
    #[serde(skip_serializing_if = "empty")]
    pub container_spec: Option<ContainerSpec>,
    #[serde(skip_serializing_if = "empty")]
    pub plugin_spec: Option<Box<PluginSpec>>,
    #[serde(skip_serializing_if = "empty")]
    pub network_attachment_spec: Option<NetworkAttachmentSpec>,
    #[serde(skip_serializing_if = "empty")]
    pub resources: Option<ResourceRequirements>,
    #[serde(skip_serializing_if = "empty")]
    pub restart_policy: Option<RestartPolicy>,
    #[serde(skip_serializing_if = "empty")]
    pub placement: Option<Placement>,
    #[serde(skip_serializing_if = "empty")]
    pub networks: Vec<NetworkAttachmentConfig>,
    #[serde(skip_serializing_if = "empty")]
    pub log_driver: Option<Driver>,
    /// Raised to make every task anew without another change.
    pub force_update: u64,
    /// Empty or `container`, `plugin`, `attachment`.
    #[serde(skip_serializing_if = "empty")]
    pub runtime: String,
    #[serde(flatten, skip_deserializing)]
    pub unknown: Unknown,
}
keeps_unknown!(TaskSpec);

impl TaskSpec {
    /// The registry credentials of the container or the plugin.
    pub fn pull_auth(&self) -> Option<&String> {
        let container = self.container_spec.as_ref().map(|container| &container.pull_auth);
        container
            .or(self.plugin_spec.as_ref().map(|plugin| &plugin.pull_auth))?
            .as_ref()
    }

    pub fn hooks(&self) -> Option<&super::Hooks> {
        self.container_spec.as_ref()?.hooks.as_ref()
    }

    pub fn set_pull_auth(&mut self, auth: Option<String>) {
        if let Some(container) = &mut self.container_spec {
            container.pull_auth = auth;
        } else if let Some(plugin) = &mut self.plugin_spec {
            plugin.pull_auth = auth;
        }
    }

    /// `container` or `plugin`.
    pub fn runtime_name(&self) -> &'static str {
        match self.plugin_spec {
            Some(_) => "plugin",
            None => "container",
        }
    }

    pub fn mounts(&self) -> impl Iterator<Item = &Mount> {
        self.container_spec.iter().flat_map(|container| &container.mounts)
    }

    pub fn secret_ids(&self) -> impl Iterator<Item = &str> {
        let references = self
            .container_spec
            .iter()
            .flat_map(|container| &container.secrets);
        references.map(|reference| reference.secret_id.as_str())
    }

    pub fn config_ids(&self) -> impl Iterator<Item = &str> {
        let references = self
            .container_spec
            .iter()
            .flat_map(|container| &container.configs);
        references.map(|reference| reference.config_id.as_str())
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkAttachmentSpec {
    #[serde(rename = "ContainerID")]
    pub container_id: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ResourceRequirements {
    #[serde(skip_serializing_if = "empty")]
    pub limits: Option<Limit>,
    #[serde(skip_serializing_if = "empty")]
    pub reservations: Option<Resources>,
    /// Since API 1.52.
    #[serde(skip_serializing_if = "empty")]
    pub swap_bytes: Option<i64>,
    #[serde(skip_serializing_if = "empty")]
    pub memory_swappiness: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limit {
    #[serde(rename = "NanoCPUs", skip_serializing_if = "empty")]
    pub nano_cpus: i64,
    #[serde(rename = "MemoryBytes", skip_serializing_if = "empty")]
    pub memory_bytes: i64,
    #[serde(rename = "Pids", skip_serializing_if = "empty")]
    pub pids: i64,
}

/// What is set aside for a task; shaped as what a node has.
pub type Resources = super::node::NodeResources;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestartPolicy {
    /// `none`, `on-failure` or `any`.
    #[serde(skip_serializing_if = "empty")]
    pub condition: String,
    /// Nanoseconds.
    #[serde(skip_serializing_if = "empty")]
    pub delay: Option<i64>,
    /// 0 is unlimited.
    #[serde(skip_serializing_if = "empty")]
    pub max_attempts: Option<u64>,
    /// Nanoseconds.
    #[serde(skip_serializing_if = "empty")]
    pub window: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestartCondition {
    None,
    OnFailure,
    Any,
}

impl RestartPolicy {
    pub fn condition(&self) -> RestartCondition {
        match self.condition.as_str() {
            "none" => RestartCondition::None,
            "on-failure" => RestartCondition::OnFailure,
            _ => RestartCondition::Any,
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Placement {
    /// `node.role==manager` and the like.
    #[serde(skip_serializing_if = "empty")]
    pub constraints: Vec<String>,
    #[serde(skip_serializing_if = "empty")]
    pub preferences: Vec<PlacementPreference>,
    /// Per node; 0 is unlimited.
    #[serde(skip_serializing_if = "empty")]
    pub max_replicas: u64,
    #[serde(skip_serializing_if = "empty")]
    pub platforms: Vec<Platform>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PlacementPreference {
    pub spread: Option<SpreadOver>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SpreadOver {
    /// A label, `node.labels.datacenter`.
    pub spread_descriptor: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkAttachmentConfig {
    /// A network's name or id.
    #[serde(skip_serializing_if = "empty")]
    pub target: String,
    #[serde(skip_serializing_if = "empty")]
    pub aliases: Vec<String>,
    #[serde(skip_serializing_if = "empty")]
    pub driver_opts: BTreeMap<String, String>,
}
