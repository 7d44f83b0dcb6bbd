//! The volumes of a node, on a real directory, with stand-ins for containers, plugins and managers.

mod cleanup;
mod moves;
mod naming;
mod restore;
mod standby;
mod standby_disks;
mod survey;

use parking_lot::Mutex;
use shoal_api_types::mount::{MountPoint, MountType};
use shoal_node_core_host::lifecycle::{Phase, State};
use shoal_node_drivers_plugins::{Directories, Plugins};
use shoal_node_volumes::{
    Container, Containers, Events, Foreign, Mounts, VolumeRequest, VolumeTable, Volumes,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Running containers: name, whether it is a task, and its one mount.
#[derive(Clone, Default)]
struct Running(Arc<Mutex<Vec<(String, bool, MountPoint)>>>);

impl Containers for Running {
    fn get(&self, reference: &str) -> Option<Container> {
        self.with_mount(&|_| true)
            .into_iter()
            .find(|container| container.name == reference)
    }

    fn with_mount(&self, matches: &dyn Fn(&MountPoint) -> bool) -> Vec<Container> {
        let mut state = State::default();
        state.phase = Phase::Running;
        let all = self
            .0
            .lock()
            .clone()
            .into_iter()
            .filter(|(_, _, point)| matches(point));
        all.map(|(name, is_task, point)| Container {
            mounts: Mounts {
                container: name.clone(),
                points: vec![point],
            },
            state: state.clone(),
            name,
            is_task,
        })
        .collect()
    }
}

struct NoEvents;

impl Events for NoEvents {
    fn publish(&self, _: &str, _: &str, _: BTreeMap<String, String>) {}
    fn pruned(&self, _: u64) {}
}

struct Node {
    dir: tempfile::TempDir,
    running: Running,
    table: VolumeTable,
    volumes: Volumes,
}

impl Node {
    fn new() -> Node {
        Node::open(tempfile::tempdir().unwrap())
    }

    fn open(dir: tempfile::TempDir) -> Node {
        let root = dir.path().join("volumes");
        let plugins = Plugins::new(Directories {
            sockets: vec![dir.path().to_owned()],
            descriptions: Vec::new(),
        });
        let driver = shoal_node_drivers_volumes::Volumes::open(&root).unwrap();
        let running = Running::default();
        let table = VolumeTable::new(
            driver,
            Foreign::open(&root, plugins).unwrap(),
            running.clone(),
            NoEvents,
        );
        Node {
            volumes: Volumes::new(table.clone()),
            dir,
            running,
            table,
        }
    }

    fn restarted(self) -> Node {
        Node::open(self.dir)
    }

    fn read(&self, volume: &str) -> String {
        std::fs::read_to_string(self.table.path(volume).join("file")).unwrap()
    }

    /// Creates or replaces the volumes together, each with one file. Blocks.
    fn restore(&self, names: &[&str], text: &str) {
        let stage = |name: &&str| (self.stage(name, text), BTreeMap::new());
        self.table
            .publish_all(names.iter().map(stage).collect(), true)
            .unwrap();
    }

    fn stage(&self, name: &str, text: &str) -> shoal_node_volumes::Staged {
        let staged = self.table.stage(name, true).unwrap();
        std::fs::write(staged.path().join("file"), text).unwrap();
        staged
    }

    async fn create(&self, name: &str, labels: &[(&str, &str)], options: &[(&str, &str)]) {
        let map = |pairs: &[(&str, &str)]| {
            pairs
                .iter()
                .map(|(k, v)| (k.to_string(), v.to_string()))
                .collect()
        };
        let request = VolumeRequest {
            labels: map(labels),
            options: map(options),
            ..VolumeRequest::default()
        };
        self.table.create(name, request).await.unwrap();
    }

    fn write(&self, volume: &str, text: &str) {
        std::fs::write(self.table.path(volume).join("file"), text).unwrap();
    }

    fn run(&self, name: &str, is_task: bool, source: &str, rw: bool) {
        let mut point = MountPoint {
            rw,
            ..MountPoint::default()
        };
        match source.starts_with('/') {
            true => (point.kind, point.source) = (MountType::Bind, source.into()),
            false => (point.kind, point.name) = (MountType::Volume, source.into()),
        }
        self.running.0.lock().push((name.into(), is_task, point));
    }

    fn names(&self) -> Vec<String> {
        self.table.list().into_iter().map(|volume| volume.name).collect()
    }
}
