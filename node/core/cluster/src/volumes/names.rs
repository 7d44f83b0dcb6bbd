//! The names that a replica's local volumes and host paths have on nodes, with templates such as `data{{.Task.Slot}}` expanded.

use super::{Affinity, Replica};
use shoal_api_types::mount::{Mount, MountType};
use shoal_node_core_host::data::data_folder;
use shoal_node_core_host::task::volume_name;
use shoal_raft_objects::{
    Annotations, CopyState, Node, NodeId, Task, TaskSpec, VolumeStorage, generated_prefix,
};
use shoal_raft_store::State;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Stand for the node, so that a template is expanded once and not for every node. No volume's name has these characters.
const NODE_ID: &str = "\u{1}";
const HOSTNAME: &str = "\u{2}";
/// Generated names that are taken from one task's report.
const GENERATED_MAX: usize = 256;

#[derive(Clone, Debug)]
pub(crate) struct VolumeName {
    text: String,
    /// Each replica has a volume of its own.
    pub per_replica: bool,
    /// False for a volume that the service only follows.
    pub mounted: bool,
    pub writes: bool,
    /// The node made up the name, for an anonymous volume.
    pub generated: bool,
}

impl Replica<'_> {
    pub(super) fn names(&self) -> Vec<VolumeName> {
        let mut names = self.mounted(self.task, &self.task.spec);
        names.extend(self.generated());
        let followed = self
            .options
            .follow
            .filter(|text| names.iter().all(|name| name.text != *text));
        names.extend(followed.map(|text| VolumeName {
            mounted: false,
            ..VolumeName::plain(text, false)
        }));
        names
    }

    /// The names that get a record.
    pub(super) fn names_and_paths(&self) -> Vec<VolumeName> {
        let mut names = self.names();
        names.extend(
            self.paths(&self.task.spec)
                .filter(|_| self.options.group.is_none()),
        );
        names
    }

    /// The names whose absence can make the task wait. Sticky replicas that have a folder on each node do not wait for one.
    pub(super) fn awaited(&self) -> Vec<VolumeName> {
        match self.is_strict() || self.has_one_copy() {
            true => self.names_and_paths(),
            false => self.names(),
        }
    }

    /// The data that `spec` names, for a task of this service. Host paths count only in a group.
    pub(super) fn mounted(&self, task: &Task, spec: &TaskSpec) -> Vec<VolumeName> {
        let mut names = VolumeName::all(task, spec);
        if self.options.group.is_some() {
            names.extend(self.paths(spec));
        }
        names
    }

    pub(super) fn paths<'s>(&'s self, spec: &'s TaskSpec) -> impl Iterator<Item = VolumeName> + 's {
        spec.mounts()
            .filter(|mount| !mount.read_only)
            .filter_map(|mount| data_folder(mount, &self.options))
            .map(|path| VolumeName::plain(path, true))
    }

    pub(super) fn generates_names(&self) -> bool {
        self.options.compose && self.options.affinity != Affinity::None && !self.is_job()
    }

    pub(super) fn generated(&self) -> Vec<VolumeName> {
        if !self.generates_names() || self.task.slot == 0 {
            return Vec::new();
        }
        let prefix = generated_prefix(&self.task.service.name, self.task.slot);
        let recorded = self.state.volumes().with_prefix(&prefix);
        let recorded =
            recorded.filter(|record| !matches!(record.state, CopyState::Removed | CopyState::Released));
        let reported = self
            .task
            .status
            .container
            .iter()
            .flat_map(|status| &status.generated_volumes);
        let reported = reported
            .filter(|name| name.starts_with(&prefix))
            .take(GENERATED_MAX);
        let all: BTreeSet<&String> = recorded.map(|record| &record.name).chain(reported).collect();
        let name = |text: &String| VolumeName {
            per_replica: true,
            generated: true,
            ..VolumeName::plain(text, true)
        };
        all.into_iter().map(name).collect()
    }
}

impl VolumeName {
    fn plain(text: &str, writes: bool) -> Self {
        Self {
            text: text.to_owned(),
            per_replica: false,
            mounted: true,
            writes,
            generated: false,
        }
    }

    /// The local volumes of `spec`, as the replica of `task` would name them.
    pub fn all(task: &Task, spec: &TaskSpec) -> Vec<Self> {
        let name = |mount: &Mount| Self {
            per_replica: mount.source.contains(".Slot"),
            ..Self::plain(
                expand(task, &mount.source).as_ref().unwrap_or(&mount.source),
                !mount.read_only,
            )
        };
        spec.mounts().filter(|mount| is_local(mount)).map(name).collect()
    }

    /// Equal for names that are the same on every node.
    pub fn key(&self) -> &str {
        &self.text
    }

    pub fn is_path(&self) -> bool {
        self.text.starts_with('/')
    }

    /// The name, if it is the same on all nodes.
    pub fn fixed(&self) -> Option<&str> {
        (!self.text.contains(NODE_ID) && !self.text.contains(HOSTNAME)).then_some(&self.text)
    }

    /// The name on a node that may have been removed.
    pub fn at(&self, state: &State, node: &NodeId) -> String {
        self.shown(state.node(node).map(|node| &**node))
    }

    pub fn on(&self, node: &Node) -> Cow<'_, str> {
        if let Some(text) = self.fixed() {
            return Cow::Borrowed(text);
        }
        let text = self.text.replace(NODE_ID, node.id.as_str());
        Cow::Owned(text.replace(HOSTNAME, &node.description.hostname))
    }

    /// For messages, where the node may be gone.
    pub fn shown(&self, node: Option<&Node>) -> String {
        match node {
            Some(node) => self.on(node).into_owned(),
            None => self
                .text
                .replace(NODE_ID, "{{.Node.ID}}")
                .replace(HOSTNAME, "{{.Node.Hostname}}"),
        }
    }

    pub fn is_among(&self, others: &[Self]) -> bool {
        others.iter().any(|other| other.text == self.text)
    }
}

fn expand(task: &Task, source: &str) -> Option<String> {
    if !source.contains("{{") {
        return None;
    }
    let replica = Task {
        service_id: task.service_id.clone(),
        service: Annotations {
            name: task.service.name.clone(),
            // They can be large, and few names use them.
            labels: match source.contains("Labels") {
                true => task.service.labels.clone(),
                false => Default::default(),
            },
        },
        slot: task.slot,
        node_id: NODE_ID.into(),
        ..Task::default()
    };
    volume_name(&replica, HOSTNAME, source)
}

/// The names, as written, of the volumes that outlive a task and are on one node only.
pub(crate) fn sources(spec: &TaskSpec) -> impl Iterator<Item = &str> {
    spec.mounts()
        .filter(|mount| is_local(mount))
        .map(|mount| mount.source.as_str())
}

/// Whether the mount names a volume that outlives a task and is on one node only.
pub fn is_local(mount: &Mount) -> bool {
    let driver = mount
        .volume_options
        .as_ref()
        .and_then(|options| options.driver_config.as_ref());
    let name = &mount.source;
    let of_one_task = name.is_empty() || name.contains(".Task.ID") || name.contains(".Task.Name");
    let on_node = driver.is_none_or(|d| VolumeStorage::of(&d.name, d.options.keys()) == VolumeStorage::Local);
    mount.kind == MountType::Volume && !of_one_task && on_node
}
