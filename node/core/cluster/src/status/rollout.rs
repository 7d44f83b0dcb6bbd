//! The verdict on a rollout, from the tasks of the present spec.

use super::replica::{Replica, is_failure};
use super::{counts, text};
use crate::node_loss::shown_desired;
use crate::orchestrator::{self, depends, is_dirty};
use shoal_api_types::swarm::{ReplicaCode, ReplicaPhase, Rollout, RolloutState, ServiceStatus};
use shoal_node_core_schedule::cron;
use shoal_raft_objects::service::{ModeKind, UpdateState};
use shoal_raft_objects::{Service, ServiceSpec, Task, TaskState};
use shoal_raft_store::State;
use std::sync::Arc;

/// What the verdict needs of a service.
pub(super) struct Goal<'a> {
    pub spec: &'a ServiceSpec,
    /// The state and the message.
    pub update: Option<(UpdateState, &'a str)>,
    /// The update waits for dependencies, and continues by itself.
    pub is_held: bool,
    pub is_stopped: bool,
    pub counts: ServiceStatus,
}

#[derive(Default, Debug)]
pub struct Progress {
    pub rollout: Rollout,
    pub running: Vec<Arc<Task>>,
    /// The replicas that are under way. These include the running tasks of a job.
    pub starting: Vec<Replica>,
    /// Tasks that ended although they should not have.
    pub ended: Vec<Arc<Task>>,
}

impl Progress {
    pub(super) fn of_state(state: &State, service: &Service) -> Self {
        let tasks = state.tasks_of_service(&service.id).filter(|task| {
            task.job_iteration.is_none_or(|run| run == service.job_iteration)
                && !is_dirty(service, task, state.node(&task.node_id).map(|node| &**node))
        });
        let as_listed = |task: &Arc<Task>| match task.stranded {
            true => Arc::new(Task {
                desired: shown_desired(state, task),
                stranded: false,
                ..Task::clone(task)
            }),
            false => task.clone(),
        };
        let update = service.update_status.as_ref();
        let goal = Goal {
            spec: &service.spec,
            update: update.map(|status| (status.state, status.message.as_str())),
            is_held: depends::has_hold_status(service),
            is_stopped: service.stopped,
            counts: counts(state, service),
        };
        Self::of(&goal, tasks.map(as_listed).collect())
    }

    pub(super) fn of(goal: &Goal<'_>, mut tasks: Vec<Arc<Task>>) -> Self {
        tasks.retain(|task| task.desired != TaskState::Remove);
        let (mut progress, mut failed) = (Self::default(), Vec::new());
        let is_job = goal.spec.mode.is_job();
        for slot in orchestrator::slots(tasks) {
            let ended = slot.tasks.iter().filter(|task| is_failure(task));
            progress.ended.extend(ended.cloned());
            // The successor for a drain or a move is no part of the rollout.
            let serving = slot.wanted().find(|task| task.status.state == TaskState::Running);
            let Some(task) = serving.or(slot.wanted().last()).or(slot.newest()) else {
                continue;
            };
            let replica = Replica::of(task);
            match (replica.phase, replica.code) {
                (ReplicaPhase::Completed, _) => progress.rollout.completed += 1,
                (ReplicaPhase::Running, _) if !is_job => progress.running.push(replica.task),
                (ReplicaPhase::Failed, code) => {
                    progress
                        .ended
                        .extend((code == ReplicaCode::Stopped).then(|| task.clone()));
                    failed.push(replica);
                }
                (_, ReplicaCode::Stopped) => {}
                _ => progress.starting.push(replica),
            }
        }
        let rollout = &mut progress.rollout;
        rollout.running = progress.running.len() as u64;
        rollout.wanted = match goal.spec.mode.kind() {
            ModeKind::Replicated { replicas } => replicas,
            ModeKind::ReplicatedJob { total, .. } => total,
            ModeKind::Global => goal.counts.desired_tasks,
            // Nothing is wanted before the first task is created either.
            ModeKind::GlobalJob => (goal.counts.desired_tasks + goal.counts.completed_tasks).max(1),
        };
        // A replica that was scaled away is not missed.
        let is_short = !matches!(goal.spec.mode.kind(), ModeKind::Replicated { .. })
            || rollout.running + rollout.completed + (progress.starting.len() as u64) < rollout.wanted;
        failed.retain(|_| is_short && has_attempt_limit(goal.spec));
        rollout.failed = failed.len() as u64;
        rollout.rolled_back = matches!(goal.update, Some((UpdateState::RollbackCompleted, _)));
        progress.conclude(goal, failed.last());
        progress
    }

