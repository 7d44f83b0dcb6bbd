//! The template of a service whose tasks are plugins. Docker writes these fields in lower case.

use crate::go::empty;
use crate::plugin::PluginPrivilege;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PluginSpec {
    /// The name on each node. If empty, `remote` without its digest.
    #[serde(skip_serializing_if = "empty")]
    pub name: String,
    #[serde(skip_serializing_if = "empty")]
    pub remote: String,
    #[serde(skip_serializing_if = "empty")]
    pub privileges: Vec<GrantedPrivilege>,
    #[serde(skip_serializing_if = "empty")]
    pub disabled: bool,
    /// `KEY=value`.
    #[serde(skip_serializing_if = "empty")]
    pub env: Vec<String>,
    /// As in [`ContainerSpec`](super::ContainerSpec).
    #[serde(rename = "ShoalPullAuth", skip_serializing_if = "empty")]
    pub pull_auth: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct GrantedPrivilege {
    #[serde(skip_serializing_if = "empty")]
    pub name: String,
    #[serde(skip_serializing_if = "empty")]
    pub description: String,
    #[serde(skip_serializing_if = "empty")]
    pub value: Vec<String>,
}

impl PluginSpec {
    /// The fixed version. Without one, each node fetches what the tag names at that time.
    pub fn digest(&self) -> Option<&str> {
        self.remote.split_once('@').map(|(_, digest)| digest)
    }

    pub fn local_name(&self) -> &str {
        match self.name.as_str() {
            "" => self.remote.split('@').next().unwrap_or_default(),
            name => name,
        }
    }
}

impl From<&GrantedPrivilege> for PluginPrivilege {
    fn from(granted: &GrantedPrivilege) -> Self {
        Self {
            name: granted.name.clone(),
            description: granted.description.clone(),
            value: granted.value.clone().into(),
        }
    }
}
