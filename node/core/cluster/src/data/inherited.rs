//! The backups of a set continue after the removal of the member that had the label, until someone ends them.

use super::{DataPolicy, DataSet, members, protection, sets_of};
use crate::volumes::records;
use shoal_api_types::labels::{BACKUP, BACKUP_DUMP};
use shoal_raft_objects::{DataMember, Volume, Write};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// Adds a removed member's policy to a set that has no backups of its own. That member's other data stays in the set, or its
/// last snapshots would expire.
pub(super) fn add<'a>(state: &'a State, set: &mut DataSet, copies: &mut Vec<&'a Volume>) {
    if set.policies.iter().any(|own| own.labels.contains_key(BACKUP)) {
        return;
    }
    let is_removed = |member: &DataMember| state.service_named(&member.service).is_none();
    let former = copies.iter().copied().flat_map(|copy| &copy.members);
    let former = former.filter(|member| {
        member.policy.contains_key(BACKUP) && member.stack == set.stack && is_removed(member)
    });
    for member in former.collect::<Vec<_>>() {
        copies.extend(members::current(state).filter(|copy| {
            Some(&copy.node) == set.node.as_ref()
                && copy.members.iter().all(is_removed)
                && copy.members.iter().any(|own| own.service == member.service)
        }));
        let mut policy = DataPolicy::of_removed(member);
        // No container is left that could run it.
        policy.labels.remove(BACKUP_DUMP);
        set.policies.push(policy);
    }
}

/// Ends the backups that the service's sets have from removed members, except from those that `returns`.
pub fn end_inherited(state: &State, service: &str, returns: impl Fn(&str) -> bool) -> Vec<Write> {
    let sets = state
        .service_named(service)
        .into_iter()
        .flat_map(|service| sets_of(state, service));
    let inherited = sets
        .flat_map(|set| set.policies)
        .filter(|policy| policy.removed && !returns(&policy.service));
    let ended: BTreeSet<String> = inherited.map(|policy| policy.service).collect();
    let changed = members::current(state)
        .filter(|_| !ended.is_empty())
        .filter_map(|copy| {
            let mut copy = copy.clone();
            for member in copy
                .members
                .iter_mut()
                .filter(|member| ended.contains(&member.service))
            {
                member.policy.remove(BACKUP);
                member.policy = protection::policy(&member.policy);
            }
            records::store(state, copy)
        });
    changed.collect()
}
