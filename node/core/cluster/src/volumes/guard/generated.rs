//! A service's anonymous volumes. Its spec may not have their paths, which only their generated names identify.

use super::mounts::{Placed, covering};
use crate::volumes::Affinity;
use shoal_api_types::labels::ServiceOptions;
use shoal_api_types::mount::{Mount, MountType};
use shoal_node_core_host::data::Location;
use shoal_node_core_host::task::volumes::{generated_for, generated_name};
use shoal_raft_objects::{CopyState, ServiceSpec};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::path::Path;

/// The current copies of the service's anonymous volumes.
pub(super) fn copies(state: &State, service: &str) -> Vec<(String, Placed)> {
    let (prefix, mut all) = (format!("{service}."), Vec::new());
    for copy in state.volumes().with_prefix(&prefix) {
        let slot = copy.name.split('.').nth(1).and_then(|slot| slot.parse().ok());
        if let Some(slot) = slot
            && copy.state == CopyState::Current
            && generated_for(&copy.name).is_some()
        {
            let node = copy.node.clone();
            all.push((copy.name.clone(), Placed { slot, node }));
        }
    }
    all
}

/// The data at `path` of each replica whose innermost mount there is an anonymous volume.
pub(super) fn data_at(state: &State, spec: &ServiceSpec, path: &str) -> BTreeMap<Placed, Location> {
    let (known, mut all) = (copies(state, &spec.name), BTreeMap::new());
    let mounted = covering(&spec.task_template, path);
    for root in Path::new(path).ancestors().filter_map(Path::to_str) {
        let rest = path[root.len()..].trim_start_matches('/');
        if mounted.is_some_and(|(_, own)| own.len() < rest.len()) {
            break;
        }
        for (name, placed) in &known {
            if *name == generated_name(&spec.name, placed.slot, root)
                && gets_generated(spec, name, placed.slot)
                && let Some(volume) = Location::of(name)
            {
                all.entry(placed.clone()).or_insert_with(|| volume.join(rest));
            }
        }
    }
    all
}

/// The mount at the path of the generated volume `name`, which only a hash in that name identifies.
pub(super) fn mount_for<'a>(spec: &'a ServiceSpec, name: &str, slot: u64) -> Option<&'a Mount> {
    let service = generated_for(name)?;
    spec.task_template
        .mounts()
        .find(|mount| generated_name(service, slot, &mount.target) == name)
}

/// Whether a node gives the replica this volume, provided that its image still declares it.
pub(super) fn gets_generated(spec: &ServiceSpec, name: &str, slot: u64) -> bool {
    let options = ServiceOptions::of(&spec.labels);
    options.compose
        && options.affinity != Affinity::None
        && generated_for(name) == Some(&spec.name)
        && mount_for(spec, name, slot)
            .is_none_or(|mount| mount.kind == MountType::Volume && mount.source.is_empty())
}
