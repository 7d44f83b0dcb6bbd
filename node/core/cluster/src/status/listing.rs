//! A rollout's progress from the responses of Docker's API.

use super::rollout::{Goal, Progress};
use shoal_api_types::{Timestamp, swarm as api};
use shoal_raft_objects::{Meta, Task, TaskStatus, Time};
use std::sync::Arc;

impl Progress {
    /// `service` has its `ServiceStatus`. `tasks` are up to date, and may include those of other services.
    pub fn of_listing(service: &api::Service, tasks: &[api::Task]) -> Self {
        let run = service.job_status.as_ref().map(|job| job.job_iteration.index);
        let run = service.spec.mode.is_job().then_some(run.unwrap_or(0));
        let spec = Arc::new(service.spec.task_template.clone());
        let state = |word: &str| serde_json::from_value(word.into()).unwrap_or_default();
        let stored = |task: &api::Task| Task {
            id: task.id.as_str().into(),
            meta: Meta {
                // Orders the tasks of a replica.
                version: time(task.meta.created_at).0.unsigned_abs(),
                created_at: time(task.meta.created_at),
                ..Meta::default()
            },
            // Docker counts a job's slots from 0, which here marks a global service.
            slot: task.slot.unsigned_abs() + u64::from(service.spec.mode.replicated_job.is_some()),
            node_id: task.node_id.as_str().into(),
            spec: spec.clone(),
            status: TaskStatus {
                state: state(&task.status.state),
                timestamp: time(task.status.timestamp),
                message: task.status.message.clone(),
                err: task.status.err.clone(),
                ..TaskStatus::default()
            },
            desired: state(&task.desired_state),
            job_iteration: run,
            ..Task::default()
        };
        let own = tasks.iter().filter(|task| {
            let iteration = task.job_iteration.as_ref().map_or(0, |run| run.index);
            task.service_id == service.id && run.is_none_or(|run| run == iteration)
        });
        let update = service.update_status.as_ref();
        let goal = Goal {
            spec: &service.spec,
            update: update.and_then(|status| {
                let state = serde_json::from_value(status.state.as_str().into()).ok()?;
                Some((state, status.message.as_str()))
            }),
            is_held: update.is_some_and(|status| status.held),
            is_stopped: service.stopped,
            counts: service.service_status.clone().unwrap_or_default(),
        };
        Self::of(&goal, own.map(stored).map(Arc::new).collect())
    }
}

fn time(timestamp: Timestamp) -> Time {
    Time(timestamp.unix_nanos().try_into().unwrap_or(0))
}
