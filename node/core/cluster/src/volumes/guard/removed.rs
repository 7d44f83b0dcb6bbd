//! What a copy's record keeps of a service's spec, so that the guard can compare with it after `stack rm`.

use super::directories;
use super::generated::mount_for;
use super::mounts::Placed;
use shoal_api_types::mount::{Mount, MountType};
use shoal_node_core_host::data::{Location, absolute};
use shoal_node_core_host::task::volumes::{generated_for, generated_name};
use shoal_raft_objects::{DataLayout, DataMember, ServiceSpec, Volume};
use shoal_raft_store::State;
use std::path::Path;

pub(crate) fn layout(state: &State, copy: &Volume, spec: &ServiceSpec, slot: u64) -> DataLayout {
    let node = copy.node.clone();
    let (placed, root) = (Placed { slot, node }, Location::of(&copy.name));
    let anonymous = mount_for(spec, &copy.name, slot)
        .filter(|mount| mount.kind == MountType::Volume && mount.source.is_empty());
    let subpath = |mount: &Mount| {
        if Some(mount) == anonymous {
            return Some(String::new());
        }
        let (data, root) = (placed.locate(state, spec, mount)?, root.as_ref()?);
        let rest = data.as_str().strip_prefix(root.as_str())?;
        (data.split().0 == root.split().0).then(|| rest.trim_start_matches('/').to_owned())
    };
    let mut layout = DataLayout {
        settings: directories::settings(&spec.task_template),
        ..DataLayout::default()
    };
    for mount in spec.task_template.mounts() {
        let path = absolute(&mount.target);
        if let Some(subpath) = subpath(mount).filter(|_| !mount.read_only) {
            layout.subpaths.insert(path, subpath);
        } else {
            layout.covered.insert(path);
        }
    }
    // The path of an image's `VOLUME` is unknown, so any mount may be inside it.
    if generated_for(&copy.name).is_none() {
        let is_inside = |path: &String| layout.subpaths.keys().any(|own| Path::new(path).starts_with(own));
        layout.covered.retain(is_inside);
    }
    layout
}

/// The part of the copy that the member could write to at `path`.
pub(super) fn data_at(copy: &Volume, member: &DataMember, slot: u64, path: &str) -> Option<Location> {
    let (layout, data) = (member.layout.as_ref()?, Location::of(&copy.name)?);
    let roots = Path::new(path).ancestors().filter_map(Path::to_str);
    roots
        .take_while(|root| !layout.covered.contains(*root))
        .find_map(|root| {
            let is_generated = || copy.name == generated_name(&member.service, slot, root);
            let subpath = layout.subpaths.get(root).map(String::as_str);
            let subpath = subpath.or_else(|| is_generated().then_some(""))?;
            Some(data.join(subpath).join(&path[root.len()..]))
        })
}
