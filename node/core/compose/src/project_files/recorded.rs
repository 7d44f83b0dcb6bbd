//! What the cluster's records say of the data that a stack's tasks have written.

use super::paths;
use super::places::Bind;
use shoal_api_types::swarm::{CopyState, VolumeRecord};

#[derive(Clone, Copy)]
pub struct Recorded<'a> {
    pub stack: &'a str,
    pub records: &'a [VolumeRecord],
}

impl<'a> Recorded<'a> {
    pub fn with_data(self) -> impl Iterator<Item = &'a VolumeRecord> {
        self.records.iter().filter(|record| {
            !matches!(
                record.state,
                CopyState::Reserved | CopyState::Released | CopyState::Removed
            )
        })
    }

    /// The copies that the stack's tasks have run with.
    pub fn written(self) -> impl Iterator<Item = &'a VolumeRecord> {
        self.with_data()
            .filter(move |record| record.state == CopyState::Current && record.stack == self.stack)
    }

    /// The newest such copy that holds a volume or a node's path.
    pub fn holding(self, name: &str) -> Option<&'a VolumeRecord> {
        self.written()
            .filter(|record| paths::inside(name, &record.name).is_some())
            .max_by_key(|record| record.last_used_at)
    }

    pub fn is_released(self, name: &str) -> bool {
        let is_it = |record: &VolumeRecord| record.name == name;
        let mut all = self.records.iter();
        all.any(|record| is_it(record) && record.state == CopyState::Released) && !self.with_data().any(is_it)
    }

    /// The stack's paths on nodes that may be `bind` in some checkout, the last used one first. `all` has the file's binds.
    pub fn paths_of(self, bind: &Bind, all: &[(&str, Bind)]) -> Vec<&'a VolumeRecord> {
        let is_another_s = |name: &str| {
            all.iter().any(|(_, other)| {
                other.path.ends_with(&format!("/{}", bind.path)) && paths::fits(name, &other.path)
            })
        };
        let mut found: Vec<_> = self
            .with_data()
            .filter(|record| record.stack == self.stack)
            .filter(|record| {
                record.name == bind.source
                    || (paths::fits(&record.name, &bind.path) && !is_another_s(&record.name))
            })
            .collect();
        found.sort_by_key(|record| {
            std::cmp::Reverse((record.state == CopyState::Current, record.last_used_at))
        });
        found
    }
}

/// The full name of the service that used the copy last.
pub fn last_service(record: &VolumeRecord) -> &str {
    record
        .last_user
        .rsplit_once('.')
        .map_or("", |(service, _)| service)
}
