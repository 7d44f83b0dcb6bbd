//! A move that waits for a lost node. It blocks restores and `volume use`, so all advice has to name its way out first.

use super::replica::Replica;
use super::{all, companions, includes_replica, plan};
use crate::node_loss::{self, Delay};
use crate::task::{is_assigned, is_lost};
use crate::volumes::records;
use shoal_raft_objects::MovePhase::*;
use shoal_raft_objects::{CopyState, NodeId, ReplicaMove, Role, Task, TaskState};
use shoal_raft_store::State;
use std::sync::Arc;

/// The error of a move whose target a user has given up while it was down. Managers of all builds store this field.
pub(super) const ABANDONED: &str = "it was cancelled while its target was down";

/// Whether the undo must neither ask the target nor delete its copy, also if the target returns meanwhile.
pub(super) fn is_abandoned(moving: &ReplicaMove) -> bool {
    moving.cancelled && moving.error == ABANDONED
}

/// Whether a user has chosen the original, whatever was written on the target.
pub(crate) fn gives_up_target(state: &State, moving: &ReplicaMove) -> bool {
    is_abandoned(moving) || (moving.cancelled && state.node(&moving.target).is_none())
}

/// Whether the task was withdrawn from an abandoned target, so that it does not show where its replica's data is.
pub(crate) fn is_given_up(state: &State, task: &Task) -> bool {
    let left = |moving: &ReplicaMove| is_abandoned(moving) && moving.target == task.node_id;
    task.desired == TaskState::Remove && all(state).iter().any(left)
}

pub(super) fn is_down(state: &State, node: &NodeId) -> bool {
    state.node(node).is_some_and(|node| is_lost(Some(node)))
}

fn name<'a>(state: &'a State, node: &NodeId) -> &'a str {
    state
        .node(node)
        .map_or("a removed node", |node| node.display_name())
}

/// The group's tasks on the target that have not been withdrawn. Jobs end by their own rules.
pub(super) fn tasks_on_target(state: &State, moving: &ReplicaMove) -> Vec<Arc<Task>> {
    let replica = Replica::of(state, moving);
    let tasks = replica.tasks().chain(companions::tasks(state, moving));
    tasks
        .filter(|task| is_assigned(task) && task.node_id == moving.target)
        .filter(|task| task.desired < TaskState::Remove && task.job_iteration.is_none())
        .cloned()
        .collect()
}

/// Whether a user may cancel the move now. Once the target may have run, that needs its removal or `force`.
pub(super) fn check_cancel(state: &State, moving: &ReplicaMove, force: bool) -> Result<(), String> {
    let is_target_down = is_down(state, &moving.target);
    let effect = match moving.phase {
        Starting if state.node(&moving.target).is_none() => return Ok(()),
        Starting if is_target_down => {
            check_original(state, moving)?;
            going_back(state, moving)
        }
        Cleaning if is_target_down || is_down(state, &moving.source) => format!(
            "ends the move: the data stays on {}, and what is left of the original is kept",
            name(state, &moving.target)
        ),
        Activating | Starting | Cleaning => {
            return Err("the target has taken over and may have newer data: move the replica again".into());
        }
        _ => return Ok(()),
    };
    match force {
        true => Ok(()),
        false => Err(format!(
            "`{}` {effect}",
            command(state, moving, "--cancel --force")
        )),
    }
}

/// Fails if the group could not start on the source again.
fn check_original(state: &State, moving: &ReplicaMove) -> Result<(), String> {
    let (source, target) = (name(state, &moving.source), name(state, &moving.target));
    let refuse = |why: &str| {
        Err(format!(
            "{why}: bring {target} back, or remove it and cancel the move"
        ))
    };
    if state.node(&moving.source).is_none_or(|node| is_lost(Some(node))) {
        return refuse(&format!("the original is on {source}, which is lost too"));
    }
    for volume in &moving.volumes {
        crate::standby::check_settled(state, &volume.target)?;
        let original = records::get(state, &volume.source, &moving.source);
        if original.is_some_and(|copy| copy.state == CopyState::Removed) {
            return refuse(&format!("{source} no longer has volume {}", volume.source));
        }
        let mut others = all(state).iter().filter(|other| !other.phase.is_over());
        if others.any(|other| plan::takes(other, &volume.target, &moving.target)) {
            return refuse(&format!("a later move has begun to take the data off {target}"));
        }
    }
    Ok(())
}

