//! Recovery of a cluster or a single host from a target alone.

use super::{S3Credentials, Secret};
use crate::Timestamp;
use crate::swarm::InitRequest;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RecoverRequest {
    #[serde(rename = "URL")]
    pub url: String,
    pub key: Secret,
    pub credentials: S3Credentials,
    /// The id of a state in the cluster repository, or its beginning; empty for the newest.
    pub snapshot: String,
    /// This node's addresses and availability. Unused for the backup of a single host.
    pub init: InitRequest,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Recovered {
    /// The name of the target, which is paused.
    pub target: String,
    /// Empty for the backup of a single host.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// When the state was saved.
    pub time: Timestamp,
    pub images: u64,
    /// The sources whose data can be restored.
    pub sources: Vec<String>,
    pub warnings: Vec<String>,
}
