//! Data that only one replica writes to. In a stack it is guarded without any label, because `docker stack deploy` sets none:
//! the replica does not leave it, and no second task writes to it.

use super::{Affinity, Replica, VolumeName, records};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{VOLUME_AFFINITY, is_disposable};
use shoal_api_types::swarm::ModeKind;
use shoal_node_core_host::data::{repository, unless_confirmed};
use shoal_raft_objects::{CopyState, DataMember, ServiceSpec, Volume, image_of};
use shoal_raft_store::State;

/// The current copies of one volume that a service has written to, also under a former name.
pub(crate) struct Written<'a> {
    pub copies: Vec<&'a Volume>,
    /// No other replica than the first has ever had one of them.
    pub by_one_replica: bool,
}

/// The services `pruned` count as removed.
pub(crate) fn written<'a>(
    state: &'a State,
    spec: &ServiceSpec,
    name: &'a str,
    pruned: &[String],
) -> Written<'a> {
    let is_renamed = |member: &DataMember| {
        (pruned.contains(&member.service) || state.service_named(&member.service).is_none())
            && Some(&member.stack) == spec.labels.get(STACK)
            && member.program == repository(image_of(&spec.task_template))
    };
    let is_own = |member: &DataMember| member.writes && (member.service == spec.name || is_renamed(member));
    let copies: Vec<&Volume> = records::named(state, name)
        .map(|copy| &**copy)
        .filter(|copy| copy.state == CopyState::Current && copy.members.iter().any(is_own))
        .collect();
    let by_one_replica = copies
        .iter()
        .flat_map(|copy| &copy.members)
        .all(|member| !is_own(member) || member.slots.iter().all(|slot| *slot <= 1));
    Written {
        copies,
        by_one_replica,
    }
}

/// Whether a stack's replica waits for `copy` even if its node is ruled out. Any affinity label is the user's choice.
pub(crate) fn must_stay(state: &State, spec: &ServiceSpec, copy: &Volume) -> bool {
    let labels = &spec.labels;
    let node = state.node(&copy.node);
    let node = node.map_or(copy.node.as_str(), |node| node.display_name());
    labels.contains_key(STACK)
        && labels.get(VOLUME_AFFINITY).is_none_or(String::is_empty)
        && !is_disposable(labels)
        && !copy.empty
        && unless_confirmed(labels, &format!("{}@{node}", copy.name), "").is_some()
}

impl Replica<'_> {
    /// The volumes and host folders that a stack's or a strict replica writes to, and no other replica of its service.
    pub(super) fn sole_names(&self) -> Vec<VolumeName> {
        let Some(spec) = self.spec.filter(|spec| match self.options.affinity {
            Affinity::Strict => true,
            Affinity::Sticky => spec.labels.contains_key(STACK) && !is_disposable(&spec.labels),
            Affinity::None => false,
        }) else {
            return Vec::new();
        };
        let has_several = matches!(
            spec.mode.kind(),
            ModeKind::Replicated { replicas: 2.. } | ModeKind::ReplicatedJob { total: 2.., .. }
        );
        let mut names = self.names_and_paths();
        names.retain(|name| name.writes && (name.per_replica || !has_several));
        names
    }

    /// The copy that a sticky replica must stay with: the one that it used last. A volume comes before a host folder, which a
    /// forced move leaves behind.
    pub(super) fn kept_copy(&self) -> Option<(VolumeName, &Volume)> {
        let (state, spec) = (self.state, self.spec.filter(|_| !self.is_strict())?);
        let mut own = Vec::new();
        for name in self.sole_names() {
            for node in self.place(&name).nodes() {
                let Some(copy) = records::get(state, &name.at(state, &node), &node) else {
                    continue;
                };
                let copies = written(state, spec, &copy.name, &[]).copies;
                if copies.iter().any(|other| other.node == node) {
                    own.push((name.clone(), &**copy));
                }
            }
        }
        let rank = |(name, copy): &(VolumeName, &Volume)| {
            (!name.is_path(), copy.last_user.as_ref().map(|user| user.index))
        };
        let last = own.iter().max_by_key(|own| rank(own))?.1.node.clone();
        own.into_iter()
            .find(|(_, copy)| copy.node == last && must_stay(state, spec, copy))
    }
}
