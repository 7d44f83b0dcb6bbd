//! The changes that a promotion makes: the fence, the switch, and the way back.

use super::{
    discard, is_lost, is_moved_by, members, moves_of, node_name, predecessors, refusal, set_owner, tasks,
    update,
};
use crate::data::has_data;
use crate::draft::Draft;
use crate::moves;
use crate::task::{self, by_age};
use crate::volumes::records;
use shoal_api_types::Timestamp;
use shoal_api_types::swarm::PastPromotion;
use shoal_raft_objects::standby::{Fence, FenceCause, Phase, Retirement};
use shoal_raft_objects::{
    CopyState, IdSource, MovePhase, Node, NodeId, Now, ReplicaMove, Standby, StopReason, TaskState, Time,
    Write,
};
use shoal_raft_store::State;
use std::time::Duration;

/// Whether a fence for this cause may begin, or stay.
pub(super) fn is_allowed(state: &State, record: &Standby, cause: FenceCause) -> bool {
    let is_lost = is_lost(state, &record.owner);
    match cause {
        FenceCause::Automatic => {
            super::has_failed(state, record)
                && refusal::delay(state, record).is_none()
                && refusal::check_automatic(state, record).is_ok()
        }
        FenceCause::Manual => is_lost && refusal::check(state, record).is_ok(),
        FenceCause::DataLost => refusal::check(state, record).is_ok(),
    }
}

/// `state` must be committed, so that no other fence gets the same id.
pub(super) fn fence(state: &State, record: &mut Standby, cause: FenceCause, managers_quiet: Duration) {
    if let Some(former) = record.former.take() {
        let partial = record.copy.replace(former);
        discard(record, partial);
    }
    record.phase = Phase::Fencing(Fence {
        id: state.applied(),
        cause,
        managers_quiet,
        quiet: None,
    });
}

/// The one proposal that makes the standby the owner.
pub(super) fn switch(state: &State, mut record: Standby, cause: FenceCause, now: Now) -> Option<Vec<Write>> {
    let copy = record.copy.as_mut()?;
    copy.problem = None;
    let (node, taken_at) = (copy.node.clone(), copy.point.as_ref()?.taken_at);
    let mut reversible = record
        .volumes
        .iter()
        .all(|name| has_data(state, name, &record.owner));
    // These phases lock the source.
    reversible &= !moves_of(state, &record)
        .any(|moving| matches!(moving.phase, MovePhase::Syncing | MovePhase::Resuming));
    let all = end_moves(state, &record, now);
    record.last_promotion = Some(PastPromotion {
        at: timestamp(now.wall),
        from: node_name(state, &record.owner).to_owned(),
        automatic: cause == FenceCause::Automatic,
        point_at: timestamp(taken_at),
    });
    predecessors::note(state, &mut record, taken_at, now.wall);
    let mut writes = hand_over(state, &mut record, node);
    record.phase = Phase::Activating { reversible };
    writes.extend(moves::store(state, all));
    writes.push(update(record));
    Some(writes)
}

/// All moves, once those of the record's volumes have been interrupted.
pub(super) fn end_moves(state: &State, record: &Standby, now: Now) -> Vec<ReplicaMove> {
    let mut all = moves::all(state).to_vec();
    for moving in all.iter_mut().filter(|moving| is_moved_by(record, moving)) {
        use MovePhase::*;
        moving.phase = match moving.phase {
            Cleaning | Discarding => continue,
            Starting => Failed,
            _ => Discarding,
        };
        (moving.since, moving.outcome, moving.epoch) = (now.clock, None, moving.epoch + 1);
        moving.error = "the standby copy was promoted".into();
    }
    all
}

/// Returns the volumes to their previous owner if the new one cannot activate them. No task has used the copy, so nothing is lost.
pub(super) fn undo(state: &State, record: &Standby, reversible: bool) -> Option<Vec<Write>> {
    let mut record = record.clone();
    let previous = record.retired.pop_if(|retired| retired.epoch == record.epoch)?;
    let has_failed =
        is_lost(state, &record.owner) || record.copy.as_ref().is_some_and(|copy| copy.problem.is_some());
    let is_unchanged = |name: &String| {
        records::get(state, name, &previous.node).is_some_and(|own| own.state == CopyState::Outdated)
    };
    let is_wanted =
        state.node(&record.owner).is_none() || (reversible && has_failed && !is_lost(state, &previous.node));
    if !is_wanted || !record.volumes.iter().all(is_unchanged) {
        return None;
    }
    record.predecessors.pop_if(|old| old.epoch == previous.epoch);
    (record.former, record.last_promotion) = (record.copy.take(), None);
    let mut writes = hand_over(state, &mut record, previous.node);
    writes.push(update(record));
    Some(writes)
}

pub(super) fn hand_over(state: &State, record: &mut Standby, node: NodeId) -> Vec<Write> {
    let mut writes = Vec::new();
    for name in &record.volumes {
        match node == record.owner {
            true => writes.extend(records::mark(state, name, &node, CopyState::Current)),
            false => writes.extend(records::hand_over(state, (name, &record.owner), (name, &node))),
        }
    }
    if node != record.owner {
        let tasks = tasks::on_owner(state, record)
            .map(|task| task.id.clone())
            .collect();
        record.retired.push(Retirement {
            node: record.owner.clone(),
            epoch: record.epoch + 1,
            volumes: record.volumes.clone(),
            tasks,
        });
    }
    set_owner(record, node);
    writes
}

/// Lists the addresses of superseded tasks in their node, so that other nodes drop their frames: a paused virtual machine
/// can outsleep its lease. They stay listed until the node has stopped the tasks, even if those are deleted earlier.
pub(super) fn fence_addresses(draft: &mut Draft<'_>, id: &NodeId) {
    let state = draft.committed();
    let Some(node) = state.node(id) else {
        return;
    };
    let retired = state.standbys_of_node(id).flat_map(|record| &record.retired);
    let tasks: Vec<_> = retired
        .filter(|retired| retired.node == *id)
        .flat_map(|retired| &retired.tasks)
        .collect();
    let mut fenced = if tasks.is_empty() {
        Vec::new()
    } else {
        node.fenced.clone()
    };
    let addresses = tasks
        .iter()
        .filter_map(|id| state.task(id))
        .flat_map(|task| &task.networks);
    fenced.extend(
        addresses
            .filter(|address| !node.fenced.contains(address))
            .cloned(),
    );
    if fenced != node.fenced {
        draft.update_node(Node {
            fenced,
            ..Node::clone(node)
        });
    }
}

/// Replaces the task that an interrupted move had stopped, whatever its restart policy says.
pub(super) fn resume_stopped(draft: &mut Draft<'_>, record: &Standby, ids: &mut dyn IdSource) {
    for member in members(draft.state(), record) {
        let (service, slot) = (&member.service, member.next.slot);
        let tasks = draft.state().tasks_of_slot(&service.id, slot);
        let last = tasks
            .filter(|task| task.desired == TaskState::Shutdown)
            .max_by(|a, b| by_age(a, b));
        let was_moved = last.is_some_and(|task| task.stop_reason == Some(StopReason::Moved));
        if was_moved
            && member.wanted.is_none()
            && !member.is_job()
            && !service.stopped
            && !service.is_image_pending()
        {
            draft.create_task(task::new(service, slot, NodeId::default(), draft.wall, ids));
        }
    }
}

pub(super) fn timestamp(time: Time) -> Timestamp {
    Timestamp::from_unix_nanos(time.0.into())
}