    /// Sets the rollout's state, code and reason from its counts.
    fn conclude(&mut self, goal: &Goal<'_>, failed: Option<&Replica>) {
        let rollout = &mut self.rollout;
        let with = |code| self.starting.iter().find(|replica| replica.code == code);
        let about = |state, replica: Option<&Replica>| {
            let reason = replica.map(|replica| replica.task.status.err.clone());
            (
                state,
                replica.map(|replica| replica.code),
                reason.unwrap_or_default(),
            )
        };
        let under_way = |state| about(state, with(ReplicaCode::Pending).or(self.starting.first()));
        let (is_job, done) = (goal.spec.mode.is_job(), rollout.running + rollout.completed);
        let gave_up = |count: u64, why: &str| {
            let (kind, total) = (if is_job { "job" } else { "service" }, done + rollout.failed);
            format!(
                "{kind} failed: {count} of {total} tasks ended, and the restart policy allows no further attempt: {why}"
            )
        };
        // The count of a global service leaves the failed nodes out, so this holds for it too.
        let is_settled = self.starting.is_empty() && done + rollout.failed >= rollout.wanted;
        let verdict = match (goal.update, failed, with(ReplicaCode::PortUnreachable)) {
            _ if cron::is_scheduled(goal.spec) => about(RolloutState::Scheduled, None),
            (Some((UpdateState::Paused, why)), ..)
                if !goal.is_held && !text::is_paused_by_dependency(why) =>
            {
                (RolloutState::Paused, None, why.into())
            }
            (Some((UpdateState::RollbackPaused, why)), ..) => {
                (RolloutState::RollbackPaused, None, why.into())
            }
            (Some((UpdateState::Updating, _)), ..) => under_way(RolloutState::Updating),
            (Some((UpdateState::RollbackStarted, _)), ..) => under_way(RolloutState::RollingBack),
            _ if goal.is_stopped => about(RolloutState::Converged, None),
            (_, Some(Replica { task, code, .. }), _) if is_settled => {
                let why = Some(task.status.err.as_str()).filter(|error| !error.is_empty());
                let why = why.or(task.stop_reason.map(|reason| reason.text()));
                let reason = gave_up(rollout.failed, why.unwrap_or(task.status.state.name()));
                (RolloutState::Failed, Some(*code), reason)
            }
            (.., Some(Replica { task, code, .. })) => {
                let reason = format!("a task is not ready: {}", task.status.err);
                (RolloutState::Failed, Some(*code), reason)
            }
            _ if failed.is_some() || done < rollout.wanted => under_way(RolloutState::Progressing),
            _ if is_job || rollout.running >= rollout.wanted => about(RolloutState::Converged, None),
            _ => {
                let reason = gave_up(rollout.completed, TaskState::Complete.name());
                (RolloutState::Exited, Some(ReplicaCode::Completed), reason)
            }
        };
        (rollout.state, rollout.code, rollout.reason) = verdict;
    }
}

pub fn has_attempt_limit(spec: &ServiceSpec) -> bool {
    let policy = spec.task_template.restart_policy.as_ref();
    policy.is_some_and(|policy| policy.condition == "none" || policy.max_attempts > Some(0))
}
