//! A rolling update: slots whose task is not what the service now says are replaced, a few at a time.
//!
//! There is no updater that could be lost: how far an update has come is read off the tasks each time. A slot that the
//! update has taken in hand holds a task marked `by_update`; until that task runs (and for the configured delay
//! after), it occupies one of `parallelism` lanes. Scaling during an update changes the set of slots and nothing else.

mod closed_port;
mod deadline;
mod failures;
mod fetches;
mod policy;
mod postponed;
mod previous;
mod proof;
mod status;

pub(crate) use deadline::progress_deadline;
pub(crate) use failures::stops_on_failures;
pub(crate) use fetches::awaited_fetch;
pub(crate) use policy::UpdatePolicy;
pub(crate) use postponed::postponement;
pub use previous::keep_working_spec;
pub(crate) use proof::{has_run_for, is_proven};
pub(crate) use status::{is_paused, is_under_way};

use super::slot::Slot;
use super::{Scene, current, rebalance};
use crate::moves;
use crate::replacement::{self, is_serving};
use crate::scheduler::filter::disk;
use crate::scheduler::fit;
use crate::step::earliest;
use crate::task::{self, is_over};
use fetches::Fetches;
use policy::FailureAction;
use shoal_raft_objects::{Service, StopReason, Task, TaskId, TaskState, Time};
use shoal_raft_store::State;
use status::Cause;
use std::sync::Arc;

/// How far the slots have come that the update has taken in hand.
#[derive(Default)]
struct Progress {
    busy_lanes: usize,
    /// Slots whose new task does not run yet, or runs beside the old one.
    unfinished: usize,
    /// A serving task has stopped for its successor, or that has started beside it.
    has_switched: bool,
    /// A new task is within its monitor time.
    monitoring: bool,
    /// A replica that has failed with the new version has not yet run for the monitor time.
    retrying: bool,
    /// A new task that is past the progress deadline.
    overdue: Option<Arc<Task>>,
    wake_at: Option<Time>,
}

/// Takes the next slots in hand, finishes those that have come up, and says when to look again.
/// `is_moving` says that a global service still runs on a node that has no slot any more.
pub(crate) fn advance(
    scene: &mut Scene<'_, '_>,
    service: &Service,
    slots: &[Slot],
    is_moving: bool,
) -> Option<Time> {
    // A rebalance has two tasks in one slot on purpose. It stops as soon as the spec changes.
    if scene.held || rebalance::handover(service).is_some() {
        return None;
    }
    let service = &*current(scene, service);
    let mut policy = UpdatePolicy::of(service);
    let mut progress = Progress::default();
    let (mut dirty, mut rejected) = (Vec::new(), None);
    for slot in slots {
        match look(scene, service, slot) {
            Look::Dirty => dirty.push(slot),
            Look::Clean => {}
            Look::Rejected(task) => rejected = Some(task),
            Look::Taken(new) => progress.follow(scene, service, &policy, slot, new),
        }
    }
    let trial = proof::judge(scene, service, progress.has_switched);
    let service = &*current(scene, service);
    if is_paused(service) {
        for slot in dirty {
            progress.finish_earlier(scene, &policy, slot);
        }
        return progress.wake_at;
    }
    // A move brings the data to a node that meets new constraints, however long that takes.
    let has_deadline = || is_under_way(service) && !moves::is_moving(scene.draft.state(), &service.id);
    if let Some(task) = progress.overdue.take().filter(|_| has_deadline()) {
        // Neither the ratio nor "continue" applies: the next tasks would be stuck too.
        let state = scene.draft.state();
        let cause = if closed_port::is_waiting(&task) {
            if closed_port::rolls_back(state, service, &task) {
                policy.on_failure = FailureAction::Rollback;
            }
            Cause::Deadline(format!("task {}: {}", task.id, task.status.err))
        } else {
            Cause::Deadline(deadline::explain(state, service, &task))
        };
        stop(scene, service, &policy, cause);
        return None;
    }
    let begins = (!dirty.is_empty() || is_moving) && service.update_status.is_none();
    if begins {
        dirty.extend(failures::without_attempts(scene, service, slots));
    }
    let left = dirty.len() + progress.unfinished;
    // A trial resumes also where no replica is left to replace.
    if begins || (trial.has_task && service.update_status.is_none()) {
        let retried = failures::watch_again(scene, service, slots, policy.monitor);
        if retried > 0 {
            status::begin(scene, service, (left + retried) as u64);
            return Some(scene.now());
        }
    }
    let is_watched = progress.monitoring || trial.has_task;
    // Each change by a user clears the status, also one that comes while the last slot is replaced.
    let resumes = service.update_status.is_none() && (left > 0 || is_watched);
    if !dirty.is_empty() || resumes || (left > 0 && is_under_way(service)) {
        status::begin(scene, service, left.max(1) as u64);
    } else if left == 0 && !is_watched {
        match rejected.filter(|_| is_under_way(service)) {
            Some(task) => stop(scene, service, &policy, Cause::TaskEnded(task)),
            None => status::complete(scene, service),
        }
    }
    let (state, service) = (scene.draft.state(), &*current(scene, service));
    let overlaps = |slot: &Slot| {
        policy.start_first
            && slot
                .wanted()
                .any(|old| is_serving(old) && replacement::starts_first(state, old))
    };
    let costs_replica = |slot: &Slot| slot.is_running() && !overlaps(slot);
    let awaits_proof = match dirty.is_empty() {
        true => left == 0,
        false => dirty.iter().all(|slot| costs_replica(slot)),
    };
    progress.wake_at = earliest(progress.wake_at, trial.wake_at);
    if let Some(cause) = trial.failure.filter(|_| awaits_proof && is_under_way(service)) {
        stop(scene, service, &policy, cause);
        return None;
    }
    let mut fetches = Fetches::default();
    dirty.retain(|slot| {
        let is_kept = (progress.retrying && slot.is_running()) || (trial.is_in_doubt && costs_replica(slot));
        !is_kept
            && postponement(state, service, slot).is_none()
            && (overlaps(slot) || !fetches.delays(state, service, slot))
    });
    // A stalled node stops the update only after the others have had their turn.
    let overdue = fetches
        .overdue(service)
        .filter(|(at, _)| dirty.is_empty() && !progress.awaits(*at, scene.now()));
    if let Some(cause) = fetches
        .failure(service, &policy)
        .or(overdue.map(|(_, cause)| cause))
    {
        stop(scene, service, &policy, cause);
        return None;
    }
    // What gets no requests, or may be about to crash, loses least by being replaced first. A successor that may be stuck would hold its lane, so it is last.
    dirty.sort_by_cached_key(|slot| {
        let is_settled = |old: &Task| {
            !(old.by_update || old.restarts > 0) || has_run_for(old, policy.monitor, scene.now())
        };
        let is_spared = slot.is_avoided(state) && slot.wanted().all(|old| fit::elsewhere(state, old));
        (
            slot.is_running(),
            !is_spared,
            is_on_closed_node(state, slot),
            slot.wanted().any(|old| is_settled(old)),
            slot.number,
        )
    });
    for slot in dirty
        .into_iter()
        .take(policy.lanes.saturating_sub(progress.busy_lanes))
    {
        if scene.draft.is_full() {
            break;
        }
        let mut new = task::new(service, slot.number, slot.node.clone(), scene.wall(), scene.ids);
        // A replica that had no node, and still has none, would hold its lane and keep the running ones outdated.
        let state = scene.draft.state();
        let has_node = || match state.node(&slot.node) {
            Some(own) => own.is_schedulable(),
            None => fit::anywhere(state, &new),
        };
        let is_left_out = is_unplaced(slot) && slots.iter().any(Slot::is_running) && !has_node();
        new.by_update = !is_left_out;
        replacement::request(scene.draft, slot, new, StopReason::Updated);
    }
    progress.wake_at
}

