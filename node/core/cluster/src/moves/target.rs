//! The choice of a node that suits all members of a move.

use crate::data::{Member, wanted_task};
use crate::scheduler::{Load, fit, load_of};
use crate::volumes::{VolumeName, describe, is_external, records};
use shoal_raft_objects::{
    CopyState, FeatureLevel, MovePhase, MovedVolume, Node, NodeState, ReplicaMove, VolumeStorage,
};
use shoal_raft_store::State;

/// A refusal gives the reasons of so many nodes.
const NAMED_MAX: usize = 5;

pub(super) fn check_node(node: &Node) -> Result<(), String> {
    if node.status.state != NodeState::Ready {
        Err("the node is down".into())
    } else if node.description.feature_level() < FeatureLevel::V3 {
        Err("the node runs an older version of Shoal".into())
    } else {
        Ok(())
    }
}

/// `named` if it suits, or without it the emptiest node that does. `copied` gives the volumes that a node would receive.
pub(super) fn choose<'a>(
    state: &'a State,
    moves: &[ReplicaMove],
    members: &[&Member],
    (source, named): (&Node, Option<&'a Node>),
    copied: impl Fn(&Node) -> Vec<MovedVolume>,
) -> Result<&'a Node, String> {
    let judge = |node: &Node| {
        check_node(node)?;
        let load = planned_load(state, moves, node);
        let same = members
            .first()
            .map_or(0, |member| load.of_service(&member.service.id));
        let lacking = members
            .iter()
            .filter(|member| !crate::images::is_held(&member.next, node));
        // A standby's node needs only the last changes.
        let is_standby = copied(node).iter().any(|volume| {
            let record = crate::standby::of_volume(state, &volume.source, &source.id);
            record
                .and_then(|record| record.copy.as_ref())
                .is_some_and(|copy| copy.node == node.id)
        });
        let may_refuse = copied(node)
            .iter()
            .any(|volume| is_vacant(state, &volume.target, node));
        let rank = (may_refuse, !is_standby, same, load.total(), lacking.count());
        check_fit(members, node, load)?;
        check_external(state, members, source, node)?;
        for volume in copied(node) {
            check_unclaimed(moves, &volume.target, node)?;
            check_absent(state, &volume, (source, node), named.is_some())?;
        }
        Ok(rank)
    };
    let (mut suitable, mut reasons) = (Vec::new(), Vec::new());
    let nodes = state.nodes().iter().map(|node| &**node);
    for node in nodes.filter(|node| node.id != source.id && named.is_none_or(|named| named.id == node.id)) {
        match judge(node) {
            Ok(rank) => suitable.push((rank, node)),
            Err::<_, String>(why) => reasons.push(format!("{}: {why}", node.display_name())),
        }
    }
    reasons.truncate(NAMED_MAX);
    match suitable.into_iter().min_by_key(|(rank, _)| *rank) {
        Some((_, node)) => Ok(node),
        None if reasons.is_empty() => Err("there is no other node".into()),
        None => Err(reasons.join("; ")),
    }
}

/// The members that have a task must fit into the node together, beside `load`. Each of the others must be able to run there.
pub(crate) fn check_fit(members: &[&Member], node: &Node, mut load: Load) -> Result<(), String> {
    if members.is_empty() && !node.is_schedulable() {
        return Err("the node takes no tasks".into());
    }
    let empty = Load::default();
    for member in members {
        let needs_room = member.wanted.is_some() && !member.is_job();
        let beside = if needs_room { &load } else { &empty };
        if let Some(why) = fit::objections(&member.next, node, beside).into_iter().next() {
            return Err(match members.len() {
                1 => why,
                _ => format!("{why} (for {})", member.name()),
            });
        }
        if needs_room {
            load.reserve(&member.next);
        }
    }
    Ok(())
}

