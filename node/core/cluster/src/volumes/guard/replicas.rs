//! More replicas on data that only one has written.

use super::servers::written;
use super::{Evidence, Risk, node_name};
use crate::volumes::{Affinity, sole};
use shoal_api_types::labels::{ServiceOptions, Shared, VOLUME_SHARED, is_disposable};
use shoal_api_types::swarm::ModeKind;
use shoal_node_core_host::data::is_guarded;
use shoal_raft_objects::ServiceSpec;
use shoal_raft_store::State;

/// Service label: a deploy has derived `shoal.volumes.shared` from the number of replicas, so that label confirms nothing.
/// It lacks the prefix `shoal.`, because earlier daemons warn of such labels or refuse them.
pub const DERIVED_SHARING: &str = "stack.derived-sharing";

pub(super) fn risks(state: &State, new: &ServiceSpec, pruned: &[String]) -> Vec<Risk> {
    let options = ServiceOptions::of(&new.labels);
    let is_unconfirmed = match options.shared {
        // The second task of a strict service waits instead.
        Shared::No => options.affinity == Affinity::Sticky,
        _ => new.labels.contains_key(DERIVED_SHARING),
    };
    if !(is_unconfirmed && is_guarded(&new.labels) && adds_replica(state, new)) || is_disposable(&new.labels)
    {
        return Vec::new();
    }
    let mut all = Vec::new();
    for (_, data) in written(new)
        .filter(|(mount, data)| !mount.source.contains("{{") && !options.is_shared_path(data.as_str()))
    {
        let own = sole::written(state, new, data.split().0, pruned);
        // A service that has had several replicas may have them again.
        for copy in own.copies.iter().filter(|_| own.by_one_replica) {
            all.push(Risk {
                data: data.clone(),
                node: copy.node.clone(),
                evidence: Evidence::LocalFiles,
                alias: None,
                subject: data.to_string(),
                message: format!(
                    "one replica has written to {data} on {}, and a second server may corrupt it: keep one replica; if several tasks can \
                     share it, set the service label {VOLUME_SHARED}=replicas",
                    node_name(state, &copy.node)
                ),
            });
        }
    }
    all
}

/// Whether `new` may run two replicas on one node for the first time.
fn adds_replica(state: &State, new: &ServiceSpec) -> bool {
    let has_several = |spec: &ServiceSpec| matches!(spec.mode.kind(), ModeKind::Replicated { replicas: 2.. });
    let placement = new.task_template.placement.as_ref();
    // The previous spec counts, so that a rollback is not refused.
    let stored = state.service_named(&new.name).into_iter();
    let mut known = stored.flat_map(|old| old.previous_spec.iter().chain([&old.spec]));
    has_several(new)
        && placement.is_none_or(|placement| placement.max_replicas != 1)
        && !known.any(has_several)
}
