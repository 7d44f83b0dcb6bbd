//! The settings that decide how far a source's snapshots reach back.

use crate::Timestamp;
use serde::{Deserialize, Serialize};

/// The values of `shoal.backup.schedule`, `shoal.backup.timezone` and `shoal.backup.keep`. An empty one means the default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Policy {
    pub schedule: String,
    pub timezone: String,
    pub keep: String,
}

impl Policy {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Takes each value that is empty from `other`.
    pub fn or(&self, other: &Self) -> Self {
        let or = |own: &str, other: &str| if own.is_empty() { other } else { own }.to_owned();
        Self {
            schedule: or(&self.schedule, &other.schedule),
            timezone: or(&self.timezone, &other.timezone),
            keep: or(&self.keep, &other.keep),
        }
    }
}

/// A policy that was replaced without an admin's consent. The snapshots that it would keep do not expire.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HeldPolicy {
    pub policy: Policy,
    pub replaced_at: Timestamp,
}
