//! A second task of the service itself on data that only one has written: by more replicas, or by `start-first` updates.

use super::mounts::stack;
use super::servers::written;
use super::{Evidence, Risk, node_name};
use crate::volumes::{Affinity, records};
use shoal_api_types::labels::{ServiceOptions, Shared, VOLUME_SHARED};
use shoal_api_types::swarm::ModeKind;
use shoal_node_core_host::data::{is_guarded, repository};
use shoal_raft_objects::{CopyState, DataMember, ServiceSpec, image_of};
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
    let Some(remedy) = remedy(state, new).filter(|_| is_unconfirmed && is_guarded(&new.labels)) else {
        return Vec::new();
    };
    let program = repository(image_of(&new.task_template));
    let is_own = |member: &&DataMember| {
        let is_gone = pruned.contains(&member.service) || state.service_named(&member.service).is_none();
        let is_renamed = is_gone && member.program == program && Some(&member.stack) == stack(new);
        member.writes && (member.service == new.name || is_renamed)
    };
    let mut all = Vec::new();
    for (_, data) in written(new)
        .filter(|(mount, data)| !mount.source.contains("{{") && !options.is_shared_path(data.as_str()))
    {
        let copies = || records::named(state, data.split().0).filter(|copy| copy.state == CopyState::Current);
        let mut members = copies().flat_map(|copy| &copy.members).filter(is_own);
        // A service that has had several replicas may have them again.
        if members.any(|member| member.slots.iter().any(|slot| *slot > 1)) {
            continue;
        }
        for copy in copies().filter(|copy| copy.members.iter().any(|member| is_own(&member))) {
            all.push(Risk {
                data: data.clone(),
                node: copy.node.clone(),
                evidence: Evidence::LocalFiles,
                alias: None,
                subject: data.to_string(),
                message: format!(
                    "one replica has written to {data} on {}, and a second server may corrupt it: {remedy}; if several tasks can \
                     share it, set the service label {VOLUME_SHARED}=replicas",
                    node_name(state, &copy.node)
                ),
            });
        }
    }
    all
}

/// How to do without the second task that `new` introduces. None if it introduces none.
fn remedy(state: &State, new: &ServiceSpec) -> Option<&'static str> {
    let has_several = |spec: &ServiceSpec| matches!(spec.mode.kind(), ModeKind::Replicated { replicas: 2.. });
    let overlaps = |spec: &ServiceSpec| {
        spec.update_config
            .as_ref()
            .is_some_and(|config| config.order == "start-first")
    };
    let placement = new.task_template.placement.as_ref();
    if placement.is_some_and(|placement| placement.max_replicas == 1) {
        return None;
    }
    let stored = state.service_named(&new.name);
    // The previous spec counts, so that a rollback is not refused.
    let known = || {
        stored
            .iter()
            .flat_map(|old| old.previous_spec.iter().chain([&old.spec]))
    };
    if known().any(has_several) {
        return None;
    } else if has_several(new) {
        return Some("keep one replica");
    }
    (stored.is_some() && overlaps(new) && !known().any(overlaps))
        .then_some("keep the update order stop-first")
}
