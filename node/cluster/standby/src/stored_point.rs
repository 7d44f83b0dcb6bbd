//! The description that is committed with a point's data.

use serde::{Deserialize, Serialize};
use shoal_api_backend::{Error, Result};
use shoal_node_volumes::VolumeTable;
use shoal_raft_objects::StandbyId;
use shoal_raft_objects::standby::Point;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

static BOOT_ID: LazyLock<Option<String>> =
    LazyLock::new(|| std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok());

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct StoredPoint {
    pub point: Point,
    boot_id: Option<String>,
    /// By this node's boot clock, and never later than the capture.
    taken: Duration,
    /// The store's version of each volume.
    #[serde(skip)]
    pub versions: BTreeMap<String, u64>,
}

impl StoredPoint {
    pub fn new(point: Point, taken: Duration) -> Self {
        Self {
            point,
            boot_id: BOOT_ID.clone(),
            taken,
            versions: BTreeMap::new(),
        }
    }

    pub fn load(volumes: &VolumeTable, id: &StandbyId) -> Result<Option<Self>> {
        let Some(found) = volumes
            .standbys()
            .point(id.as_str())?
            .filter(|found| !found.is_activated)
        else {
            return Ok(None);
        };
        let stored = serde_json::from_str(&found.metadata).map_err(Error::internal)?;
        Ok(Some(Self {
            versions: found.versions,
            ..stored
        }))
    }

    /// Unknown after a reboot.
    pub fn age(&self, now: Duration) -> Option<Duration> {
        now.checked_sub(self.taken)
            .filter(|_| self.boot_id.is_some() && self.boot_id == *BOOT_ID)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_of_an_earlier_boot_has_no_age() {
        let second = Duration::from_secs(1);
        let mut stored = StoredPoint::new(Point::default(), second);
        assert_eq!(stored.age(3 * second), Some(2 * second));
        stored.boot_id = Some("earlier".into());
        assert_eq!(stored.age(3 * second), None);
    }
}
