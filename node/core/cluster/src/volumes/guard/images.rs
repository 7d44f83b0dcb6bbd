//! The replicas whose data a new image could leave behind. Their nodes compare the images' `VOLUME`s.

use crate::volumes::prototype;
use shoal_node_core_host::data::is_guarded;
use shoal_raft_objects::{ServiceSpec, Task, image_of};
use shoal_raft_store::State;

/// Any other replica is checked when its update begins.
const REPLICAS_MAX: usize = 3;

/// The tasks that `spec` would create on the nodes that have the service's data, if it looks its image up again.
pub fn successors(state: &State, spec: &ServiceSpec) -> Vec<Task> {
    let old = state.service_named(&spec.name);
    // A rollback returns to the image that the name had then.
    let mut versions = old
        .iter()
        .flat_map(|old| old.previous_spec.iter().chain([&old.spec]));
    let is_known = versions.any(|known| {
        let (known, new) = (&known.task_template, &spec.task_template);
        // The tag may have moved before a forced update.
        image_of(known) == image_of(new) && known.force_update == new.force_update
    });
    if is_known || spec.mode.is_job() || !is_guarded(&spec.labels) {
        return Vec::new();
    }
    let mut places = std::collections::BTreeSet::new();
    for copy in crate::data::current(state) {
        // Only the names of anonymous volumes tell which `VOLUME`s a removed service had.
        let own = copy
            .members
            .iter()
            .filter(|own| own.service == spec.name && own.writes && (old.is_some() || own.path.is_empty()));
        places.extend(own.flat_map(|own| &own.slots).map(|slot| (*slot, &copy.node)));
    }
    let places = places.into_iter().take(REPLICAS_MAX);
    places
        .map(|(slot, node)| Task {
            node_id: node.clone(),
            ..prototype(state, spec, slot)
        })
        .collect()
}
