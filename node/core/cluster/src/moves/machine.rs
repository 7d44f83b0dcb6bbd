//! The changes of phase, and what each phase does to the replica's tasks.

use super::replica::{Replica, members};
use super::{companions, handover, outage, target};
use crate::draft::Draft;
use crate::orchestrator::Slot;
use crate::replacement::{confirm, request, version, withdraw};
use crate::scheduler::load_of;
use crate::step::earliest;
use crate::task::{self, is_assigned, is_lost, is_over, is_wanted, occupies};
use shoal_raft_objects::MovePhase::{self, *};
use shoal_raft_objects::StopReason::Moved;
use shoal_raft_objects::{IdSource, MoveOutcome, NodeId, ReplicaMove, Task, TaskState, Time};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

/// A move stops its replica at most so often.
const STOPS_MAX: u32 = 3;
/// For a node that is down, and for room on the target, while the replica still runs.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// For the standby, while the replica is stopped.
const STANDBY_TIMEOUT: Duration = Duration::from_secs(30);
/// For a running job of the group, while everything else still runs.
const JOB_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// The new task runs so long before the original is deleted, unless the service sets `--update-monitor`.
const MONITOR: Duration = Duration::from_secs(5);

/// Takes every move a step further. Returns when to look again.
pub(crate) fn advance(view: &State, draft: &mut Draft<'_>, ids: &mut dyn IdSource) -> Option<Time> {
    if super::all(view).iter().all(|moving| moving.phase.is_over()) {
        return None;
    }
    let (mut moves, mut wake_at) = (super::all(view).to_vec(), None);
    let mut writes = Vec::new();
    for moving in moves.iter_mut().filter(|moving| !moving.phase.is_over()) {
        let replica = Replica::of(view, moving);
        let mut machine = Machine {
            view,
            now: draft.now,
            moving,
            replica: &replica,
            wake_at: &mut wake_at,
        };
        match machine.next_phase() {
            Some(phase) => {
                writes.extend(handover::writes(view, moving, phase));
                (moving.phase, moving.since, moving.outcome) = (phase, draft.now, None);
                moving.awaits_job_since = None;
                moving.epoch += 1;
            }
            None => arrange_tasks(draft, moving, &replica, ids),
        }
    }
    writes.extend(super::store(view, moves));
    draft.append_together(writes);
    wake_at
}

fn arrange_tasks(draft: &mut Draft<'_>, moving: &ReplicaMove, replica: &Replica, ids: &mut dyn IdSource) {
    let others = Slot {
        number: moving.slot,
        node: NodeId::default(),
        tasks: replica.others.clone(),
    };
    let mut create = |draft: &mut Draft<'_>, is_standby: bool| {
        let Some(service) = draft.state().service(&moving.service) else {
            return;
        };
        let own = version::after_failed_move(service, &replica.others).filter(|_| !is_standby);
        let mut new = task::new(
            own.as_ref().unwrap_or(service),
            moving.slot,
            NodeId::default(),
            draft.wall,
            ids,
        );
        if is_standby {
            (new.node_id, new.move_id, new.desired) =
                (moving.target.clone(), moving.id.clone(), TaskState::Ready);
        }
        request(draft, &others, new, Moved);
    };
    match moving.phase {
        Fetching if replica.standby().is_none() => create(draft, true),
        Stopping => {
            if let Some(standby) = replica.standby() {
                confirm(draft, &others, &standby.id, Moved);
            }
            if let Some(standby) = replica.overtaken_standby() {
                withdraw(draft, standby, Moved);
                create(draft, true);
            }
        }
        Resuming if moving.outcome.is_none() || has_abandoned_tasks(draft.state(), moving) => {
            companions::bring_back(draft, moving, ids);
            // Left by a target that was given up. They must not start on the locked original, nor show where the data is.
            if outage::is_abandoned(moving) {
                for task in outage::tasks_on_target(draft.state(), moving) {
                    withdraw(draft, &task, Moved);
                }
            }
            let is_stray = |task: &&Arc<Task>| match is_assigned(task) {
                true => task.node_id == moving.target && draft.state().node(&moving.target).is_none(),
                false => task.node_id.is_empty(),
            };
            for task in replica.others.iter().filter(is_stray).collect::<Vec<_>>() {
                withdraw(draft, task, Moved);
            }
        }
        // Whatever the restart policy says, since the task did not end by itself.
        Resuming if replica.wanted_others().next().is_none() => create(draft, false),
        Discarding => replica
            .standbys
            .iter()
            .for_each(|task| withdraw(draft, task, Moved)),
        _ => {}
    }
}

