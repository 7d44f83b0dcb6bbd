//! The state of a deployed service at one moment, from the tasks of its present spec.

use shoal_api_types::swarm::{ModeKind, RestartCondition, Service, Task};
use shoal_node_core_host::task::shared_network::OWNER_LOST;
use shoal_node_core_schedule::cron;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct Replicas<'a> {
    pub running: Vec<&'a Task>,
    /// Includes the running tasks of a job.
    pub starting: Vec<&'a Task>,
    pub completed: usize,
    /// Tasks that ended although they should not have.
    pub ended: Vec<&'a Task>,
    /// A replica has failed, and its restart policy allows no further attempt.
    pub exhausted: bool,
}

impl<'a> Replicas<'a> {
    pub fn of(service: &Service, tasks: &'a [Task]) -> Replicas<'a> {
        let job = service.spec.mode.is_job();
        let run = service
            .job_status
            .as_ref()
            .map(|status| status.job_iteration.index);
        let mut by_replica: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
        for task in tasks
            .iter()
            .filter(|task| task.service_id == service.id && task.desired_state != "remove")
        {
            if !job || task.job_iteration.as_ref().map(|iteration| iteration.index) == run {
                by_replica.entry(replica_of(task)).or_default().push(task);
            }
        }
        let policy = service.spec.task_template.restart_policy.as_ref();
        let may_complete =
            job || policy.is_some_and(|policy| !matches!(policy.condition(), RestartCondition::Any));
        let has_ended = |task: &Task| match task.status.state.as_str() {
            "complete" => !may_complete,
            // It is replaced whatever its restart policy, and the failure is its owner's.
            _ if task.status.err.contains(OWNER_LOST) && (!job || task.status.state == "rejected") => false,
            state => matches!(state, "failed" | "rejected"),
        };
        let mut replicas = Replicas::default();
        for tasks in by_replica.values() {
            replicas.ended.extend(tasks.iter().filter(|task| has_ended(task)));
            let is_wanted = |task: &Task| task.desired_state != "shutdown";
            let Some(&task) = tasks
                .iter()
                .max_by_key(|task| (is_wanted(task), task.meta.created_at))
            else {
                continue;
            };
            match task.status.state.as_str() {
                "complete" if may_complete => replicas.completed += 1,
                "running" if is_wanted(task) && !job => replicas.running.push(task),
                _ if is_wanted(task) => replicas.starting.push(task),
                _ if has_ended(task) => replicas.exhausted = true,
                // Its node was lost or drained. A replicated job never uses a slot twice.
                _ if service.spec.mode.replicated_job.is_some() => {
                    replicas.ended.push(task);
                    replicas.exhausted = true;
                }
                _ => {}
            }
        }
        // A replica that was scaled away is not missed. The count of a global service leaves exhausted nodes out.
        let is_short = service.spec.mode.replicated.is_none()
            || ((replicas.running.len() + replicas.starting.len() + replicas.completed) as u64)
                < wanted(service);
        replicas.exhausted &= is_short && has_attempt_limit(service);
        replicas
    }
}

/// The slot, or the node of a global service.
pub(crate) fn replica_of(task: &Task) -> (i64, String) {
    (
        task.slot,
        if task.slot == 0 {
            task.node_id.clone()
        } else {
            String::new()
        },
    )
}

pub(crate) fn wanted(service: &Service) -> u64 {
    let status = service.service_status.clone().unwrap_or_default();
    match service.spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::ReplicatedJob { total, .. } => total,
        ModeKind::Global => status.desired_tasks,
        ModeKind::GlobalJob => (status.desired_tasks + status.completed_tasks).max(1),
    }
}

pub(crate) fn has_attempt_limit(service: &Service) -> bool {
    let policy = service.spec.task_template.restart_policy.as_ref();
    policy.is_some_and(|policy| policy.condition == "none" || policy.max_attempts > Some(0))
}

/// The runs of a scheduled job are no part of a deploy.
pub(crate) fn is_exhausted(service: &Service, tasks: &[Task]) -> bool {
    !cron::is_scheduled(&service.spec) && Replicas::of(service, tasks).exhausted
}

pub(crate) fn update_state(service: &Service) -> &str {
    service.update_status.as_ref().map_or("", |status| &status.state)
}

/// An update that a dependency has paused does not count, because it resumes by itself.
pub(crate) fn is_paused(service: &Service) -> bool {
    let status = service.update_status.as_ref();
    status.is_some_and(|status| {
        // A leader of an earlier release has only the message.
        status.state.ends_with("paused") && !status.held && !status.message.starts_with("dependency failed")
    })
}
