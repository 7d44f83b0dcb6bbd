//! Health of a task's container: learned from the engine's events, looked at once more when they are silent.

use crate::runner::fatal;
use futures_util::StreamExt;
use shoal_api_backend::{BoxStream, Containers, Events, Result, System};
use shoal_api_types::Filters;
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::event::EventMessage;
use shoal_node_agent::TaskError;
use shoal_node_core_host::task::start;
use shoal_raft_objects::Task;
use std::time::Duration;

/// How long a stream of events may be silent before the state is looked at again.
const SECOND_LOOK: Duration = Duration::from_secs(5);

type Stream = BoxStream<Result<EventMessage>>;

/// It has a health check, its service's own or its image's.
pub fn is_checked(container: &ContainerInspect) -> bool {
    let health = container.state.health.as_ref();
    health.is_some_and(|health| !matches!(health.status.as_str(), "" | "none"))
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
        let state = containers.inspect(&name, false).await.map_err(fatal)?.state;
        let age = state.started_at.system_time().and_then(|at| at.elapsed().ok());
        if let Some(verdict) = start::judge(task, &state, age.unwrap_or_default()) {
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

/// Returns when the container has become unhealthy; never if it does not.
pub async fn await_unhealthy(system: &dyn System, containers: &dyn Containers, name: &str) {
    let Ok(mut events) = watch(system, name).await else {
        return std::future::pending().await;
    };
    loop {
        match containers.inspect(name, false).await {
            Ok(c) if c.state.running && c.state.health.as_ref().is_some_and(|h| h.status == "unhealthy") => {
                return;
            }
            Ok(_) => {}
            Err(_) => return std::future::pending().await,
        }
        let _ = tokio::time::timeout(SECOND_LOOK * 12, events.next()).await;
    }
}