/// Fails the update of a global service that no node fits. It has no task whose deadline could pass.
pub(crate) fn stop_without_node(scene: &mut Scene<'_, '_>, service: &Service) {
    let service = &*current(scene, service);
    if !is_paused(service) {
        // A status without slots would count as a wait for dependencies.
        status::begin(scene, service, 1);
        let service = &*current(scene, service);
        stop(scene, service, &UpdatePolicy::of(service), Cause::NoNode);
    }
}

fn stop(scene: &mut Scene<'_, '_>, service: &Service, policy: &UpdatePolicy, cause: Cause) {
    let mut stopped = service.clone();
    status::stop(
        scene.draft.state(),
        &mut stopped,
        policy.on_failure,
        cause,
        scene.wall(),
    );
    scene.draft.update_service(stopped);
}

/// Whether the update is to watch the task that follows `old`: the first with its version in that replica, or one that only
/// changes its node before the version is proven.
pub(crate) fn watches_successor(scene: &Scene<'_, '_>, service: &Service, old: &Task) -> bool {
    let is_interrupted = || match old.status.state {
        TaskState::Running => !is_proven(scene.draft.state(), service, scene.now()),
        state => state < TaskState::Running || old.status.node_fault,
    };
    is_under_way(service) && (scene.is_dirty(service, old) || (old.by_update && is_interrupted()))
}

/// How long a new task of the service is watched for failure.
pub(crate) fn monitor(service: &Service) -> std::time::Duration {
    UpdatePolicy::of(service).monitor
}

impl Progress {
    /// Stops the old task of a start-first pair whose update a later one has interrupted.
    fn finish_earlier(&mut self, scene: &mut Scene<'_, '_>, policy: &UpdatePolicy, slot: &Slot) {
        let serving = || slot.wanted().filter(|task| is_serving(task));
        if let Some(new) = serving().max_by(|a, b| task::by_age(a, b))
            && serving().any(|old| old.spec_version != new.spec_version)
            && !task::is_on_lost_node(scene.draft.state(), new)
            && !self.awaits(new.meta.entered.after(policy.monitor), scene.now())
        {
            replacement::confirm(scene.draft, slot, &new.id, StopReason::Updated);
        }
    }

