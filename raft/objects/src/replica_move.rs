//! A replica's move to another node with its volumes. `core/cluster/moves` has the state machine.

use crate::id::{NodeId, ServiceId};
use crate::meta::Time;
use serde::{Deserialize, Serialize};

pub use shoal_api_types::swarm::MovePhase;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicaMove {
    pub id: String,
    /// With `slot`, the replica that leads the move. Empty and 0 if none does, which needs `FeatureLevel::V5`.
    pub service: ServiceId,
    /// For messages, since the service may be removed. Without a leading replica, a volume's name.
    pub service_name: String,
    pub slot: u64,
    /// The other members of the group. They need `FeatureLevel::V5`, as `uncopied` does.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub companions: Vec<Companion>,
    pub source: NodeId,
    pub target: NodeId,
    pub volumes: Vec<MovedVolume>,
    /// Host paths, and volumes that do not exist yet. Only their records move.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub uncopied: Vec<MovedVolume>,
    /// The data of bind mounts and anonymous volumes may be left behind.
    pub force: bool,
    pub phase: MovePhase,
    /// Counts the changes of phase.
    pub epoch: u64,
    /// When the phase began, by the swarm's clock.
    pub since: Time,
    /// The result of this phase's work on the nodes, once there is one.
    pub outcome: Option<MoveOutcome>,
    pub cancelled: bool,
    /// Since when this phase waits for a job of the group, by the swarm's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub awaits_job_since: Option<Time>,
    /// How often the replica was stopped, and when last, by the swarm's clock.
    pub stops: u32,
    pub stopped_at: Time,
    /// Nanoseconds.
    pub downtime: i64,
    /// As of the last outcome. The leader keeps newer figures in memory.
    pub copied_bytes: u64,
    pub total_bytes: u64,
    /// Why the move is given up.
    pub error: String,
}

/// A replica or a job that shares data or a network namespace with what moves. It need not have a task.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Companion {
    pub service: ServiceId,
    pub slot: u64,
}

/// A volume's name on either node. They differ if the name's template includes the node.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct MovedVolume {
    pub source: String,
    pub target: String,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MoveOutcome {
    Succeeded,
    /// A node was unreachable or has restarted; another attempt may succeed.
    Interrupted(String),
    Failed(String),
}
