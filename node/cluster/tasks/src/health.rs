//! Health of a task's container: learned from the engine's events, looked at once more when they are silent.

use crate::runner::fatal;
use crate::status::status_of;
use futures_util::StreamExt;
use shoal_api_backend::{BoxStream, Containers, Events, Result, System};
use shoal_api_types::Filters;
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::event::EventMessage;
use shoal_node_agent::TaskError;
use shoal_node_core_host::task::{start, unhealthy, unpublished_ports, volumes};
use shoal_raft_objects::Task;
use std::time::Duration;
use tokio::time::Instant;

/// How long a stream of events may be silent before the state is looked at again.
const SECOND_LOOK: Duration = Duration::from_secs(5);

type Stream = BoxStream<Result<EventMessage>>;

/// It has a health check, its service's own or its image's.
pub fn is_checked(container: &ContainerInspect) -> bool {
    let health = container.state.health.as_ref();
    health.is_some_and(|health| !matches!(health.status.as_str(), "" | "none"))
}

pub fn may_be_database(task: &Task, container: &ContainerInspect) -> bool {
    let writes_data = volumes::writes_data(task, &status_of(task, container));
    let declared = unpublished_ports::declared(container).unwrap_or_default();
    unhealthy::may_be_database(task, writes_data, &declared)
}

/// Subscribes; must come before the first look, so that nothing is missed.
async fn watch(system: &dyn System, name: &str) -> Result<Stream, TaskError> {
    let mut filters = Filters::new();
    filters.add("container", name);
    system
        .events(Events {
            filters,
            ..Events::default()
        })
        .await
        .map_err(|e| TaskError::Temporary(format!("could not watch the health of {name}: {e}")))
}

/// Returns when the task's container is healthy; an error when it ended first, or has been unhealthy for too long.
pub async fn await_healthy(
    system: &dyn System,
    containers: &dyn Containers,
    task: &Task,
    report_delay: &(dyn Fn(String) + Sync),
) -> Result<(), TaskError> {
    let name = task.name();
    let mut events = watch(system, &name).await?;
    let mut is_reported = false;
    loop {
        let container = containers.inspect(&name, false).await.map_err(fatal)?;
        let (is_database, state) = (may_be_database(task, &container), container.state);
        let age = state.started_at.system_time().and_then(|at| at.elapsed().ok());
        if let Some(verdict) = start::judge(task, is_database, &state, age.unwrap_or_default()) {
            return verdict.map_err(TaskError::Fatal);
        }
        // Once, because each check's output may differ, and each report is a write of the managers.
        if let Some(why) = start::delay(task, &state).filter(|_| !is_reported) {
            report_delay(why);
            is_reported = true;
        }
        // Any event of the container is a reason to look; silence is one too.
        let _ = tokio::time::timeout(SECOND_LOOK, events.next()).await;
    }
}

/// Returns when the container has been unhealthy for its whole recovery time; never if it has not.
pub async fn await_unhealthy(system: &dyn System, containers: &dyn Containers, task: &Task) {
    let name = task.name();
    let Ok(mut events) = watch(system, &name).await else {
        return std::future::pending().await;
    };
    let mut since = None;
    loop {
        let Ok(container) = containers.inspect(&name, false).await else {
            return std::future::pending().await;
        };
        let health = container.state.health.as_ref();
        let is_unhealthy = container.state.running && health.is_some_and(|h| h.status == "unhealthy");
        since = is_unhealthy.then(|| since.unwrap_or_else(Instant::now));
        let allowed = since.and_then(|_| unhealthy::recovery_time(task, may_be_database(task, &container)));
        let left = allowed
            .zip(since)
            .map(|(time, since)| time.saturating_sub(since.elapsed()));
        if left == Some(Duration::ZERO) {
            return;
        }
        let pause = left.unwrap_or(Duration::MAX).min(SECOND_LOOK * 12);
        let _ = tokio::time::timeout(pause, events.next()).await;
    }
}
