//! Users' requests. Each function changes a copy of the moves, which the caller [stores](super::store), or says why not.

use super::replica::{Replica, volumes};
use super::{current, pinned_node};
use crate::orchestrator::{rebalance, update};
use crate::scheduler::filter::Pipeline;
use crate::scheduler::volume_names::VolumeName;
use crate::scheduler::volumes::{Affinity, binding};
use crate::scheduler::{Load, load_of};
use crate::task::{by_age, is_assigned, is_wanted};
use shoal_api_types::mount::MountType;
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{
    FeatureLevel, IdSource, MovePhase, Node, NodeState, ReplicaMove, Service, ServiceId, Task, TaskState,
    VolumeStorage,
};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Moves in progress. As many finished ones are kept.
const MOVES_MAX: usize = 64;
/// A refusal gives the reasons of so many nodes.
const NAMED_MAX: usize = 5;

/// Begins a move, or returns the one that leads to `target` already. Without a target, the emptiest suitable node is chosen.
pub fn request(
    state: &State,
    moves: &mut Vec<ReplicaMove>,
    (service, slot): (&Service, u64),
    target: Option<&Node>,
    force: bool,
    ids: &mut dyn IdSource,
) -> Result<ReplicaMove, String> {
    if !matches!(service.spec.mode.kind(), ModeKind::Replicated { .. }) {
        return Err("only replicas of a replicated service can move".into());
    }
    match current(moves, &service.id, slot) {
        Some(moving) if target.is_some_and(|node| node.id == moving.target) => return Ok(moving.clone()),
        // A replica that does not become healthy on its target may move on.
        Some(moving) if moving.phase != MovePhase::Starting => {
            return Err("it is moving to another node: wait for that, or use --cancel".into());
        }
        _ => {}
    }
    let task = wanted_task(state, &service.id, slot).ok_or("the service has no such replica")?;
    let source = node_of(state, task).ok_or("it is on no node yet")?;
    let mut new = ReplicaMove {
        service: service.id.clone(),
        service_name: service.spec.name.clone(),
        slot,
        source: source.id.clone(),
        target: source.id.clone(),
        force,
        since: state.clock(),
        ..ReplicaMove::default()
    };
    if target.is_some_and(|node| node.id == source.id) {
        let mut same = moves
            .iter()
            .filter(|m| (&m.service, m.slot, &m.target) == (&service.id, slot, &source.id));
        let cleaning = same.find(|m| m.phase == MovePhase::Cleaning).cloned();
        return Ok(cleaning.unwrap_or(ReplicaMove {
            phase: MovePhase::Done,
            ..new
        }));
    }
    check_source(service, task, &source, force)?;
    let next = Task {
        spec: service.spec.task_template.clone().into(),
        ..Task::clone(task)
    };
    let target = choose_target(state, moves, &next, &source, target)?;
    (new.id, new.target, new.volumes) = (ids.next_id(), target.id.clone(), volumes(task, &source, target));
    if let Some(why) = Replica::of(state, &new).obstacle(state, &new) {
        return Err(why);
    }
    make_room(moves, &new)?;
    moves.push(new.clone());
    Ok(new)
}

/// Moves every replica with local volumes off `node`. Returns these moves, and those that had begun before.
pub fn evacuate(
    state: &State,
    moves: &mut Vec<ReplicaMove>,
    node: &Node,
    force: bool,
    ids: &mut dyn IdSource,
) -> Result<Vec<ReplicaMove>, String> {
    // A replica that is arriving is waited for too; the next request moves it on.
    let concerns =
        |m: &&ReplicaMove| super::home(m).is_some() && (m.source == node.id || m.target == node.id);
    let mut begun: Vec<_> = moves.iter().filter(concerns).cloned().collect();
    let slots: BTreeSet<_> = state
        .tasks_of_node(&node.id)
        .map(|task| (&task.service_id, task.slot))
        .collect();
    for (id, slot) in slots {
        let (Some(service), Some(task)) = (state.service(id), wanted_task(state, id, slot)) else {
            continue;
        };
        let has_data = matches!(service.spec.mode.kind(), ModeKind::Replicated { .. })
            && Affinity::of(state, task) != Affinity::None
            && node_of(state, task).is_some_and(|home| home.id == node.id)
            && !volumes(task, node, node).is_empty();
        // The rest is left to the next request.
        if has_data && current(moves, id, slot).is_none() && begun.len() < MOVES_MAX / 2 {
            let moving = request(state, moves, (service, slot), None, force, ids);
            begun.push(moving.map_err(|why| format!("{}.{slot}: {why}", service.spec.name))?);
        }
    }
    Ok(begun)
}

pub fn cancel(
    state: &State,
    moves: &mut [ReplicaMove],
    service: &ServiceId,
    slot: u64,
) -> Result<ReplicaMove, String> {
    let moving = moves
        .iter_mut()
        .rfind(|m| m.service == *service && m.slot == slot && !m.phase.is_over());
    let moving = moving.ok_or("it is not moving")?;
    let is_copy_lost = moving.phase == MovePhase::Starting && state.node(&moving.target).is_none();
    if (MovePhase::Activating..=MovePhase::Cleaning).contains(&moving.phase) && !is_copy_lost {
        return Err(
            "the target has taken over and may have newer data: move the replica again, or if that node is lost, remove it first".into(),
        );
    }
    moving.cancelled = true;
    Ok(moving.clone())
}

