//! Replicas that serve without the data that they had on another node.

use crate::codes::DATA_LEFT_BEHIND;
use shoal_api_types::event::STACK;
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem, ProblemKind};
use shoal_node_core_cluster::data::left;
use shoal_raft_store::State;

pub(crate) fn problems(state: &State) -> impl Iterator<Item = Problem> {
    state.volumes().iter().filter_map(|copy| {
        let left = left(state, copy)?;
        let (id, spec, name, from) = (&left.service.id, &left.service.spec, &copy.name, left.from);
        Some(Problem {
            id: format!("service/{id}/{}/{}", DATA_LEFT_BEHIND.0, copy.id),
            kind: ProblemKind::Service,
            name: spec.name.clone(),
            object_id: id.to_string(),
            stack: spec.labels.get(STACK).cloned().unwrap_or_default(),
            source: CLUSTER_SOURCE.into(),
            hint: format!(
                "to return to that data, make {from} active, scale the service to 0, run `shoal volume use {from}/{name}` and scale it \
                 back; to continue without it, run `shoal volume release {from}/{name}`"
            ),
            ..DATA_LEFT_BEHIND.because(format!("it has started on {}, without the files of {name} on {from}", left.to))
        })
    })
}
