//! One service after the other: which tasks it has and which it should have.
//!
//! For one service, in this order: what cannot stay where it is (enforcer), stranded tasks, its schedule or rebalance, its
//! dependencies, what must be counted against a rolling
//! update before anything replaces it, switches to prepared tasks, scale down, restart what ended, scale up, the rolling update's next slots,
//! promotion of tasks that waited for their turn, and the reaper.

pub(crate) mod cron;
pub mod depends;
mod dirty;
pub(crate) mod global;
pub(crate) mod growth;
mod job;
pub mod rebalance;
mod replicated;
pub(crate) mod restart;
pub mod runs;
mod slot;
pub mod stopping;
pub(crate) mod update;

pub use dirty::is_dirty;
pub use global::lacks_task;
pub use slot::Slot;
pub(crate) use slot::{group as slots, replica_tasks};

use crate::draft::Draft;
use crate::memory::Memory;
use crate::replacement::{self, Cause, Drains, lost, retire};
use crate::step::earliest;
use crate::task::is_over;
use crate::{enforcer, reaper};
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{IdSource, Service, ServiceId, Task, TaskId, TaskState, Time};
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

/// What the parts of one service's reconciliation share.
pub(crate) struct Scene<'d, 's> {
    pub draft: &'d mut Draft<'s>,
    /// When tasks of rolling updates were first seen running.
    pub running: &'d mut BTreeMap<TaskId, Time>,
    pub drains: &'d Drains,
    pub ids: &'d mut dyn IdSource,
    /// The service keeps its running version: it waits for its dependencies, or no node fits the new one.
    pub held: bool,
}

impl Scene<'_, '_> {
    /// By the swarm's clock: what is measured and waited for.
    pub fn now(&self) -> Time {
        self.draft.now
    }

    /// For people.
    pub fn wall(&self) -> Time {
        self.draft.wall
    }

    pub fn is_dirty(&self, service: &Service, task: &Task) -> bool {
        is_dirty(
            service,
            task,
            self.draft.state().node(&task.node_id).map(|node| &**node),
        )
    }

    pub fn tasks(&self, service: &ServiceId) -> Vec<Arc<Task>> {
        self.draft.state().tasks_of_service(service).cloned().collect()
    }
}

/// Brings one service a step further; answers when to look at it again if nothing happens until then.
pub(crate) fn reconcile(
    draft: &mut Draft<'_>,
    id: &ServiceId,
    memory: &mut Memory,
    ids: &mut dyn IdSource,
) -> Option<Time> {
    if id.is_empty() {
        return attachments(draft, id, memory);
    }
    crate::volumes::records::observe(draft, id);
    draft.begin_batch(id);
    let Some(service) = draft.state().service(id).cloned() else {
        orphaned_service(draft, id);
        let wake_at = enforcer::abandon(draft, id, &mut memory.refusals);
        reaper::reap(draft, id, 0);
        return wake_at;
    };
    let mut wake_at = enforcer::abandon(draft, id, &mut memory.refusals);
    wake_at = earliest(wake_at, lost::settle(draft, &service));
    enforcer::attribute_failures(draft, id);
    // No task is made, or stopped for another, before it is known which image the new one would run.
    if service.is_image_pending() && !service.stopped {
        return wake_at;
    }
    let at = orchestrate(draft, &service, memory, ids)
        .continue_value()
        .flatten();
    wake_at = earliest(wake_at, at);
    let is_spared = |task: &Arc<Task>| {
        enforcer::is_spared(draft.state(), &service, task)
            || crate::broken_paths::may_cut_off(draft.state(), task)
    };
    if draft.state().tasks_of_service(id).any(is_spared) {
        memory.spared.insert(id.clone());
    }
    let limit = draft.state().cluster().map_or(5, |c| c.spec.task_history_limit);
    reaper::reap(draft, id, limit);
    wake_at
}

/// Breaks after a change of the service that must be stored before tasks follow from it.
fn orchestrate(
    draft: &mut Draft<'_>,
    service: &Service,
    memory: &mut Memory,
    ids: &mut dyn IdSource,
) -> ControlFlow<(), Option<Time>> {
    let scene = &mut Scene {
        draft,
        running: &mut memory.running,
        drains: &memory.drains,
        ids,
        held: false,
    };
    let is_job = service.spec.mode.is_job();
    let wake_at = match is_job {
        true => cron::advance(scene, service)?,
        false => rebalance::advance(scene, service, &mut memory.balanced)?,
    };
    if service.stopped || depends::yields_to_step(scene.draft.state(), service, &mut memory.depends) {
        stopping::end_tasks(scene, service);
        return ControlFlow::Continue(wake_at);
    }
    let wake_at = earliest(wake_at, depends::gate(scene, service, &mut memory.depends));
    let target = if is_job {
        return ControlFlow::Continue(earliest(wake_at, job::reconcile(scene, service)));
    } else if scene.held {
        replacement::version::while_held(scene.draft.state(), service).map(Arc::new)
    } else if let Some(running) = replacement::version::while_unplaceable(scene.draft.state(), service) {
        update::stop_without_node(scene, service);
        scene.held = true;
        Some(Arc::new(running))
    } else {
        let released = current(scene, service);
        (!update::stops_on_failures(scene, &released)).then(|| current(scene, service))
    };
    let at = target.and_then(|target| {
        let switch_at = replacement::advance(scene, &target);
        let at = match target.spec.mode.kind() {
            ModeKind::Replicated { replicas } => replicated::reconcile(scene, &target, replicas),
            _ => global::reconcile(scene, &target),
        };
        earliest(switch_at, at)
    });
    ControlFlow::Continue(earliest(wake_at, at))
}

/// Places of users' own containers belong to no service. Their nodes give them up, or are gone themselves.
fn attachments(draft: &mut Draft<'_>, none: &ServiceId, memory: &mut Memory) -> Option<Time> {
    let wake_at = enforcer::abandon(draft, none, &mut memory.refusals);
    let over: Vec<Arc<Task>> = draft
        .state()
        .tasks_of_service(none)
        .filter(|task| is_over(task))
        .cloned()
        .collect();
    over.iter().for_each(|task| draft.delete_task(task));
    wake_at
}

/// Tasks outlive their service only until they have stopped.
fn orphaned_service(draft: &mut Draft<'_>, id: &ServiceId) {
    let tasks: Vec<_> = draft.state().tasks_of_service(id).cloned().collect();
    for task in tasks.iter().filter(|task| task.desired < TaskState::Remove) {
        if draft.is_full() {
            break;
        }
        retire(draft, task, TaskState::Remove, Cause::ServiceRemoved);
    }
}

/// The service as the draft has it now; updates of its status during a step are seen by what comes after.
pub(crate) fn current(scene: &Scene<'_, '_>, service: &Service) -> Arc<Service> {
    match scene.draft.state().service(&service.id) {
        Some(service) => service.clone(),
        None => Arc::new(service.clone()),
    }
}

/// A duration as specs have it.
pub(crate) fn nanos(n: i64) -> Duration {
    Duration::from_nanos(u64::try_from(n).unwrap_or(0))
}
