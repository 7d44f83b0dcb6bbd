//! Host paths that a stack's task only reads. A node that lacks one would create an empty folder, which the task takes for its input.
//!
//! Such a path may have the same content on many nodes, so it holds no replica. It only excludes nodes.

use super::{Affinity, Replica, records};
use shoal_api_types::mount::MountType;
use shoal_node_core_host::data::data_folder;
use shoal_raft_objects::{CopyState, NodeId};

impl Replica<'_> {
    pub(super) fn inputs(&self) -> impl Iterator<Item = &str> {
        let applies = self.options.compose && self.options.affinity != Affinity::None && self.task.slot != 0;
        let binds = self.task.spec.mounts();
        let binds = binds.filter(move |mount| applies && mount.kind == MountType::Bind && mount.read_only);
        binds.filter_map(|mount| data_folder(mount, &self.options))
    }

    /// An input that has files on other nodes and none on `node`, with one of those nodes.
    pub(super) fn missing_input(&self, node: &NodeId) -> Option<String> {
        let state = self.state;
        let has_files =
            |copy: CopyState| matches!(copy, CopyState::Found | CopyState::Current | CopyState::External);
        self.inputs().find_map(|path| {
            if records::get(state, path, node)
                .is_some_and(|copy| has_files(copy.state) || copy.state == CopyState::Reserved)
            {
                return None;
            }
            let copies = records::named(state, path).filter(|copy| has_files(copy.state));
            let other = copies.filter_map(|copy| state.node(&copy.node)).next()?;
            Some(format!(
                "the read-only volume {path} has files on {}",
                other.display_name()
            ))
        })
    }
}
