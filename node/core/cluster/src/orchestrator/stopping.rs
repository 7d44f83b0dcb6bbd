//! Stop, start and restart of a whole service. None of them is a release, so a rollback still leads to the release before.
//!
//! A stop is a flag beside the spec. The ended tasks stay as history, so each replica keeps its slot, its logs and its volumes' node.

use super::{Scene, is_dirty, rebalance, runs, slot, update};
use crate::moves;
use crate::replacement::{Cause, retire, version};
use crate::task::{by_age, is_desired, is_wanted};
use shoal_api_types::swarm::{RunState, ServiceCommand};
use shoal_raft_objects::{Now, Service, Task, TaskState};
use shoal_raft_store::State;

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error("it is moving with its volumes: wait for the move, or cancel it")]
    Moving,
    #[error(
        "its update has failed, and that version would replace the working tasks: roll it back or update it first"
    )]
    Paused,
    #[error("it installs a plugin: use `shoal plugin`")]
    Plugin,
}

/// The service after `command`.
pub fn request(
    state: &State,
    service: &Service,
    command: ServiceCommand,
    now: Now,
) -> Result<Service, Refusal> {
    let mut next = Service {
        stopped: command == ServiceCommand::Stop,
        ..service.clone()
    };
    match command {
        _ if service.spec.task_template.plugin_spec.is_some() => return Err(Refusal::Plugin),
        ServiceCommand::Stop if service.stopped => {}
        _ if service.stopped => crate::data::protection::resume(state, &mut next.spec),
        ServiceCommand::Start => {}
        ServiceCommand::Restart if service.spec.mode.is_job() => {}
        _ if moves::is_moving(state, &service.id) => return Err(Refusal::Moving),
        ServiceCommand::Restart => restart(state, &mut next)?,
        ServiceCommand::Stop if service.schedule.is_some() => {
            runs::record(state, &mut next, now);
            runs::abort(&mut next, RunState::Replaced, now);
        }
        ServiceCommand::Stop if rebalance::is_running(service) => next.rebalance = None,
        ServiceCommand::Stop => {}
    }
    Ok(next)
}

fn restart(state: &State, service: &mut Service) -> Result<(), Refusal> {
    let is_old = |task: &Task| {
        is_wanted(task) && is_dirty(service, task, state.node(&task.node_id).map(|node| &**node))
    };
    if update::is_paused(service)
        && !service.restarted
        && state.tasks_of_service(&service.id).any(|task| is_old(task))
    {
        return Err(Refusal::Paused);
    }
    // An update in progress absorbs the restart, and keeps its failure action.
    if !update::is_under_way(service) && !service.is_image_pending() {
        (service.restarted, service.update_status) = (true, None);
    }
    // In both specs, so that they differ in no more than before.
    for spec in service.previous_spec.iter_mut().chain([&mut service.spec]) {
        spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
    }
    Ok(())
}

/// Ends the tasks of a stopped service. A job keeps its completions.
pub(super) fn end_tasks(scene: &mut Scene<'_, '_>, service: &Service) {
    let is_open = |task: &Task| {
        is_desired(task) && (task.job_iteration.is_none() || task.status.state != TaskState::Complete)
    };
    // A job never uses a slot twice, so an interrupted slot is emptied to run again after the start.
    let repeats = service.spec.mode.is_job() && service.schedule.is_none();
    for slot in slot::group(scene.tasks(&service.id)) {
        if scene.draft.is_full() {
            break;
        }
        let is_emptied = repeats && slot.tasks.iter().any(|task| is_open(task));
        // The working version starts again, so attempts to replace it must not count as the replica's last task.
        let state = scene.draft.state();
        let working = slot
            .wanted()
            .next()
            .and_then(|any| version::last_task(state, any));
        let working = working.filter(|task| task.job_iteration.is_none()).cloned();
        let is_attempt = |task: &Task| {
            let is_later = |own: &Task| by_age(own, task).is_lt() && own.spec_version != task.spec_version;
            task.desired < TaskState::Remove && working.as_ref().is_some_and(is_later)
        };
        for task in &slot.tasks {
            if is_attempt(task) || (is_emptied && task.job_iteration == Some(service.job_iteration)) {
                retire(scene.draft, task, TaskState::Remove, Cause::ServiceStopped);
            } else if is_open(task) {
                retire(scene.draft, task, TaskState::Shutdown, Cause::ServiceStopped);
            }
        }
    }
}
