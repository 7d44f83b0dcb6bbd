//! The choice of each group's node, and its reservation.

use super::{Member, Planner, finding};
use crate::constraint;
use crate::draft::Draft;
use crate::scheduler::{fit, load_of, load_without};
use crate::task::occupies;
use crate::volumes::copies::Place;
use crate::volumes::placement::Cause;
use crate::volumes::{Binding, VolumeName, network_owner, records};
use shoal_api_types::labels::ServiceOptions;
use shoal_raft_objects::{CopyState, Node};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The reason why `member` would wait for ever if its group's new data were created on `node`. Members that already have
/// separate copies keep them.
fn separation(state: &State, group: &[&Member<'_>], member: &Member<'_>, node: &Node) -> Option<String> {
    let (replica, place) = (member.replica(state), node.display_name());
    let Some(binding) = replica
        .locate()
        .filter(|binding| binding.cause != Cause::Reservation)
    else {
        return (!constraint::satisfies(node, &member.task.spec)).then(|| {
            format!("the placement excludes {place}, which has data that the service's group shares: move that first with `shoal volume move`")
        });
    };
    let is_new = |name: &VolumeName| {
        !name.per_replica && matches!(replica.place(name), Place::Anywhere | Place::Reserved(_))
    };
    let shares_network = network_owner(&member.task.spec).is_some()
        || group
            .iter()
            .any(|other| network_owner(&other.task.spec) == Some(&member.spec.name));
    let is_apart = !binding.nodes.is_empty() && !binding.allows(node);
    (is_apart && (shares_network || replica.names().iter().any(is_new))).then(|| {
        format!("{binding}, but the service must run with others on {place}: move it there first with `shoal volume move NODE/VOLUME {place}`")
    })
}

impl Planner<'_> {
    /// The data node answers the question which copy is current.
    pub(super) fn settle_copies(&self, draft: &mut Draft<'_>, group: &[&Member<'_>]) {
        let Some(node) = &self.data_node else { return };
        for member in group {
            for name in member.replica(draft.state()).names() {
                if let Place::Unclear(all) = member.replica(draft.state()).place(&name)
                    && all
                        .iter()
                        .any(|copy| copy.node == node.id && copy.state != CopyState::Outdated)
                {
                    let chosen = records::chosen(draft.state(), &name.on(node), &node.id);
                    chosen
                        .into_iter()
                        .flatten()
                        .for_each(|record| draft.put_volume(record));
                }
            }
        }
    }

    /// Reserves the group's new volumes on one node. The scheduler sees one service at a time, and would separate them.
    pub(super) fn reserve(&mut self, draft: &mut Draft<'_>, group: &[&Member<'_>]) {
        let Some(node) = self.choose_node(draft.state(), group) else {
            return;
        };
        for member in group {
            let obstacle = separation(draft.state(), group, member, &node);
            self.refusals
                .extend(obstacle.map(|message| finding(member, message)));
        }
        for member in group {
            self.planned
                .entry(node.id.clone())
                .or_default()
                .push(member.task.clone());
            for name in member
                .replica(draft.state())
                .names()
                .iter()
                .filter(|name| !name.per_replica)
            {
                let (state, text) = (draft.state(), name.on(&node));
                let is_new = match member.replica(state).place(name) {
                    Place::Anywhere | Place::Reserved(_) => true,
                    // Several empty copies, or several names of one folder.
                    Place::Among(nodes) => nodes.len() > 1 && nodes.contains(&node.id),
                    _ => false,
                };
                let to = match records::get(state, &text, &node.id) {
                    _ if !is_new => continue,
                    Some(record) if record.state == CopyState::Current => continue,
                    Some(record) if record.state == CopyState::Found && !record.empty => CopyState::Current,
                    _ => CopyState::Reserved,
                };
                draft.put_volume(records::changed(state, &text, &node.id, to));
                records::cancel_reservations(draft, &text, &node.id);
            }
        }
    }

    fn choose_node(&mut self, state: &State, group: &[&Member<'_>]) -> Option<Arc<Node>> {
        let bindings: Vec<_> = group
            .iter()
            .filter_map(|member| Some((*member, member.replica(state).locate()?)))
            .collect();
        let (reserved, bound): (Vec<_>, Vec<_>) = bindings
            .iter()
            .partition(|(_, binding)| binding.cause == Cause::Reservation);
        let is_single = group.iter().all(|member| member.spec.name == group[0].spec.name);
        if let Some((_, first)) = bound.first() {
            let common = first
                .nodes
                .iter()
                .filter(|node| bound.iter().all(|(_, other)| other.allows(node)));
            let common: Vec<_> = common.collect();
            for (member, binding) in bound.iter().filter(|(_, binding)| binding.is_for_data()) {
                self.compare_with_data_node(state, member, binding, is_single);
            }
            let own = common.iter().find(|node| self.data_node.as_ref() == Some(node));
            let best = own
                .map(|node| Arc::clone(node))
                .or_else(|| self.best(state, group, common.iter().copied()));
            return best.or(first.nodes.first().cloned());
        }
        let allows = |node: &&Arc<Node>| {
            group
                .iter()
                .all(|member| constraint::satisfies(node, &member.task.spec))
        };
        if let Some(node) = self.data_node.iter().find(allows) {
            return Some(node.clone());
        } else if let Some(node) = &self.data_node {
            let message = format!(
                "the constraints exclude the data node {}, so the data goes elsewhere",
                node.display_name()
            );
            self.notes.insert(finding(group[0], message));
        }
        let tasks = group
            .iter()
            .flat_map(|member| state.tasks_of_service(&member.task.service_id));
        let running = tasks
            .filter(|task| occupies(task) && !is_single)
            .filter_map(|task| state.node(&task.node_id));
        let earlier = reserved.iter().flat_map(|(_, binding)| &binding.nodes);
        let mut wished = self.preferred.iter().chain(earlier).chain(running);
        if let Some(node) = wished.find(|node| self.fits(state, group, node)) {
            return Some(node.clone());
        } else if is_single {
            return None;
        }
        let best = self.best(state, group, state.nodes().iter());
        if best.is_none() {
            let names: BTreeSet<&str> = group.iter().map(|member| member.spec.name.as_str()).collect();
            let names = names.into_iter().collect::<Vec<_>>().join(", ");
            let message = format!(
                "{names} share data and must run on one node, but no node meets all of their constraints"
            );
            self.refusals.insert(finding(group[0], message));
        }
        best
    }

    /// Of the nodes that meet the group's constraints, the emptiest that has room for it.
    fn best<'n>(
        &self,
        state: &State,
        group: &[&Member<'_>],
        nodes: impl Iterator<Item = &'n Arc<Node>>,
    ) -> Option<Arc<Node>> {
        let allowed = nodes.filter(|node| {
            group
                .iter()
                .all(|member| constraint::satisfies(node, &member.task.spec))
        });
        let rank = |node: &&Arc<Node>| {
            let tasks =
                load_of(state, &node.id).total() + self.planned.get(&node.id).map_or(0, Vec::len) as u64;
            (!self.fits(state, group, node), !node.is_schedulable(), tasks)
        };
        allowed.min_by_key(rank).cloned()
    }

    fn fits(&self, state: &State, group: &[&Member<'_>], node: &Node) -> bool {
        let replaced = group
            .iter()
            .flat_map(|member| state.tasks_of_service(&member.task.service_id));
        let mut load = load_without(state, &node.id, &replaced.map(|task| &task.id).collect());
        self.planned
            .get(&node.id)
            .into_iter()
            .flatten()
            .for_each(|task| load.reserve(task));
        group.iter().all(|member| {
            let admits = fit::objections(&member.task, node, &load).is_empty()
                && member.replica(state).missing_input(&node.id).is_none();
            load.reserve(&member.task);
            admits
        })
    }

    fn compare_with_data_node(
        &mut self,
        state: &State,
        member: &Member<'_>,
        binding: &Binding,
        is_single: bool,
    ) {
        let Some(node) = self.data_node.as_ref().filter(|node| !binding.allows(node)) else {
            return;
        };
        let name = node.display_name();
        // 0.3.0 applied the flag only to paths and shared volumes. And an unchanged flag does not undo a move.
        let is_earlier = state.service(&member.task.service_id).is_some_and(|old| {
            let had_no_tie = is_single && !member.replica(state).names().iter().any(VolumeName::is_path);
            had_no_tie && ServiceOptions::of(&old.spec.labels).group.is_none()
        });
        match is_earlier || self.preferred.as_ref() == Some(node) {
            true => self.notes.insert(finding(member, format!("{binding} and stays there, although the data node is {name}"))),
            false => self.refusals.insert(finding(member, format!(
                "{binding}, not on the data node {name}: leave out --data-node, or take the data there first with `shoal volume move NODE/VOLUME {name}`"
            ))),
        };
    }
}
