//! The problems of a service: one for its update, one for its replicas or runs.

use crate::codes::*;
use crate::containers::{exited, gave_up};
use crate::replicas::Context;
use shoal_api_types::problems::{Problem, ProblemKind, Severity};
use shoal_api_types::swarm::{DependencyState, ModeKind, RunState};
use shoal_node_core_access::stack_of;
use shoal_node_core_cluster::orchestrator::{Slot, depends, runs};
use shoal_node_core_cluster::status::text::{self, Cause, start_failure};
use shoal_node_core_cluster::{is_wanted, moves, node_loss, replicas};
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{ReplicaMove, Service, TaskState, labels};
use std::time::Duration;

const ROLLBACK_NOTICE: Duration = Duration::from_secs(3600);
/// A run of this age is overdue at the first time that it blocks, and a younger one at about the third.
const LONG_RUN: Duration = Duration::from_secs(3600);
/// A deploy creates and starts its services in any order.
const DEPLOY_TIME: Duration = Duration::from_secs(60);
/// The downtime of an ordinary move, which is no problem.
const MOVE_TIME: Duration = Duration::from_secs(20);

impl Context<'_> {
    pub fn service(&self, service: &Service) -> Vec<Problem> {
        if let Some(hold) = service
            .restoring
            .as_ref()
            .filter(|hold| !hold.plan.steps.is_empty())
        {
            let (severity, state) = match hold.failure.is_empty() {
                true => (Severity::Warning, "is under way"),
                false => (Severity::Error, "could not be finished"),
            };
            return vec![Problem {
                id: format!("service/{}/restore", service.id),
                kind: ProblemKind::Service,
                name: service.spec.name.clone(),
                object_id: service.id.to_string(),
                stack: stack_of(|key| service.spec.labels.get(key).map(String::as_str))
                    .unwrap_or_default()
                    .into(),
                severity,
                detail: hold.failure.clone(),
                hint: match hold.failure.is_empty() {
                    true => "wait until the restore has ended".into(),
                    false => hold.plan.command.clone(),
                },
                ..RESTORE_UNFINISHED.because(format!(
                    "it is stopped for a restore of {}, which {state}",
                    hold.plan.name
                ))
            }];
        }
        let mode = service.spec.mode.kind();
        if service.stopped || matches!(mode, ModeKind::Replicated { replicas: 0 }) {
            return Vec::new();
        }
        let slots = replicas(self.state, service);
        let tasks = self.failed_run(service).or_else(|| {
            moves::stopping(self.state, &service.id)
                .filter(|_| !service.spec.mode.is_job())
                .filter_map(|moving| self.stopped_by(moving))
                .chain(self.worst_replica(service, &slots))
                .min_by_key(|found| found.severity)
        });
        let tasks = tasks
            .or_else(|| self.obstacle(service, &slots))
            .or_else(|| overdue_run(service))
            .or_else(|| ended_server(service, &slots));
        let update = self.update(service, tasks.as_ref());
        let name = &service.spec.name;
        let named = |(topic, found): (&str, Option<Problem>)| {
            let found = found?;
            let verb = if [JOB_FAILED.0, JOB_OVERDUE.0].contains(&found.code.as_str()) {
                "runs"
            } else {
                "explain"
            };
            Some(Problem {
                id: format!("service/{}/{topic}", service.id),
                kind: match service.spec.task_template.plugin_spec {
                    Some(_) => ProblemKind::Plugin,
                    None => ProblemKind::Service,
                },
                name: name.clone(),
                object_id: service.id.to_string(),
                stack: stack_of(|key| service.spec.labels.get(key).map(String::as_str))
                    .unwrap_or_default()
                    .into(),
                hint: match [DATA_MISSING.0, LOST.0].contains(&found.code.as_str()) && !found.hint.is_empty()
                {
                    true => found.hint.clone(),
                    false => format!("shoal service {verb} {name}"),
                },
                ..found
            })
        };
        [("update", update), ("tasks", tasks)]
            .into_iter()
            .filter_map(named)
            .collect()
    }

    /// [`replicas`] omits a replica while its move has it stopped.
    fn stopped_by(&self, moving: &ReplicaMove) -> Option<Problem> {
        let status = moves::status(self.state, moving);
        let reason = format!(
            "it is stopped for the move of {} to {}",
            status.replica, status.target
        );
        let found = match moves::way_out(self.state, moving) {
            Some(hint) => Problem {
                hint,
                ..LOST
                    .error_if(true)
                    .because(format!("{reason}, and its node {} is down", status.source))
            },
            None if self.now.clock.since(moving.stopped_at) > MOVE_TIME => {
                PENDING.because(format!("{reason}: {}", status.message))
            }
            None => return None,
        };
        Some(Problem {
            node: status.source,
            detail: status.error,
            ..found
        })
    }

    fn worst_replica(&self, service: &Service, slots: &[Slot]) -> Option<Problem> {
        let troubled: Vec<_> = slots
            .iter()
            .filter_map(|slot| Some((slot, self.replica(service, slot)?)))
            .collect();
        let count = troubled.len();
        let rank = |found: &Problem| (found.severity, found.code == RESTARTING.0);
        let (slot, mut worst) = troubled.into_iter().min_by_key(|(_, found)| rank(found))?;
        if let Some(node) = self.state.node(&slot.node) {
            worst.node = node.display_name().into();
        }
        if slots.len() > 1 {
            worst.reason = format!("{count} of {} replicas: {}", slots.len(), worst.reason);
        }
        let mut tasks = self.state.tasks_of_service(&service.id);
        if worst.code != RESTARTING.0 && !tasks.any(|task| node_loss::is_serving(self.state, task)) {
            worst.severity = Severity::Error;
        }
        Some(worst)
    }

    /// A failure stands until a later run completes.
    fn failed_run(&self, job: &Service) -> Option<Problem> {
        let current = job.spec.mode.is_job().then(|| runs::current(self.state, job))?;
        let earlier = job.runs.iter().filter(|run| run.iteration != job.job_iteration);
        let run = earlier
            .chain(&current)
            .rfind(|run| !matches!(run.state, RunState::Running | RunState::Replaced))?;
        let cause = match (run.state, run.exit_code) {
            (RunState::TimedOut, _) => "timed out".to_owned(),
            (RunState::Failed, Some(code)) if text::cause(&run.error) == Cause::Exit => exited(code),
            (RunState::Failed, Some(_)) => format!("failed: {}", start_failure(&run.error)),
            (RunState::Failed, None) => "did not complete".to_owned(),
            _ => return None,
        };
        Some(Problem {
            detail: run.error.clone(),
            since: timestamp(run.ended_at.unwrap_or(run.started_at).0),
            ..JOB_FAILED.because(format!("its last run {cause}"))
        })
    }

    /// A cause that keeps tasks from being created.
    fn obstacle(&self, service: &Service, slots: &[Slot]) -> Option<Problem> {
        if !service.endpoint.err.is_empty() {
            return Some(Problem {
                detail: service.endpoint.err.clone(),
                ..PENDING.because("its ports or addresses could not be allocated")
            });
        }
        if depends::is_held(self.state, service) {
            let statuses = depends::statuses(self.state, service);
            let Some(failed) = statuses
                .iter()
                .find(|status| status.state == DependencyState::Failed)
            else {
                // Any other dependency makes progress, or has a problem of its own.
                let absent = statuses.iter().find(|status| {
                    status.state == DependencyState::Waiting
                        && self
                            .state
                            .service_named(&status.service)
                            .is_none_or(|other| other.stopped)
                })?;
                let reason = format!(
                    "it waits for {}, which is stopped or does not exist",
                    absent.service
                );
                return (self.now.clock.since(service.meta.changed) > DEPLOY_TIME)
                    .then(|| PENDING.because(reason));
            };
            let reason = format!("it waits for {}, which has failed", failed.service);
            return Some(Problem {
                detail: failed.reason.clone(),
                ..DEPENDENCY_FAILED.because(reason)
            });
        }
        (matches!(service.spec.mode.kind(), ModeKind::Global) && slots.is_empty())
            .then(|| NO_ELIGIBLE_NODE.because("no available node meets its constraints and platform"))
    }

    fn update(&self, service: &Service, tasks: Option<&Problem>) -> Option<Problem> {
        let status = service.update_status.as_ref()?;
        let since = status.completed_at.or(status.started_at).unwrap_or_default();
        let cause = tasks.map_or("a new task failed or did not start in time", |tasks| {
            &tasks.reason
        });
        // A user's rollback keeps the spec that it leaves, unless that was still waiting for its dependencies.
        let was_held = status.slots == 0 && service.spec.labels.contains_key(labels::DEPENDS_ON);
        let is_automatic = service.previous_spec.is_none() && !was_held;
        let found = match status.state {
            UpdateState::Paused => UPDATE_PAUSED.because(cause),
            UpdateState::RollbackPaused => ROLLBACK_PAUSED.because(cause),
            UpdateState::RollbackStarted | UpdateState::RollbackCompleted
                if is_automatic && self.now.wall.since(since) < ROLLBACK_NOTICE =>
            {
                ROLLED_BACK.because("an update failed, and the service returned to its previous version")
            }
            _ => return None,
        };
        Some(Problem {
            detail: status.message.clone(),
            since: timestamp(since.0),
            ..found
        })
    }
}

fn overdue_run(job: &Service) -> Option<Problem> {
    let cursor = job.schedule.as_ref()?;
    let run = job.runs.last().filter(|run| run.state == RunState::Running)?;
    let skipped = cursor.last_skipped?;
    let limit = (cursor.next?.since(cursor.handled) * 2).min(LONG_RUN);
    (skipped.since(run.started_at) > limit).then(|| Problem {
        since: timestamp(run.started_at.0),
        ..JOB_OVERDUE.because(format!(
            "run {} has not ended, so later runs are skipped",
            run.iteration
        ))
    })
}

/// Stacks often run a one-time step as a service that ends with status 0. Such a step publishes no port.
fn ended_server(service: &Service, slots: &[Slot]) -> Option<Problem> {
    let is_server = !service.spec.mode.is_job() && !service.spec.endpoint_spec.as_ref()?.ports.is_empty();
    let has_ended = |slot: &Slot| {
        slot.newest()
            .is_some_and(|task| !is_wanted(task) && task.status.state == TaskState::Complete)
    };
    (is_server && !slots.is_empty() && slots.iter().all(has_ended))
        .then(|| FAILED.because(gave_up(&exited(0))))
}
