//! `GET /shoal/nodes/{id}/drain-plan`: the predicted effects of a drain.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DrainPlan {
    /// The worst outcomes first.
    pub replicas: Vec<DrainedReplica>,
    /// Why the volumes cannot move. `replicas` then describes a drain without them.
    pub refusal: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DrainedReplica {
    pub name: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub outcome: DrainOutcome,
    /// It runs now, and its outcome is `waits`.
    pub goes_down: bool,
    /// The name of the likely next node; empty if there is none yet.
    pub target: String,
    pub reason: String,
    /// Its volumes and writable host paths on the drained node.
    pub volumes: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DrainOutcome {
    #[default]
    Waits,
    MovesWithoutData,
    Stops,
    MovesWithData,
    Moves,
}
