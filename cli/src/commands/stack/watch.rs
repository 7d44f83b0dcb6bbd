//! Shows each service's progress until all are ready, and explains failures.

use super::{api, logs};
use crate::commands::build::screen::Screen;
use crate::commands::build::view::Row;
use crate::leaf::Session;
use crate::terminal::colour::Colour;
use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use shoal_api_types::Timestamp;
use shoal_api_types::swarm::{Service, Task};
use shoal_node_core_compose::jobs;
use shoal_node_core_compose::progress::{Observation, State, Watched, observe};
use shoal_node_core_compose::status::text::{Cause, cause, names_task};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The node of a failed task may not respond.
const LOGS_TIMEOUT: Duration = Duration::from_secs(5);

pub async fn until_ready(
    s: &Session,
    m: &ArgMatches,
    stack: &str,
    mut watched: Vec<Watched>,
    quiet: bool,
) -> Result<()> {
    let began = Instant::now();
    let timeout = super::args::timeout(m);
    let mut screen = Screen::new(None, quiet);
    let mut printed = vec![String::new(); watched.len()];
    let width = watched.iter().map(|one| one.name.len()).max().unwrap_or(0);
    let seen = loop {
        let seen = api::retry(async || look(s, stack, &watched, began).await).await;
        let seen = seen.context("could not follow the rollout, which the cluster continues")?;
        observe(&mut watched, &seen);
        let rows: Vec<Row> = watched.iter().map(|one| row(one, width)).collect();
        if screen.can_redraw(rows.len()) {
            screen.replace(&rows);
        } else if !quiet {
            for (Row(_, line), last) in rows
                .into_iter()
                .zip(&mut printed)
                .filter(|(row, last)| row.1 != **last)
            {
                eprintln!("{line}");
                *last = line;
            }
        }
        if watched.iter().all(|one| one.state.is_final())
            || timeout.is_some_and(|timeout| began.elapsed() >= timeout)
        {
            break seen;
        }
        // Large stacks are polled less often.
        tokio::time::sleep(api::POLL_INTERVAL + Duration::from_micros(200) * seen.tasks.len() as u32).await;
    };
    let mut report = String::new();
    for one in watched.iter().filter(|one| one.state != State::Ready) {
        let late = if one.state.is_final() { "" } else { "timed out at " };
        report += &format!("\n  {}: {late}{}", one.name, one.text);
        let service = seen.services.iter().find(|service| service.spec.name == one.name);
        if let Some(service) = service.filter(|_| !matches!(one.state, State::Held | State::Waiting)) {
            report += &evidence(s, stack, service, &one.text).await.unwrap_or_default();
        }
    }
    for one in watched.iter().filter(|one| one.state == State::Ready) {
        if let Some(attempts) = one.failed_attempts() {
            eprintln!(
                "warning: {}: {}",
                one.name,
                attempts.replace(char::is_control, " ")
            );
        }
    }
    if !report.is_empty() {
        bail!("stack {stack} failed:{report}");
    }
    Ok(())
}

/// Waits until no running job would be interrupted by stopping the tasks of the services `stopped`.
pub async fn until_jobs_end(
    s: &Session,
    m: &ArgMatches,
    stack: &str,
    stopped: &BTreeSet<String>,
) -> Result<()> {
    let (began, mut announced) = (Instant::now(), String::new());
    while !stopped.is_empty() {
        let look = async || {
            tokio::try_join!(
                api::objects(s, "/services", stack),
                api::objects(s, "/tasks", stack)
            )
        };
        let (services, tasks): (Vec<Service>, Vec<Task>) = api::retry(look).await?;
        let Some(job) = jobs::endangered(&services, &tasks, stopped) else {
            break;
        };
        let name = &job.spec.name;
        if super::args::timeout(m).is_some_and(|timeout| began.elapsed() >= timeout) {
            bail!(
                "the job {name} is still running: repeat the command when it has ended, or end it with `shoal service rm {name}`"
            );
        }
        if announced != *name {
            eprintln!("waiting for the running job {name} to end; `shoal service rm {name}` ends it");
            announced.clone_from(name);
        }
        tokio::time::sleep(api::POLL_INTERVAL).await;
    }
    Ok(())
}

async fn look(s: &Session, stack: &str, watched: &[Watched], began: Instant) -> Result<Observation> {
    // Tasks first: after a rollback the old ones are up to date again, which only the service reveals.
    let tasks = api::up_to_date_tasks(s, stack).await?;
    let services: Vec<Service> = api::objects(s, "/services?status=true", stack).await?;
    let mut explanations = Vec::new();
    for service in services
        .iter()
        .filter(|service| watched.iter().any(|one| one.needs_explanation(service)))
    {
        explanations.push(s.client.get(&format!("/services/{}/explain", service.id)).await?);
    }
    let now = Timestamp::from_unix_nanos(time::OffsetDateTime::now_utc().unix_timestamp_nanos());
    Ok(Observation {
        services,
        tasks,
        explanations,
        elapsed: began.elapsed(),
        now,
    })
}

fn row(one: &Watched, width: usize) -> Row {
    let (colour, mark) = match one.state {
        State::Waiting => (Colour::Faint, '·'),
        State::Starting => (Colour::Cyan, '·'),
        State::Crashing => (Colour::Yellow, '·'),
        State::Ready => (Colour::Green, '✓'),
        State::Held => (Colour::Yellow, '✗'),
        State::Failed => (Colour::Red, '✗'),
    };
    Row(
        colour,
        format!(
            "{mark} {:width$}  {}",
            one.name,
            one.text.replace(char::is_control, " ")
        ),
    )
}

/// The error and the last output of the newest task that started and is not well.
async fn evidence(s: &Session, stack: &str, service: &Service, reason: &str) -> Option<String> {
    let tasks: Vec<Task> = api::objects(s, "/tasks", stack).await.ok()?;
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
    if let Ok(Some(output)) = tokio::time::timeout(LOGS_TIMEOUT, failed_probe(s, task)).await {
        text += &format!("\n    health check: {output}");
    }
    if task.status.state != "rejected" && !task.node_id.is_empty() {
        match tokio::time::timeout(LOGS_TIMEOUT, logs::last_lines(s, task))
            .await
            .context("timed out")
            .flatten()
        {
            Ok(lines) => text.extend(lines.iter().map(|line| format!("\n    | {line}"))),
            Err(why) => text += &format!("\n    could not read the log of task {}: {why}", task.id),
        }
    }
    Some(text)
}

async fn failed_probe(s: &Session, task: &Task) -> Option<String> {
    let container = task
        .status
        .container_status
        .as_ref()
        .filter(|_| matches!(cause(&task.status.err), Cause::Unhealthy | Cause::NeverHealthy))?;
    let found: serde_json::Value = s
        .client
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
