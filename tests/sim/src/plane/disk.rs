//! A node's volumes and host paths. Their contents are numbered records.

use shoal_api_types::labels::ServiceOptions;
use shoal_raft_objects::standby::VolumeVersion;
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{FoundVolume, Task, VolumeQuery, generated_prefix};
use std::collections::BTreeMap;

/// By name or absolute path.
#[derive(Clone, Default, Debug)]
pub struct Disk(pub BTreeMap<String, Volume>);

#[derive(Clone, Default, Debug)]
pub struct Volume {
    pub records: Vec<u64>,
    pub mark: Option<Mark>,
    /// Set when a standby copy first needs it.
    pub identity: Option<u64>,
    pub is_filled: bool,
    pub sequence: u64,
    /// Its identities before moves.
    pub origins: Vec<u64>,
}

/// With the id of the move that has set it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Mark {
    Incoming(String),
    Arrived(String),
    Outgoing(String),
}

impl Volume {
    /// The result of a restore, a move or a promotion.
    pub fn filled(records: Vec<u64>) -> Self {
        Self {
            records,
            is_filled: true,
            ..Self::default()
        }
    }

    pub fn version(&self) -> Option<VolumeVersion> {
        Some(VolumeVersion {
            id: self.identity?.to_string(),
            sequence: self.sequence,
            origins: self.origins.iter().map(u64::to_string).collect(),
            ..VolumeVersion::default()
        })
    }

    pub fn is_locked(&self) -> bool {
        matches!(self.mark, Some(Mark::Incoming(_) | Mark::Outgoing(_)))
    }
}

/// The lasting volumes and paths of the task's container, and whether it writes to each.
pub fn mounts(task: &Task) -> Vec<(String, bool)> {
    let generates = ServiceOptions::of(&task.service.labels).compose && task.job_iteration.is_none();
    let named = task
        .spec
        .mounts()
        .filter(|mount| generates || !mount.source.is_empty());
    let names = named.map(|mount| match mount.source.as_str() {
        "" => (generated_prefix(&task.service.name, task.slot) + "state", true),
        source => (
            source.replace("{{.Task.Slot}}", &task.slot.to_string()),
            !mount.read_only,
        ),
    });
    names.collect()
}

impl Disk {
    /// Creates the missing volumes of a new container. False if the managers expect one of them to exist, or to be newer.
    pub fn create(&mut self, task: &Task) -> bool {
        if !task.existing_volumes.iter().all(|name| self.0.contains_key(name)) {
            return false;
        }
        for (name, newest) in &task.volume_versions {
            if self
                .0
                .get(name)
                .and_then(Volume::version)
                .is_some_and(|own| own.is_behind(newest))
            {
                return false;
            }
        }
        for (name, _) in mounts(task) {
            self.0.entry(name).or_default();
        }
        true
    }

    /// None if a volume is locked or gone.
    pub fn start(&self, task: &Task) -> Option<ContainerStatus> {
        let mut names: Vec<String> = mounts(task).into_iter().map(|(name, _)| name).collect();
        let is_usable = |name: &String| self.0.get(name).is_some_and(|volume| !volume.is_locked());
        let (can_start, writes_volume) = (names.iter().all(is_usable), !names.is_empty());
        names.retain(|name| name.starts_with(&generated_prefix(&task.service.name, task.slot)));
        can_start.then(|| ContainerStatus {
            writes_volume,
            generated_volumes: names,
            ..ContainerStatus::default()
        })
    }

    pub fn survey(&self, query: &VolumeQuery) -> Vec<FoundVolume> {
        let found = self.0.iter().filter(|(name, volume)| {
            let is_generated = |service: &String| name.split_once('.').is_some_and(|(own, _)| own == service);
            (query.names.contains(name) || query.services.iter().any(is_generated))
                && !matches!(volume.mark, Some(Mark::Incoming(_)))
        });
        let report = |(name, volume): (&String, &Volume)| FoundVolume {
            name: name.clone(),
            outgoing: volume.is_locked(),
            empty: volume.records.is_empty(),
            ..FoundVolume::default()
        };
        found.map(report).collect()
    }
}
