//! Runs a task's lifecycle hooks as execs.
//!
//! A hook that outlasts its time is not killed. The container stops next in either case.

use crate::end;
use crate::runner::{TaskRunner, fatal};
use shoal_api_types::durations;
use shoal_api_types::exec::{ExecCreateRequest, ExecStartRequest};
use shoal_api_types::swarm::Hook;
use shoal_node_agent::TaskError;
use shoal_node_core_host::task::{self, start};
use shoal_raft_objects::Task;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The end of a failed hook's output that its error quotes.
const OUTPUT_BYTES_MAX: usize = 400;
const EXIT_POLL: Duration = Duration::from_millis(20);

/// A failure stops the container, and fails the task.
pub(crate) async fn post_start(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    let Some(hooks) = task.spec.hooks() else {
        return Ok(());
    };
    let deadline = start::progress_deadline(&task.service.labels, &task.spec);
    let limit = Some(deadline.unwrap_or(start::DEADLINE_DEFAULT)).filter(|limit| !limit.is_zero());
    match run_all(runner, task, "post_start", &hooks.post_start, limit).await {
        // The exit of the container itself says more than the hook that it has cut short.
        Err(error) if is_running(runner, task).await => {
            end::shutdown(runner, task).await?;
            Err(fatal(error))
        }
        _ => Ok(()),
    }
}

/// A failure does not prevent the stop. The container still gets its whole grace period afterwards.
pub(crate) async fn pre_stop(runner: &TaskRunner, task: &Task) {
    let Some(hooks) = task.spec.hooks().filter(|hooks| !hooks.pre_stop.is_empty()) else {
        return;
    };
    let limit = Duration::from_secs(task::grace_seconds(task).unsigned_abs().max(1));
    if is_running(runner, task).await
        && let Err(error) = run_all(runner, task, "pre_stop", &hooks.pre_stop, Some(limit)).await
    {
        // The output may hold secrets.
        let error = error.split(start::HOOK_OUTPUT).next().unwrap_or_default();
        tracing::warn!(task = %task.id, error, "could not complete a hook; stopping the task anyway");
    }
}

async fn is_running(runner: &TaskRunner, task: &Task) -> bool {
    let container = runner.inspect(task).await;
    container.is_ok_and(|container| container.state.running)
}

/// Runs them in order, until one fails. `limit` is for all together.
async fn run_all(
    runner: &TaskRunner,
    task: &Task,
    key: &str,
    hooks: &[Hook],
    limit: Option<Duration>,
) -> Result<(), String> {
    let all = async {
        for (index, hook) in hooks.iter().enumerate() {
            let ended = run(runner, task, hook).await;
            ended.map_err(|why| format!("the hook {key}[{index}] {why}"))?;
        }
        Ok(())
    };
    let Some(limit) = limit else { return all.await };
    let late = |_| {
        let limit = durations::format(limit);
        Err(format!("the {key} hooks did not end within {limit}"))
    };
    tokio::time::timeout(limit, all).await.unwrap_or_else(late)
}

async fn run(runner: &TaskRunner, task: &Task, hook: &Hook) -> Result<(), String> {
    let request = ExecCreateRequest {
        cmd: hook.command.clone().into(),
        env: hook.env.clone().into(),
        working_dir: hook.dir.clone(),
        user: hook.user.clone(),
        privileged: hook.privileged,
        attach_stdout: true,
        attach_stderr: true,
        ..ExecCreateRequest::default()
    };
    let execs = &runner.execs;
    let not_started = |error| format!("could not be started{}{error}", start::HOOK_OUTPUT);
    let id = execs.create(&task.name(), request).await.map_err(not_started)?;
    let attached = execs.start(&id, ExecStartRequest::default()).await;
    let output = last_output(attached.map_err(not_started)?.stream).await;
    loop {
        let exec = execs.inspect(&id).await;
        match exec.map_err(|error| format!("was lost: {error}"))?.exit_code {
            None => tokio::time::sleep(EXIT_POLL).await,
            Some(0) => return Ok(()),
            Some(code) if output.is_empty() => return Err(format!("exited with {code}")),
            Some(code) => return Err(format!("exited with {code}{}{output}", start::HOOK_OUTPUT)),
        }
    }
}

/// Reads an exec's frames to their end.
async fn last_output(mut frames: impl AsyncRead + Unpin) -> String {
    let mut last = Vec::new();
    while let Ok(header) = frames.read_u64().await {
        let mut frame = (&mut frames).take(u64::from(header as u32));
        if frame.read_to_end(&mut last).await.is_err() {
            break;
        }
        last.drain(..last.len().saturating_sub(OUTPUT_BYTES_MAX));
    }
    let text = String::from_utf8_lossy(&last);
    text.trim().replace(char::is_control, " ")
}
