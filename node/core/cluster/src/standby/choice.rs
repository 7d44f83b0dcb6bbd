//! The choice of a standby, and its replacement.

use super::{discard, has_failed, is_source_broken, layout, members, moves_of, tasks};
use crate::data::{Member, node_or_removed};
use crate::moves::{check_external, check_fit};
use crate::scheduler::{Load, is_impaired, load_without};
use crate::volumes::{is_ruled_out, records};
use shoal_api_types::swarm::StandbyProblemKind;
use shoal_raft_objects::standby::StandbyCopy;
use shoal_raft_objects::{Availability, CopyState, FeatureLevel, Node, NodeId, NodeState, Standby, Time};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::time::Duration;

/// A standby with a whole copy may be down for so long: a reboot must not cost a full copy.
const REPLACE_AFTER: Duration = Duration::from_secs(10 * 60);
const REPLACE_PARTIAL_AFTER: Duration = Duration::from_secs(60);
/// A refusal gives the reasons of so many nodes.
const NAMED_MAX: usize = 5;

/// The nodes that have lately refused to hold copies, as with `cluster-access` off, and when.
pub(super) type Refusals = BTreeMap<NodeId, Time>;

/// Gives the record a suitable standby if it can. Returns the time at which it needs another one, which may have passed.
pub(super) fn maintain(
    state: &State,
    record: &mut Standby,
    refusals: &mut Refusals,
    now: Time,
) -> Option<Time> {
    if record.copy.as_ref().is_some_and(|copy| copy.node == record.owner) {
        set_aside(record);
    }
    // Nothing could fill a new copy.
    if has_failed(state, record) || is_source_broken(state, record) {
        return None;
    }
    let members = members(state, record);
    let due = match record
        .copy
        .as_ref()
        .and_then(|copy| Some((copy, state.node(&copy.node)?)))
    {
        None => now,
        Some((copy, _))
            if copy
                .problem
                .as_ref()
                .is_some_and(|problem| problem.kind == StandbyProblemKind::NoNode) =>
        {
            refusals.insert(copy.node.clone(), now);
            now
        }
        Some((_, node)) if is_unsuitable(state, record, &members, node) => now,
        Some((_, node)) if node.status.state != NodeState::Down => return None,
        Some((copy, node)) if copy.point.is_some() => node.status.since.after(REPLACE_AFTER),
        Some((_, node)) => node.status.since.after(REPLACE_PARTIAL_AFTER),
    };
    refusals.retain(|_, at| now.since(*at) < REPLACE_AFTER);
    let Some(Ok(node)) = (due <= now).then(|| choose(state, record, &members, refusals)) else {
        return Some(due);
    };
    set_aside(record);
    record.copy = record.former.take_if(|former| former.node == node).or_else(|| {
        record.generation += 1;
        Some(StandbyCopy {
            node,
            generation: record.generation,
            ..StandbyCopy::default()
        })
    });
    None
}

fn set_aside(record: &mut Standby) {
    match record.copy.take() {
        Some(copy) if copy.point.is_some() => {
            record.former = Some(StandbyCopy {
                problem: None,
                ..copy
            })
        }
        partial => discard(record, partial),
    }
}

fn is_unsuitable(state: &State, record: &Standby, members: &[Member], node: &Node) -> bool {
    node.spec.availability == Availability::Drain
        || members.iter().any(|member| is_ruled_out(node, &member.next))
        || check_names(state, record, &node.id).is_err()
}

/// The best node for a new copy, or the reasons against the nodes.
pub(super) fn choose(
    state: &State,
    record: &Standby,
    members: &[Member],
    refusals: &Refusals,
) -> Result<NodeId, String> {
    let group: Vec<&Member> = members.iter().collect();
    let judge = |node: &Node| {
        if node.description.feature_level() < FeatureLevel::V7 {
            return Err("the node runs an older version of Shoal".to_owned());
        }
        // A node that is full now still protects the data.
        check_fit(&group, node, Load::default())?;
        node.images_peer()
            .filter(|_| !refusals.contains_key(&node.id))
            .ok_or("the node accepts no connections from other nodes")?;
        check_names(state, record, &node.id)?;
        if record.discarded.contains_key(&node.id) {
            return Err("the node is still deleting an earlier copy".into());
        }
        let mut copies = record
            .volumes
            .iter()
            .filter_map(|name| records::get(state, name, &node.id));
        Ok((
            check_room(state, record, members, node).is_err(),
            // These two have most of the data already.
            moves_of(state, record).all(|moving| moving.source != node.id),
            record.former.as_ref().is_none_or(|former| former.node != node.id),
            record.settings.max_loss.is_some() && layout::is_needed_for_quorum(state, &node.id),
            is_impaired(node),
            // A leftover volume would block a move there.
            copies.any(|copy| copy.state != CopyState::Removed),
            state.standbys_of_node(&node.id).count(),
            state
                .tasks_of_node(&node.id)
                .filter(|task| crate::is_wanted(task))
                .count(),
        ))
    };
    let (mut suitable, mut reasons) = (Vec::new(), Vec::new());
    for node in state.nodes().iter().filter(|node| node.id != record.owner) {
        match judge(node) {
            Ok(rank) => suitable.push((rank, &node.id)),
            Err(why) if reasons.len() < NAMED_MAX => reasons.push(format!("{}: {why}", node.display_name())),
            Err(_) => {}
        }
    }
    match suitable.into_iter().min() {
        Some((_, node)) => Ok(node.clone()),
        None if reasons.is_empty() => Err("there is no other node".into()),
        None => Err(reasons.join("; ")),
    }
}

/// The copy must be able to take its volumes' names on `node`.
pub(super) fn check_names(state: &State, record: &Standby, node: &NodeId) -> Result<(), String> {
    if record
        .retired
        .iter()
        .any(|retired| retired.node == *node && !retired.volumes.is_empty())
    {
        return Err("the node has not set its outdated volumes aside yet".into());
    }
    let mut copies = record
        .volumes
        .iter()
        .filter_map(|name| records::get(state, name, node));
    let taken = copies.find(|copy| match copy.state {
        CopyState::Current | CopyState::External => true,
        CopyState::Reserved => records::users(state, copy)
            .any(|task| crate::task::occupies(task) && !tasks::is_member(record, task)),
        _ => false,
    });
    match taken.filter(|_| *node != record.owner) {
        Some(copy) => Err(format!(
            "the node has another volume {0} in use (a name such as {0}{{{{.Task.Slot}}}} gives each replica its own)",
            copy.name
        )),
        None => Ok(()),
    }
}

/// Whether all members could start on `node` now.
pub(super) fn check_room(
    state: &State,
    record: &Standby,
    members: &[Member],
    node: &Node,
) -> Result<(), String> {
    let own = state
        .tasks_of_node(&node.id)
        .filter(|task| tasks::is_member(record, task));
    let load = load_without(state, &node.id, &own.map(|task| &task.id).collect());
    let group: Vec<&Member> = members.iter().collect();
    check_fit(&group, node, load)?;
    check_external(state, &group, &node_or_removed(state, &record.owner), node)
}
