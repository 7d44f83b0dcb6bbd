//! The names that a replica's local volumes have on nodes, with templates such as `data{{.Task.Slot}}` expanded.

use shoal_api_types::mount::{Mount, MountType};
use shoal_node_core_host::task::volume_name;
use shoal_raft_objects::{Annotations, Node, Task, TaskSpec, VolumeStorage};
use std::borrow::Cow;

/// Stand for the node, so that a template is expanded once and not for every node. No volume's name has these characters.
const NODE_ID: &str = "\u{1}";
const HOSTNAME: &str = "\u{2}";

#[derive(Clone, Debug)]
pub(crate) struct VolumeName {
    text: String,
    /// Each replica has a volume of its own.
    pub per_replica: bool,
}

impl VolumeName {
    /// The local volumes of `spec`, as the replica of `task` would name them.
    pub fn all(task: &Task, spec: &TaskSpec) -> Vec<Self> {
        let name = |source: &str| Self {
            text: expand(task, source).unwrap_or_else(|| source.to_owned()),
            per_replica: source.contains(".Slot"),
        };
        sources(spec).map(name).collect()
    }

    pub fn on(&self, node: &Node) -> Cow<'_, str> {
        if !self.text.contains(NODE_ID) && !self.text.contains(HOSTNAME) {
            return Cow::Borrowed(&self.text);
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

    /// Whether the node reports a local volume of this name.
    pub fn is_on(&self, node: &Node) -> bool {
        node.holds_volume(&self.on(node), VolumeStorage::Local)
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
pub(super) fn sources(spec: &TaskSpec) -> impl Iterator<Item = &str> {
    spec.mounts()
        .filter(|mount| is_local(mount))
        .map(|mount| mount.source.as_str())
}

fn is_local(mount: &Mount) -> bool {
    let driver = mount
        .volume_options
        .as_ref()
        .and_then(|options| options.driver_config.as_ref());
    let name = &mount.source;
    let of_one_task = name.is_empty() || name.contains(".Task.ID") || name.contains(".Task.Name");
    let on_node = driver.is_none_or(|d| VolumeStorage::of(&d.name, d.options.keys()) == VolumeStorage::Local);
    mount.kind == MountType::Volume && !of_one_task && on_node
}