fn has_abandoned_tasks(state: &State, moving: &ReplicaMove) -> bool {
    outage::is_abandoned(moving) && !outage::tasks_on_target(state, moving).is_empty()
}

struct Machine<'a> {
    view: &'a State,
    now: Time,
    moving: &'a mut ReplicaMove,
    replica: &'a Replica,
    wake_at: &'a mut Option<Time>,
}

impl Machine<'_> {
    fn next_phase(&mut self) -> Option<MovePhase> {
        let is_removed = |node| self.view.node(node).is_none();
        let (no_source, no_target) = (is_removed(&self.moving.source), is_removed(&self.moving.target));
        let succeeded = self.moving.outcome == Some(MoveOutcome::Succeeded);
        match self.moving.phase {
            Preparing | Fetching | Copying => self.while_running(succeeded),
            Stopping | Syncing => self.while_stopped(succeeded),
            Activating if self.is_lost(&self.moving.target) => {
                self.give_up(Resuming, "the target is down or was removed".into())
            }
            Activating if succeeded => Some(Starting),
            Activating => self.give_up(Resuming, self.failure()?),
            // Only the user can decide to go back to data that may be outdated.
            Starting if no_target && self.moving.cancelled => {
                self.give_up(Resuming, "it was cancelled after its target was removed".into())
            }
            Starting if self.moving.cancelled => {
                if outage::check_cancel(self.view, self.moving, true).is_ok() {
                    return self.give_up(Resuming, outage::ABANDONED.into());
                }
                // The target has returned, or the original is gone. The choice must not apply to a later outage.
                self.moving.cancelled = false;
                self.starting()
            }
            Cleaning if no_target => self.keep_original("the target was removed"),
            Starting => self.starting(),
            Cleaning if succeeded || no_source => Some(Done),
            Cleaning if self.moving.cancelled => self.keep_original("it was cancelled while a node was down"),
            Cleaning => self.keep_original(&self.failure()?),
            Resuming | Discarding if self.failure().is_some() => Some(self.refused_undo()),
            Resuming if has_abandoned_tasks(self.view, self.moving) => None,
            Resuming if no_source && outage::is_abandoned(self.moving) => {
                self.give_up(Failed, "the source was removed".into())
            }
            Resuming if no_source => self.give_up(Discarding, "the source was removed".into()),
            Resuming => {
                let is_back = self.replica.wanted_others().next().is_some()
                    || self.view.service(&self.moving.service).is_none();
                let next = if self.moving.error.is_empty() {
                    Preparing
                } else if outage::is_abandoned(self.moving) {
                    // The target's copy may have writes, and stays as an outdated one.
                    Failed
                } else {
                    Discarding
                };
                (succeeded && is_back).then_some(next)
            }
            Discarding => (self.replica.standbys.is_empty() && (succeeded || no_target)).then_some(Failed),
            Done | Failed => None,
        }
    }

    /// The nodes have refused the undo, because the target may have been used.
    fn refused_undo(&mut self) -> MovePhase {
        // The state may have changed since they were asked.
        if !super::is_undo_in_doubt(self.view, self.moving) {
            return self.moving.phase;
        }
        if self.moving.stops == 0 {
            self.moving.stopped_at = self.now;
        }
        (self.moving.cancelled, self.moving.error) = (false, String::new());
        Starting
    }

    fn while_running(&mut self, succeeded: bool) -> Option<MovePhase> {
        if let Some(why) = self.obstacle().or_else(|| self.failure()) {
            return self.give_up(Discarding, why);
        }
        if self.is_led() && self.replica.wanted_others().next().is_none() {
            return self.give_up(Discarding, "the replica has ended or was removed".into());
        }
        if let Some((why, since)) = self.lost_node() {
            self.after(since, WAIT_TIMEOUT)?;
            return self.give_up(Discarding, why);
        }
        if let Some(standby) = self.replica.standby().filter(|task| !is_assigned(task)) {
            self.after(standby.meta.entered, WAIT_TIMEOUT)?;
            return self.give_up(Discarding, task::waits_for(self.view, standby));
        }
        match self.moving.phase {
            Preparing => succeeded.then_some(Fetching),
            Fetching => (!self.is_led() || self.replica.is_standby_ready()).then_some(Copying),
            _ if succeeded => self.stop(),
            _ => None,
        }
    }

    fn stop(&mut self) -> Option<MovePhase> {
        let job = companions::running_job(self.view, self.moving).map(|task| task.service.name.clone());
        if let Some(job) = job {
            let since = *self.moving.awaits_job_since.get_or_insert(self.now);
            self.after(since, JOB_TIMEOUT)?;
            return self.give_up(Discarding, format!("job {job} did not end within an hour"));
        }
        // Only the standby has held its room on the target.
        let (source, target) = (
            self.view.node(&self.moving.source)?,
            self.view.node(&self.moving.target)?,
        );
        let members = members(self.view, self.moving, source);
        if !members.is_empty()
            && let Err(why) = target::check_fit(
                &members.iter().collect::<Vec<_>>(),
                target,
                load_of(self.view, &target.id),
            )
        {
            return self.give_up(Discarding, format!("{}: {why}", target.display_name()));
        }
        self.moving.stops += 1;
        self.moving.stopped_at = self.now;
        Some(Stopping)
    }

    fn is_led(&self) -> bool {
        self.moving.slot != 0
    }

    fn while_stopped(&mut self, succeeded: bool) -> Option<MovePhase> {
        if let Some(why) = self.obstacle() {
            return self.give_up(Resuming, why);
        }
        // Once the copy is complete, the source is not needed any more.
        if succeeded && !self.is_lost(&self.moving.target) {
            return Some(Activating);
        }
        if let Some(why) = self.failure().or(self.lost_node().map(|(why, _)| why)) {
            let is_final =
                self.moving.stops >= STOPS_MAX || matches!(self.moving.outcome, Some(MoveOutcome::Failed(_)));
            return if is_final {
                self.give_up(Resuming, why)
            } else {
                Some(Resuming)
            };
        }
        let is_on_source = |task: &Arc<Task>| task.node_id == self.moving.source && occupies(task);
        let mut others = self.replica.others.iter();
        let may_run = others.any(|task| is_wanted(task) || is_on_source(task))
            || companions::may_write(self.view, self.moving);
        // Without a standby the replica is not stopped, and the move times out.
        let can_switch = !self.is_led() || self.replica.standby().is_some();
        if self.moving.phase == Syncing || (may_run && can_switch) {
            return None;
        }
        if !self.is_led() || (self.replica.is_standby_ready() && self.replica.overtaken_standby().is_none()) {
            return Some(Syncing);
        }
        self.after(self.moving.since, STANDBY_TIMEOUT)?;
        self.give_up(Resuming, "the task on the target did not become ready".into())
    }

    fn starting(&mut self) -> Option<MovePhase> {
        let moving = &*self.moving;
        let mut later = super::all(self.view)
            .iter()
            .skip_while(|other| other.id != moving.id)
            .skip(1);
        let continues = |m: &ReplicaMove| {
            (moving.slot != 0 && (&m.service, m.slot) == (&moving.service, moving.slot))
                || moving
                    .volumes
                    .iter()
                    .any(|volume| super::plan::takes(m, &volume.target, &moving.target))
        };
        if later.any(|m| continues(m) && (Starting..=Done).contains(&m.phase)) {
            return self.keep_original("the replica moved again before it was healthy");
        }
        if self.is_led() && self.replica.tasks().all(|task| task.desired >= TaskState::Remove) {
            return self.keep_original("the replica was removed before it was healthy");
        }
        let runs = |task: &&Arc<Task>| is_wanted(task) && task.status.state == TaskState::Running;
        let mut tasks: Vec<Arc<Task>> = companions::tasks(self.view, moving)
            .filter(|task| is_wanted(task) && task.job_iteration.is_none())
            .cloned()
            .collect();
        if self.is_led() {
            tasks.push(self.replica.tasks().find(runs)?.clone());
        }
        if tasks
            .iter()
            .filter(runs)
            .any(|task| task.node_id != moving.target)
        {
            return self.keep_original("the replica was replaced on another node");
        }
        let mut started = self.moving.since;
        for task in &tasks {
            let config = self.view.service(&task.service_id)?.spec.update_config.as_ref();
            let monitor = config.map(|config| config.monitor).filter(|nanos| *nanos > 0);
            let monitor = monitor.map_or(MONITOR, |nanos| Duration::from_nanos(nanos as u64));
            self.after(Some(task).filter(runs)?.meta.entered, monitor)?;
            started = started.max(task.meta.entered);
        }
        // A task still counts as running after its node has died, so the target has to respond after each watch.
        let downtime = started.0.saturating_sub(self.moving.stopped_at.0).max(1);
        if self.moving.downtime != downtime {
            (self.moving.downtime, self.moving.outcome) = (downtime, None);
            self.moving.epoch += 1;
        }
        // If the target has lost the copy, the next phase finds that too, and keeps the original.
        self.moving.outcome.is_some().then_some(Cleaning)
    }

    fn obstacle(&self) -> Option<String> {
        if self.moving.cancelled {
            return Some("it was cancelled".into());
        }
        self.replica.obstacle(self.view, self.moving).or_else(|| {
            let standby = self.replica.standby().filter(|task| is_over(task))?;
            Some(format!(
                "the target could not prepare the task: {}",
                standby.status.err
            ))
        })
    }

    fn failure(&self) -> Option<String> {
        match self.moving.outcome.as_ref()? {
            MoveOutcome::Succeeded => None,
            MoveOutcome::Interrupted(why) | MoveOutcome::Failed(why) => Some(why.clone()),
        }
    }

    fn is_lost(&self, node: &NodeId) -> bool {
        is_lost(self.view.node(node).map(|node| &**node))
    }

    /// A message about a node that is down, and since when it is.
    fn lost_node(&self) -> Option<(String, Time)> {
        let lost = [&self.moving.source, &self.moving.target]
            .into_iter()
            .find(|node| self.is_lost(node));
        let node = self.view.node(lost?)?;
        Some((format!("node {} is down", node.display_name()), node.status.since))
    }

    /// Some once the delay has passed. Until then the leader is woken for that time.
    fn after(&mut self, since: Time, delay: Duration) -> Option<()> {
        let due = since.after(delay);
        if due > self.now {
            *self.wake_at = earliest(*self.wake_at, Some(due));
        }
        (due <= self.now).then_some(())
    }

    fn give_up(&mut self, phase: MovePhase, why: String) -> Option<MovePhase> {
        self.moving.error = why;
        Some(phase)
    }

    fn keep_original(&mut self, why: &str) -> Option<MovePhase> {
        let source = self
            .view
            .node(&self.moving.source)
            .filter(|_| !self.moving.volumes.is_empty());
        let kept = source.map(|node| {
            format!(
                "; the volumes on {} are kept, locked and possibly outdated",
                node.display_name()
            )
        });
        self.give_up(Failed, format!("{why}{}", kept.unwrap_or_default()))
    }
}
