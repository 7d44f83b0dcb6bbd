//! What the tasks of a failed service show of the cause.

use crate::api;
use anyhow::{Context, Result};
use futures_util::TryStreamExt;
use shoal_api_client::Client;
use shoal_api_types::swarm::{Service, Task};
use shoal_node_core_compose::status::text::{Cause, cause, names_task};
use std::time::Duration;

/// The node of a failed task may not respond.
const LOGS_TIMEOUT: Duration = Duration::from_secs(5);
const LOG_BYTES_MAX: usize = 32 << 10;

/// The error and the last output of the newest task that started and is not well.
pub(crate) async fn gather(client: &Client, stack: &str, service: &Service, reason: &str) -> Option<String> {
    let tasks: Vec<Task> = api::objects(client, "/tasks", stack).await.ok()?;
    let suspects = tasks.iter().filter(|task| task.service_id == service.id);
    let task = suspects.max_by_key(|task| {
        let state = task.status.state.as_str();
        (
            names_task(reason, &task.id),
            matches!(state, "failed" | "rejected" | "complete"),
            task.meta.created_at,
        )
    })?;
    let mut text = String::new();
    if !reason.contains(&task.status.err) {
        text = format!("\n    {}", task.status.err);
    }
    if let Ok(Some(output)) = tokio::time::timeout(LOGS_TIMEOUT, failed_probe(client, task)).await {
        text += &format!("\n    health check: {output}");
    }
    if task.status.state != "rejected" && !task.node_id.is_empty() {
        match tokio::time::timeout(LOGS_TIMEOUT, last_output(client, task))
            .await
            .context("timed out")
            .flatten()
        {
            Ok(output) => text.extend(output.lines().map(|line| format!("\n    | {line}"))),
            Err(why) => text += &format!("\n    could not read the log of task {}: {why}", task.id),
        }
    }
    Some(text)
}

async fn last_output(client: &Client, task: &Task) -> Result<String> {
    let path = format!("/tasks/{}/logs?tail=20&stdout=1&stderr=1", task.id);
    let (mut chunks, mut bytes) = (client.download(&path).await?.1, Vec::new());
    while bytes.len() < LOG_BYTES_MAX
        && let Some(chunk) = chunks.try_next().await?
    {
        bytes.extend_from_slice(&chunk);
    }
    if task
        .spec
        .container_spec
        .as_ref()
        .is_some_and(|container| container.tty)
    {
        return Ok(String::from_utf8_lossy(&bytes).into());
    }
    let (mut frames, mut text) = (&bytes[..], String::new());
    while let Some(([_, _, _, _, length @ ..], rest)) = frames.split_first_chunk::<8>() {
        let (line, rest) = rest.split_at(rest.len().min(u32::from_be_bytes(*length) as usize));
        text += String::from_utf8_lossy(line).trim_end_matches(['\r', '\n']);
        text.push('\n');
        frames = rest;
    }
    Ok(text)
}

async fn failed_probe(client: &Client, task: &Task) -> Option<String> {
    let container = task
        .status
        .container_status
        .as_ref()
        .filter(|_| matches!(cause(&task.status.err), Cause::Unhealthy | Cause::NeverHealthy))?;
    let found: serde_json::Value = client
        .get(&format!("/containers/{}/json", container.container_id))
        .await
        .ok()?;
    let last = found["State"]["Health"]["Log"].as_array()?.last()?;
    Some(format!(
        "exit status {}: {}",
        last["ExitCode"],
        last["Output"].as_str()?.trim()
    ))
}