fn wanted_task<'a>(state: &'a State, service: &ServiceId, slot: u64) -> Option<&'a Arc<Task>> {
    let reserved = super::Reserved::of(state, service);
    let wanted = state
        .tasks_of_slot(service, slot)
        .filter(|task| is_wanted(task) && !reserved.moves.contains(&task.move_id));
    state.task(&wanted.max_by(|a, b| by_age(a, b))?.id)
}

/// The node with the replica's data, also while its task waits for that node.
fn node_of(state: &State, task: &Task) -> Option<Arc<Node>> {
    match pinned_node(state, task).or(is_assigned(task).then_some(&task.node_id)) {
        Some(node) => state.node(node).cloned(),
        None => binding(state, task)
            .filter(|bound| bound.nodes.len() == 1)?
            .nodes
            .pop(),
    }
}

fn check_source(service: &Service, task: &Task, source: &Node, force: bool) -> Result<(), String> {
    check_node(source).map_err(|why| format!("{}: {why}", source.display_name()))?;
    if update::is_under_way(service) {
        return Err("the service is being updated".into());
    }
    if rebalance::is_running(service) {
        return Err("the service is being rebalanced".into());
    }
    match task
        .spec
        .mounts()
        .find(|mount| mount.kind == MountType::Bind && !mount.read_only)
    {
        Some(bind) if !force => Err(format!(
            "the bind mount of {} is not copied: use --force to move without its data",
            bind.source
        )),
        _ => Ok(()),
    }
}

fn check_node(node: &Node) -> Result<(), String> {
    if node.status.state != NodeState::Ready {
        Err("the node is down".into())
    } else if node.description.feature_level() < FeatureLevel::V3 {
        Err("the node runs an older version of Shoal".into())
    } else {
        Ok(())
    }
}

fn choose_target<'a>(
    state: &'a State,
    moves: &[ReplicaMove],
    task: &Task,
    source: &Node,
    named: Option<&'a Node>,
) -> Result<&'a Node, String> {
    let pipeline = Pipeline::new(task);
    let judge = |node: &Node| {
        check_node(node)?;
        let load = planned_load(state, moves, node);
        if let Some(why) = pipeline.reasons(node, &load).next() {
            return Err(why);
        }
        for name in VolumeName::all(task, &task.spec) {
            let (there, is_external) = (name.on(node), |node: &Node| {
                node.holds_volume(&name.on(node), VolumeStorage::External)
            });
            let is_claimed = |m: &ReplicaMove| {
                m.volumes.iter().any(|v| match m.phase {
                    MovePhase::Done | MovePhase::Failed => false,
                    MovePhase::Cleaning => m.source == node.id && v.source == there,
                    _ => m.target == node.id && v.target == there,
                })
            };
            if is_external(source) && !is_external(node) {
                return Err(format!(
                    "volume {there} belongs to a plugin or mounts a device, and must be created there first"
                ));
            } else if moves.iter().any(is_claimed) {
                return Err(format!("another move still uses volume {there} there"));
            } else if named.is_none() && name.is_on(node) {
                // The report may be outdated, so a node that the user has named checks for itself.
                return Err(format!("volume {there} already exists"));
            }
        }
        Ok((load.of_service(&task.service_id), load.total()))
    };
    let (mut suitable, mut reasons) = (Vec::new(), Vec::new());
    let nodes = state.nodes().iter().map(|node| &**node);
    for node in nodes.filter(|node| node.id != source.id && named.is_none_or(|named| named.id == node.id)) {
        match judge(node) {
            Ok(rank) => suitable.push((rank, node)),
            Err(why) => reasons.push(format!("{}: {why}", node.display_name())),
        }
    }
    reasons.truncate(NAMED_MAX);
    match suitable.into_iter().min_by_key(|(rank, _)| *rank) {
        Some((_, node)) => Ok(node),
        None if reasons.is_empty() => Err("there is no other node".into()),
        None => Err(reasons.join("; ")),
    }
}

/// Includes the moves that have no task on the node yet.
fn planned_load(state: &State, moves: &[ReplicaMove], node: &Node) -> Load {
    let mut load = load_of(state, &node.id);
    let planned = moves.iter().filter(|m| m.target == node.id && m.epoch == 0);
    for task in planned.filter_map(|m| wanted_task(state, &m.service, m.slot)) {
        let mut task = Task::clone(task);
        task.status.state = TaskState::Assigned;
        load.add(&task);
    }
    load
}

fn make_room(moves: &mut Vec<ReplicaMove>, new: &ReplicaMove) -> Result<(), String> {
    if moves.iter().filter(|m| !m.phase.is_over()).count() >= MOVES_MAX {
        return Err(format!("{MOVES_MAX} moves are in progress, which is the limit"));
    }
    moves.retain(|m| !m.phase.is_over() || (&m.service, m.slot) != (&new.service, new.slot));
    if moves.len() >= 2 * MOVES_MAX
        && let Some(oldest) = moves.iter().position(|m| m.phase.is_over())
    {
        moves.remove(oldest);
    }
    Ok(())
}
