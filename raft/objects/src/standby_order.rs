//! A node's part in a [`Standby`](crate::Standby), and its report. `core/cluster/standby/rules` has the node's rules.

use crate::standby::{Point, Settings, Versions};
use crate::{NodeId, StandbyId, Task, TaskId};
use serde::{Deserialize, Serialize};
use shoal_api_types::swarm::StandbyProblem;
use shoal_api_types::transfer::{BackupCounts, VolumeIdentity};
use std::collections::BTreeMap;
use std::time::Duration;

/// A node stores an order durably before it acts on it or reports.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyOrder {
    pub id: StandbyId,
    /// `SERVICE.SLOT`, for messages.
    pub name: String,
    pub epoch: u64,
    pub generation: u64,
    pub duty: Duty,
    /// The standby for `Send`, if there is one, and the owner for `Receive`.
    pub peer: NodeId,
    /// For `Send`: `host:port`, or empty if unknown.
    pub peer_addr: String,
    pub volumes: Vec<String>,
    pub settings: Settings,
    /// The identities that the source volumes must continue.
    pub identities: BTreeMap<String, VolumeIdentity>,
    /// For `Send`: the versions that the volumes must have reached.
    pub versions: Versions,
    /// For `Send` and `Receive`: the counts of the volumes' newest backups.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub backup_counts: BackupCounts,
    /// For `Receive`: the owner may lack writes of a point from before this epoch.
    pub replaced: u64,
    /// For `Discard`: the copy's files are kept as locked volumes.
    pub spares: bool,
    /// For `Send`, the tasks whose leases the standby may renew. For `Retire`, those to kill.
    pub tasks: Vec<TaskId>,
    /// For `Receive`: a task of each member, whose image and project files the node fetches in advance.
    pub templates: Vec<Task>,
}

/// For one record a node has at most one duty about its volumes (`Send`, `Retire`), and one about its copy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug, Serialize, Deserialize)]
pub enum Duty {
    Send,
    /// Kill the volumes' containers without thawing them, and keep the volumes under other names.
    Retire,
    Receive {
        /// The managers have recorded a point of this copy.
        recorded: bool,
    },
    /// Refuse data and renewals, and report the point. The number is the fence's id.
    Fence(u64),
    /// Publish the copy as volumes.
    Activate,
    /// Leave the copy unchanged.
    #[default]
    Keep,
    /// Delete the copy.
    Discard,
}

/// The node's state under one order. It is sent when either changes, and with each new session.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct StandbyReport {
    pub id: StandbyId,
    pub epoch: u64,
    pub generation: u64,
    pub duty: Duty,
    /// That of the order. Empty from 0.4.0.
    pub peer: NodeId,
    /// For `Receive` and `Fence`: the last committed point.
    pub point: Option<Point>,
    /// At least the time since the point's capture, by this node's boot clock. Unknown after a reboot.
    pub age: Option<Duration>,
    /// For `Fence`: the time since this daemon last granted a renewal, or else since it started.
    pub quiet: Duration,
    /// For `Activate`, `Retire` and `Discard`: the work is complete and durable.
    pub done: bool,
    /// The new names of the volumes that were set aside.
    pub kept: Vec<String>,
    /// For `Send`: running containers that are no tasks and can write to the volumes.
    pub plain_writers: Vec<String>,
    /// For `Send`: the volumes' identities and versions, if a restore has replaced those of the last point.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restored: Option<Point>,
    pub problem: Option<StandbyProblem>,
}

impl StandbyOrder {
    /// An empty report on this order.
    pub fn report(&self) -> StandbyReport {
        StandbyReport {
            id: self.id.clone(),
            epoch: self.epoch,
            generation: self.generation,
            duty: self.duty,
            peer: self.peer.clone(),
            ..StandbyReport::default()
        }
    }
}