pub(crate) fn check_external(
    state: &State,
    members: &[&Member],
    source: &Node,
    node: &Node,
) -> Result<(), String> {
    let mut names = members
        .iter()
        .flat_map(|member| VolumeName::all(&member.next, &member.next.spec));
    match names.find(|name| is_external(state, name, &source.id) && !is_external(state, name, &node.id)) {
        Some(name) => Err(format!(
            "volume {} belongs to a plugin or mounts a device, and must be created there first",
            name.on(node)
        )),
        None => Ok(()),
    }
}

fn check_unclaimed(moves: &[ReplicaMove], name: &str, node: &Node) -> Result<(), String> {
    let is_claimed = moves.iter().any(|m| {
        m.volumes.iter().any(|v| match m.phase {
            MovePhase::Done | MovePhase::Failed => false,
            MovePhase::Starting | MovePhase::Cleaning if m.source == node.id => v.source == name,
            MovePhase::Cleaning => false,
            _ => m.target == node.id && v.target == name,
        })
    });
    match is_claimed {
        true => Err(format!("another move still uses volume {name} there")),
        false => Ok(()),
    }
}

/// A move overwrites no volume. The one on the target may be the only copy of data that a replica once left behind.
fn check_absent(
    state: &State,
    volume: &MovedVolume,
    (source, node): (&Node, &Node),
    is_named: bool,
) -> Result<(), String> {
    let name = &volume.target;
    if super::folders::is_path(volume) {
        return super::folders::check_nodes(state, name, source, node);
    }
    let is_surveyed = records::enabled(state) && node.description.feature_level() >= FeatureLevel::V5;
    let Some(copy) = records::get(state, name, &node.id).filter(|_| is_surveyed) else {
        // The report may be outdated, so a node that the user has named checks for itself.
        return match !is_named && node.holds_volume(name, VolumeStorage::Local) {
            true => Err(format!("volume {name} already exists")),
            false => Ok(()),
        };
    };
    let (there, here) = (format!("{}/{name}", node.display_name()), source.display_name());
    let remove = format!("`shoal volume rm --force {there}`");
    let kind = match copy.state {
        CopyState::Removed | CopyState::Reserved => return Ok(()),
        // The node fills it if it has a disk of its own, and otherwise refuses.
        _ if is_vacant(state, name, node) => return Ok(()),
        // The node keeps it as a version, as in a failover.
        CopyState::Outdated | CopyState::Released | CopyState::Found
            if crate::standby::is_held_by(state, &volume.source, &source.id, node) =>
        {
            return Ok(());
        }
        CopyState::Outdated => "is outdated".to_owned(),
        CopyState::Released => "was released".to_owned(),
        _ => format!("may have other data: {}", describe(state, copy)),
    };
    Err(format!(
        "volume {name} already exists, and {kind}; the current copy is on {here}. To replace the one on the target, \
         run `shoal volume backup -o FILE {there}` and {remove}, or only empty it if it has a disk of its own. \
         To use it instead, run `shoal volume use {there}`"
    ))
}

/// Whether the node has an empty volume of this name that is no service's data.
fn is_vacant(state: &State, name: &str, node: &Node) -> bool {
    records::get(state, name, &node.id)
        .is_some_and(|copy| copy.empty && matches!(copy.state, CopyState::Found | CopyState::Outdated))
}

/// Includes the members of other moves that have no task on the node yet.
fn planned_load(state: &State, moves: &[ReplicaMove], node: &Node) -> Load {
    let mut load = load_of(state, &node.id);
    for moving in moves
        .iter()
        .filter(|m| m.target == node.id && m.phase < MovePhase::Starting)
    {
        let leader = (moving.epoch == 0 && moving.slot != 0).then_some((&moving.service, moving.slot));
        let companions = moving
            .companions
            .iter()
            .map(|companion| (&companion.service, companion.slot));
        let tasks = leader
            .into_iter()
            .chain(companions)
            .filter_map(|(service, slot)| wanted_task(state, service, slot));
        tasks.for_each(|task| load.reserve(task));
    }
    load
}