    /// Counts one slot in, and stops its old task once `new` has proved itself.
    fn follow(
        &mut self,
        scene: &mut Scene<'_, '_>,
        service: &Service,
        policy: &UpdatePolicy,
        slot: &Slot,
        new: Arc<Task>,
    ) {
        let now = scene.now();
        let runs = new.status.state == TaskState::Running;
        let monitored = runs && self.awaits(new.meta.entered.after(policy.monitor), now);
        let is_confirmed = runs && !task::is_on_lost_node(scene.draft.state(), &new);
        let proven = is_confirmed && !(monitored && policy.keeps_old());
        if proven {
            replacement::confirm(scene.draft, slot, &new.id, StopReason::Updated);
        }
        // The slot's failure was counted and tolerated. The restart policy has it now, and the update goes on.
        if !new.by_update && new.restarts > 0 {
            // It does not complete while the old version serves the replica.
            if replacement::predecessor(scene.draft.state(), &new).is_some() {
                self.unfinished += 1;
                if deadline::retries_overdue_at(service, &new).is_some_and(|at| !self.awaits(at, now)) {
                    self.overdue.get_or_insert(new);
                }
            }
            return;
        }
        let has_served = |old: &Arc<Task>| {
            is_serving(old)
                || (old.stop_reason == Some(StopReason::Updated) && old.status.container.is_some())
        };
        self.has_switched |= !self.has_switched
            && replacement::predecessor(scene.draft.state(), &new).is_none()
            && slot
                .tasks
                .iter()
                .any(|old| has_served(old) && scene.is_dirty(service, old));
        self.monitoring |= monitored;
        self.retrying |= new.restarts > 0 && (!runs || monitored);
        self.unfinished += usize::from(!runs || (!proven && slot.wanted().count() > 1));
        if !runs || self.awaits(new.meta.entered.after(policy.delay), now) {
            self.busy_lanes += 1;
        }
        if !runs
            && (closed_port::is_overdue(service, &new)
                || deadline::overdue_at(service, slot, &new).is_some_and(|at| !self.awaits(at, now)))
        {
            self.overdue.get_or_insert(new);
        }
    }

    /// Whether `at` is still to come; the service is then looked at again at that time.
    fn awaits(&mut self, at: Time, now: Time) -> bool {
        if at > now {
            self.wake_at = earliest(self.wake_at, Some(at));
        }
        at > now
    }
}

enum Look {
    Clean,
    /// Waits for its turn.
    Dirty,
    /// Keeps its old task, because this one was rejected and the restart policy allows no other.
    Rejected(TaskId),
    /// Replaced by this task, which may not run yet.
    Taken(Arc<Task>),
}

fn look(scene: &Scene<'_, '_>, service: &Service, slot: &Slot) -> Look {
    let dirty = |task: &Task| scene.is_dirty(service, task);
    if slot.wanted().next().is_none() {
        return match slot.rested() {
            Some(task) if dirty(task) => Look::Dirty,
            _ => Look::Clean,
        };
    }
    // This update's task has failed beside the old one, and the restart policy allows no other.
    let given_up = |last: &Arc<Task>| {
        task::ended_by_itself(last) && last.meta.version >= service.meta.version && !dirty(last)
    };
    let clean: Vec<_> = slot.wanted().filter(|task| !dirty(task)).collect();
    let several = slot.wanted().count() > 1;
    let is_evicted =
        |task: &&Arc<Task>| replacement::awaits_successor(scene.draft.state(), service, task).is_some();
    if several && clean.iter().any(is_evicted) {
        return Look::Clean;
    }
    // Several clean tasks: the one that is furthest, the older of equals.
    let best = clean
        .into_iter()
        .rev()
        .max_by_key(|task| (!is_over(task), task.status.state))
        .cloned();
    match best {
        None => match slot.rested().filter(|last| given_up(last)) {
            Some(last) if last.status.state == TaskState::Rejected => Look::Rejected(last.id.clone()),
            Some(_) => Look::Clean,
            None => Look::Dirty,
        },
        Some(task) if task.by_update || several => Look::Taken(task),
        Some(_) => Look::Clean,
    }
}

fn is_unplaced(slot: &Slot) -> bool {
    let mut wanted = slot.wanted().peekable();
    let has_no_node = |task: &Task| task.node_id.is_empty() || (task.slot == 0 && !task::is_assigned(task));
    wanted.peek().is_some() && wanted.all(|task| has_no_node(task) && !task.status.err.is_empty())
}

fn is_on_closed_node(state: &State, slot: &Slot) -> bool {
    let mut nodes = slot.wanted().filter_map(|task| state.node(&task.node_id));
    nodes.any(|node| !node.is_schedulable() || disk::fault(node).is_some())
}
