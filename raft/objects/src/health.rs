//! A node's health beyond ready or down: why it is absent, and the faults that it reports while it responds.
//!
//! Managers before `FeatureLevel::V4` drop these values, so they are stored only while every manager has that level.

use crate::meta::Time;
use serde::{Deserialize, Serialize};

/// A node is down, but its containers may still run. A node that is down without this has announced that they stop.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Absence {
    /// Other nodes keep sending requests to its tasks.
    pub in_service: bool,
    /// Set while no replacements are started for its tasks.
    pub hold: Option<Hold>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hold {
    pub reason: HoldReason,
    /// By the swarm's clock.
    pub until: Time,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HoldReason {
    /// The daemon is silent, but the host responds on the data path.
    HostResponds,
    /// The daemon stopped in order and announced its return.
    DaemonRestart,
    /// Most nodes fell silent together.
    MassSilence,
    /// The node has not returned since all managers were restarted.
    ColdStart,
}

impl HoldReason {
    pub fn text(self) -> &'static str {
        match self {
            Self::HostResponds => "the host still responds",
            Self::DaemonRestart => "the daemon has announced its return",
            Self::MassSilence => "most nodes fell silent together",
            Self::ColdStart => "all managers were restarted",
        }
    }

    /// The name in the API, events and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::HostResponds => "host-responds",
            Self::DaemonRestart => "daemon-restart",
            Self::MassSilence => "mass-silence",
            Self::ColdStart => "cold-start",
        }
    }
}

/// A fault of a node whose daemon responds.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Condition {
    pub kind: ConditionKind,
    /// The fault and its remedy. Each change is a write to the log, so it has no changing figures.
    pub message: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ConditionKind {
    DiskFull,
    DiskHung,
    MemoryPressure,
    DataPathBroken,
    LogReverted,
    /// Reported by a later build.
    #[serde(other)]
    Unknown,
}

impl ConditionKind {
    /// The name in the API, events and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::DiskFull => "disk-full",
            Self::DiskHung => "disk-hung",
            Self::MemoryPressure => "memory-pressure",
            Self::DataPathBroken => "data-path-broken",
            Self::LogReverted => "log-reverted",
            Self::Unknown => "unknown",
        }
    }
}
