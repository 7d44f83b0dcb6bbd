//! Services that write to the same data without having declared that.

use crate::codes::*;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::VOLUME_SHARED;
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem, ProblemKind, ProblemList};
use shoal_node_core_cluster::volumes::undeclared_sharing;
use shoal_raft_store::State;

/// Two copies of one program are a problem. Different programs often share a folder on purpose, so they get advice.
pub(crate) fn add(state: &State, list: &mut ProblemList) {
    for sharing in undeclared_sharing(state) {
        let (code, found) = match sharing.is_same_program {
            true => (SECOND_SERVER, &mut list.problems),
            false => (SHARED_DATA, &mut list.advice),
        };
        let (id, spec) = (&sharing.service.id, &sharing.service.spec);
        found.push(Problem {
            id: format!("service/{id}/{}", code.0),
            kind: ProblemKind::Service,
            name: spec.name.clone(),
            object_id: id.to_string(),
            stack: spec.labels.get(STACK).cloned().unwrap_or_default(),
            source: CLUSTER_SOURCE.into(),
            hint: format!(
                "remove one of them; if they can share it, give one the service label {VOLUME_SHARED}=true"
            ),
            ..code.because(format!(
                "{} and {} both write to {} on {}",
                spec.name, sharing.other.spec.name, sharing.data, sharing.node
            ))
        });
    }
}
