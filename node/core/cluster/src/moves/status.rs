//! A move as users see it.

use super::replica::Replica;
use super::{companions, outage};
use crate::task::{by_age, ended_by_itself, is_assigned, is_wanted};
use shoal_api_types::swarm::MoveStatus;
use shoal_raft_objects::MovePhase::*;
use shoal_raft_objects::{NodeId, ReplicaMove, ServiceId, Task, TaskState, Time};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

const SHOWN_FOR: Duration = Duration::from_secs(3600);

/// The moves in progress and those that have ended within the hour before `now`: all, or those of one service.
pub fn statuses(state: &State, service: Option<&ServiceId>, now: Time) -> Vec<MoveStatus> {
    let is_shown = |m: &&ReplicaMove| {
        service.is_none_or(|service| super::includes_service(m, service))
            && (!m.phase.is_over() || now.since(m.since) < SHOWN_FOR)
    };
    super::all(state)
        .iter()
        .filter(is_shown)
        .map(|moving| status(state, moving))
        .collect()
}

pub fn status(state: &State, moving: &ReplicaMove) -> MoveStatus {
    let name = |id: &NodeId| {
        state
            .node(id)
            .map_or(id.as_str(), |node| node.display_name())
            .to_owned()
    };
    let (source, target) = (name(&moving.source), name(&moving.target));
    let replica = Replica::of(state, moving);
    let is_running = |task: &Arc<Task>| is_wanted(task) && task.status.state == TaskState::Running;
    // Before `Starting` they run on the source, or wait as they should.
    let companions = companions::tasks(state, moving)
        .filter(|task| moving.phase == Starting && task.job_iteration.is_none());
    let companions: Vec<_> = companions.collect();
    let runs = (moving.slot == 0 || replica.tasks().any(is_running))
        && companions.iter().all(|task| !is_wanted(task) || is_running(task));
    let is_target_down = outage::is_down(state, &moving.target);
    let mut message = match moving.phase {
        Preparing => format!("creating the volumes on {target}"),
        Fetching => format!("preparing the image and the container on {target}"),
        Copying => match companions::running_job(state, moving).filter(|_| moving.awaits_job_since.is_some())
        {
            Some(job) => format!("waiting for job {} to end", job.service.name),
            None if moving.slot == 0 => "copying".into(),
            None => "copying while the replica runs".into(),
        },
        Stopping => format!("stopping the task on {source}"),
        Syncing => "copying the last changes".into(),
        Activating => format!("unlocking the copy on {target}"),
        Starting if state.node(&moving.target).is_none() => "the target was removed".into(),
        Starting if is_target_down && moving.cancelled => outage::going_back(state, moving),
        Starting if is_target_down => format!("{target} is down"),
        Starting if runs => format!("running on {target}; verifying that the task is stable"),
        Starting => format!("starting the task on {target}"),
        Cleaning if moving.volumes.iter().any(super::folders::is_path) => {
            format!("cleaning up on {source}, where the original host paths stay")
        }
        Cleaning => format!("deleting the original on {source}"),
        Done if moving.id.is_empty() => format!("already on {target}"),
        Done => format!("moved from {source} to {target}"),
        Resuming => format!("starting the replica on {source} again"),
        Discarding => format!("undoing the preparations on {target}"),
        Failed if outage::is_abandoned(moving) => {
            format!("went back to {source}; the copy on {target} is kept as outdated")
        }
        Failed => format!("the move from {source} to {target} has failed"),
    };
    let is_ending = moving.cancelled && matches!(moving.phase, Starting | Cleaning);
    let waits = moving.phase == Fetching || (moving.phase == Starting && !runs && !is_ending);
    let troubled = replica.tasks().chain(companions).filter(|task| {
        let has_failed = ended_by_itself(task) && task.meta.entered >= moving.since;
        waits && task.node_id != moving.source && (has_failed || (is_wanted(task) && !is_assigned(task)))
    });
    let error = troubled
        .max_by(|a, b| by_age(a, b))
        .map(|task| match task.status.state {
            TaskState::Complete => "the task has exited",
            _ => &task.status.err,
        });
    let error = error.unwrap_or(&moving.error);
    // A task that waits has it in its error.
    if let Some(way) =
        outage::way_out(state, moving).filter(|way| !is_ending && !error.contains(way.as_str()))
    {
        message = format!("{message}; {way}");
    }
    MoveStatus {
        id: moving.id.clone(),
        service_id: match moving.companions.first() {
            Some(companion) if moving.slot == 0 => companion.service.to_string(),
            _ => moving.service.to_string(),
        },
        replica: match moving.slot {
            0 => moving.service_name.clone(),
            slot => format!("{}.{slot}", moving.service_name),
        },
        companions: (moving.companions.iter())
            .filter_map(|companion| {
                Some(format!(
                    "{}.{}",
                    state.service(&companion.service)?.spec.name,
                    companion.slot
                ))
            })
            .collect(),
        source,
        target,
        volumes: moving
            .volumes
            .iter()
            .map(|volume| volume.source.clone())
            .collect(),
        phase: moving.phase,
        message,
        copied_bytes: moving.copied_bytes,
        total_bytes: moving.total_bytes,
        downtime: moving.downtime,
        error: error.to_owned(),
    }
}
