//! Resets the connections that keep a stopping task from its end while its service is down.
//!
//! The proxies end their own. These are left by one whose node is dead, cut off or without its daemon, or that is of release 0.4.

use crate::listening::{http_ports, ingress_attachment};
use crate::runner::{TaskRunner, fatal};
use shoal_node_agent::TaskError;
use shoal_raft_objects::Task;
use std::time::Duration;

/// The time that the ordinary requests of such a proxy get after the stop signal.
const FINISH: Duration = Duration::from_secs(3);

/// Runs beside the stop.
pub(crate) async fn reset(runner: &TaskRunner, task: &Task) -> ! {
    if task.urgent_stop {
        let error = loop {
            tokio::time::sleep(FINISH).await;
            match reset_once(runner, task).await {
                Ok(0) => {}
                Ok(count) => {
                    tracing::info!(task = %task.id, count, "reset ingress connections that delayed a stop")
                }
                Err(error) => break error,
            }
        };
        tracing::warn!(task = %task.id, %error, "could not reset ingress connections; the stop may take its whole grace period");
    }
    std::future::pending().await
}

async fn reset_once(runner: &TaskRunner, task: &Task) -> Result<usize, TaskError> {
    let container = runner.inspect(task).await?;
    let Some(attachment) = ingress_attachment(runner, task).await.cloned() else {
        return Ok(0);
    };
    let (overlays, ports) = (runner.overlays.clone(), http_ports(task, &container));
    let reset = move || overlays.reset_connections(&container.id, &attachment, &ports);
    shoal_node_spawn::spawn_blocking(reset)
        .await
        .map_err(fatal)?
        .map_err(fatal)
}