/// What a user accepts by giving up a target that is down.
pub(super) fn going_back(state: &State, moving: &ReplicaMove) -> String {
    let (source, target) = (name(state, &moving.source), name(state, &moving.target));
    let mut text = format!(
        "goes back to the original on {source}, without the writes on {target}, whose copy is kept. \
         If {target} is only cut off, its containers still accept writes: make sure that it is off"
    );
    let is_kept = |task: &Arc<Task>| !matches!(node_loss::delay(state, task), None | Some(Delay::Lease(_)));
    if tasks_on_target(state, moving).iter().any(is_kept) {
        text += &format!(", and run `shoal node drain {target}`, so that nothing waits for them");
    }
    text
}

fn command(state: &State, moving: &ReplicaMove, flags: &str) -> String {
    match moving.volumes.iter().chain(&moving.uncopied).next() {
        Some(volume) if moving.slot == 0 => format!(
            "shoal volume move {flags} {}/{}",
            name(state, &moving.source),
            volume.source
        ),
        _ => format!(
            "shoal service move {flags} {}.{}",
            moving.service_name, moving.slot
        ),
    }
}

/// None if the move waits for no lost node.
pub fn way_out(state: &State, moving: &ReplicaMove) -> Option<String> {
    let (is_source_down, is_target_down) = (is_down(state, &moving.source), is_down(state, &moving.target));
    let awaited = match moving.phase {
        Starting if state.node(&moving.target).is_none() => {
            return Some(format!(
                "`{}` goes back to the older data on {}",
                command(state, moving, "--cancel"),
                name(state, &moving.source)
            ));
        }
        Starting if is_target_down => return check_cancel(state, moving, false).err(),
        Cleaning if is_target_down || is_source_down => return check_cancel(state, moving, false).err(),
        Resuming if is_source_down => &moving.source,
        Discarding if is_target_down => &moving.target,
        _ => return None,
    };
    let node = name(state, awaited);
    // The command line recognizes this wait by the first words.
    let mut way = format!("the move ends once {node} returns or is removed. If it is lost for good, run ");
    if state.node(awaited)?.spec.role == Role::Manager {
        way += &format!("`shoal node demote {node}` and ");
    }
    way += &format!("`shoal node rm {node}`");
    if moving.phase == Resuming && !moving.volumes.is_empty() {
        way += &match moving.slot {
            0 => ", and then restore the data that `shoal data ls` lists for it".to_owned(),
            slot => format!(", and then `shoal data restore {}.{slot}`", moving.service_name),
        };
    }
    Some(way)
}

/// What to do about the move that blocks other changes of the volume. None if there is no such move.
pub fn remedy(state: &State, volume: &str) -> Option<String> {
    let moving = super::of_volume(state, volume)?;
    Some(
        way_out(state, moving).unwrap_or_else(|| match moving.phase < Activating {
            true => "wait for that, or cancel the move".into(),
            false => "wait for that".into(),
        }),
    )
}

/// How to return to the original that a failed move has kept, while the node with the volume's current copy is lost.
pub fn kept_original(state: &State, volume: &str) -> Option<String> {
    let is_up = |node: &NodeId| state.node(node).is_some() && !is_down(state, node);
    let is = |name: &str, node: &NodeId, wanted: CopyState| {
        records::get(state, name, node).is_some_and(|copy| copy.state == wanted)
    };
    let mut failed = all(state).iter().rev().filter(|moving| moving.phase == Failed);
    failed.find_map(|moving| {
        let moved = moving.volumes.iter().find(|moved| moved.target == volume)?;
        let is_kept = is_up(&moving.source) && is(&moved.source, &moving.source, CopyState::Outdated);
        let is_missed = !is_up(&moving.target) && is(volume, &moving.target, CopyState::Current);
        let (source, original) = (name(state, &moving.source), &moved.source);
        (is_kept && is_missed).then(|| {
            format!(
                "{source} has {original} as it was when it moved, which may be newer than the snapshot: to continue \
                 with that instead, stop its services and run `shoal volume use {source}/{original}`"
            )
        })
    })
}

/// The way out of the move that the task takes part in, if that waits for a lost node.
pub(crate) fn advice(state: &State, task: &Task) -> Option<String> {
    let mut own = all(state).iter().rev().filter(|moving| {
        includes_replica(moving, &task.service_id, task.slot) || companions::includes(moving, task)
    });
    own.find_map(|moving| way_out(state, moving))
}
