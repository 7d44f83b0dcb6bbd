//! The record of a replica's or group's standby copy. It needs `FeatureLevel::V7`; `core/cluster/standby` has the rules.

use crate::{Meta, NodeId, StandbyId, TaskId, Time};
use serde::{Deserialize, Serialize};
use shoal_api_types::swarm::{KeptVolume, PastPromotion, StandbyProblem};
use shoal_api_types::transfer::VolumeIdentity;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// It belongs to the volumes, and so outlives their services.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Standby {
    pub id: StandbyId,
    pub meta: Meta,
    /// `SERVICE.SLOT` of the first member.
    pub name: String,
    pub stack: String,
    /// Service names and slots. The first has the label.
    pub members: Vec<(String, u64)>,
    /// Sorted. They have the same names on all nodes.
    pub volumes: Vec<String>,
    pub settings: Settings,
    pub owner: NodeId,
    /// Rises when the owner changes, and with a reset.
    pub epoch: u64,
    /// The last epoch that began with other data than its predecessor's: not by a move or a promotion.
    pub replaced: u64,
    pub phase: Phase,
    pub copy: Option<StandbyCopy>,
    /// The whole copy of a replaced standby, until `copy` has a point.
    pub former: Option<StandbyCopy>,
    /// The highest generation so far.
    pub generation: u64,
    /// Those of the last point. A source that does not continue them is not copied.
    pub identities: BTreeMap<String, VolumeIdentity>,
    pub owner_problem: Option<StandbyProblem>,
    /// While its epoch is later than the record's, the owner counts as behind, until a user decides. It changes only with
    /// fields that 0.4.0 knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rival: Option<Rival>,
    /// Containers on the owner that are no tasks and can write to the volumes.
    pub plain_writers: Vec<String>,
    pub retired: Vec<Retirement>,
    /// Nodes that have yet to delete a copy, each with its generation.
    pub discarded: BTreeMap<NodeId, u64>,
    /// Those among them that keep the copy's files, because the owner lacks some of its writes.
    pub spared: BTreeSet<NodeId>,
    pub last_promotion: Option<PastPromotion>,
    /// Oldest first, at most one for each node. They change only with `epoch`, which 0.4.0 knows.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub predecessors: Vec<Predecessor>,
    pub kept: Vec<KeptVolume>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    pub interval: Duration,
    /// Bytes a second.
    pub rate: Option<u64>,
    pub max_freeze: Duration,
    /// Set if failover is automatic.
    pub max_loss: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub enum Phase {
    #[default]
    Copying,
    /// The owner's leases are not renewed.
    Fencing(Fence),
    /// The new owner publishes `copy` as volumes. No task starts yet.
    Activating {
        /// The previous owner's volumes are usable, so the promotion can be undone.
        reversible: bool,
    },
    /// The record is deleted once the nodes have carried out their orders.
    Removing,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Fence {
    /// Tells the standby's response from one to an earlier fence.
    pub id: u64,
    pub cause: FenceCause,
    /// The time for which the managers had refused renewals when the fence began.
    pub managers_quiet: Duration,
    /// Set by the standby's response: the time for which nothing had renewed a lease by then.
    pub quiet: Option<Duration>,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub enum FenceCause {
    #[default]
    Automatic,
    /// A user's request while the owner is lost.
    Manual,
    /// A user's request while the owner is up, but has lost the data or its disk.
    DataLost,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyCopy {
    pub node: NodeId,
    /// Numbers the choices of a standby.
    pub generation: u64,
    /// `None` while the copy is partial.
    pub point: Option<Point>,
    /// The point's time by the swarm's clock, if the standby knows its age. Only an estimate.
    pub taken: Option<Time>,
    /// The longest possible time from the point to the last renewal of a lease, as a fence has measured it.
    pub lag: Option<Duration>,
    pub problem: Option<StandbyProblem>,
}

/// The state of all volumes at one instant, which the standby has stored durably.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Point {
    /// Those of the order under which it was received.
    pub epoch: u64,
    pub generation: u64,
    /// By the wall clock, for people.
    pub taken_at: Time,
    /// By volume.
    pub identities: BTreeMap<String, VolumeIdentity>,
    /// Empty if a node runs 0.4.0.
    pub versions: Versions,
    /// The point has all writes of these tasks, which a shutdown had stopped.
    pub stopped_tasks: Vec<TaskId>,
    pub sent_bytes: u64,
    pub total_bytes: u64,
    pub freeze_time: Duration,
}

/// By volume.
pub type Versions = BTreeMap<String, VolumeVersion>;

/// Orders the states of a volume. It is stored with the volume, so an earlier image of the disk has an earlier one.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeVersion {
    pub id: String,
    /// RFC 3339 in UTC, in whole seconds of its node's clock. Empty if it cannot be compared.
    pub created_at: String,
    /// Counts the points.
    pub sequence: u64,
    /// The ids that the data had before its last moves. A restored volume has none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<String>,
}

impl VolumeVersion {
    pub fn next(&self) -> Self {
        Self {
            sequence: self.sequence.saturating_add(1),
            ..self.clone()
        }
    }

    pub fn is_behind(&self, newest: &Self) -> bool {
        if self.id == newest.id {
            return self.sequence < newest.sequence;
        }
        // The image may predate the volume, or its id. A volume with three points is over a second older than its replacement.
        let is_same = self.created_at == newest.created_at && newest.sequence >= 3;
        !self.created_at.is_empty() && (is_same || self.created_at < newest.created_at)
    }
}

/// The owner of a forgotten epoch that did not take over: only a restricted worker has reported it, or the present owner served.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Rival {
    pub node: NodeId,
    pub epoch: u64,
}

/// An earlier owner, whose data has the writes that a promotion lost.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Retirement {
    pub node: NodeId,
    /// The epoch that replaced it.
    pub epoch: u64,
    /// Those that it has yet to set aside.
    pub volumes: Vec<String>,
    /// Its tasks that had not ended. No successor waits for them.
    pub tasks: Vec<TaskId>,
}

/// An owner that was down with intact volumes when its standby was promoted.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Predecessor {
    pub node: NodeId,
    /// The epoch that replaced it.
    pub epoch: u64,
    /// By the wall clock, the promoted point and the promotion. Its last write lies between them.
    pub point_at: Time,
    pub promoted_at: Time,
}

impl Standby {
    /// All nodes that may have an order from this record.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        let copies = self.copy.iter().chain(&self.former).map(|copy| &copy.node);
        let retired = self.retired.iter().map(|retired| &retired.node);
        let others = copies.chain(retired).chain(self.discarded.keys());
        others.chain([&self.owner]).cloned()
    }

    pub fn service_names(&self) -> impl Iterator<Item = String> {
        self.members.iter().map(|(service, _)| service.clone())
    }
}
