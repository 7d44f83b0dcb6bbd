//! Waiting until a service is as its spec says: every task made from the present spec, running, and watched for as long as an
//! update watches it. A job is done when all of its tasks are complete.

use super::explain;
use crate::json::JsonExt;
use crate::leaf::Session;
use anyhow::{Result, anyhow, bail};
use serde_json::{Value as Json, json};
use shoal_api_client::query;
use shoal_api_types::labels::{HTTP_HOST, HTTP_PORT};
use shoal_node_core_host::task::routed_port;
use shoal_node_core_schedule::{cron, depends};
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

const LOOK_EVERY: Duration = Duration::from_millis(100);
const PENDING_HINT_DELAY: Duration = Duration::from_secs(3);
const PORT_HINT_DELAY: Duration = Duration::from_secs(15);

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Goes,
    Done,
    /// Why it will not come about.
    Failed(String),
}

/// With a bar where there is a terminal. `rollback`: going back is what was asked for.
pub async fn converge(s: &Session, id: &str, quiet: bool, rollback: bool) -> Result<()> {
    let terminal = std::io::stdout().is_terminal() && !quiet;
    // Lists leave out plugins by default.
    let runtimes = ["container", "plugin"];
    let filters = json!({"id": [id], "runtime": runtimes}).to_string();
    let services = query("/services", &[("status", "true"), ("filters", &filters)]);
    let filters = json!({"service": [id], "_up-to-date": ["true"], "runtime": runtimes}).to_string();
    let tasks = query("/tasks", &[("filters", &filters)]);
    let mut failed_before = false;
    let mut held = String::new();
    let mut pending_at = (!quiet).then(|| Instant::now() + PENDING_HINT_DELAY);
    let mut hint_at = (!quiet).then(|| Instant::now() + PORT_HINT_DELAY);
    let clear = if terminal { "\r\x1b[2K" } else { "" };
    loop {
        let found: Vec<Json> = s.client.get(&services).await?;
        let service = found.first().ok_or_else(|| anyhow!("service {id} was removed"))?;
        let has_label = |key: &str| !service["Spec"]["Labels"][key].is_null();
        if has_label(cron::LABEL) && !service["JobStatus"].is_null() {
            let last = explain::fetch(s, id).await?.runs.pop();
            if let Some(run) = last.filter(|run| !quiet && run.ended_at.is_none()) {
                println!("Job scheduled. Run {} is under way.", run.iteration);
            } else if !quiet {
                println!(
                    "Job scheduled. To run it now: shoal service run {}",
                    service["Spec"]["Name"].text()
                );
            }
            return Ok(());
        }
        let tasks: Vec<Json> = s.client.get(&tasks).await?;
        if has_label(depends::LABEL) {
            let found = explain::fetch(s, id).await?;
            if let Some(why) = explain::dependency_failure(&found) {
                print!("{clear}");
                std::io::stdout().flush()?;
                bail!("{why}");
            }
            if !quiet && !found.held.is_empty() && found.held != held {
                println!("{clear}{}", found.held);
            }
            held = found.held;
        }
        if has_label(HTTP_HOST)
            && tasks.iter().any(|task| task["Status"]["State"] == "starting")
            && hint_at.take_if(|at| *at <= Instant::now()).is_some()
        {
            println!(
                "{clear}waiting for a task to be ready on its HTTP port ({HTTP_PORT}): see `shoal service explain {id}`"
            );
        }
        let mut statuses = tasks.iter().map(|task| &task["Status"]);
        if let Some(status) =
            statuses.find(|status| status["State"] == "pending" && !status["Err"].text().is_empty())
            && pending_at.take_if(|at| *at <= Instant::now()).is_some()
        {
            println!(
                "{clear}waiting: {}; see `shoal service explain {id}`",
                status["Err"].text()
            );
        }
        let (done, wanted) = count(service, &tasks);
        if terminal {
            let share = (done.min(wanted) * 50).checked_div(wanted).unwrap_or(50);
            let filled = usize::try_from(share).unwrap_or(50);
            print!(
                "\r\x1b[2Koverall progress: {done} out of {wanted} tasks [{}>{}]",
                "=".repeat(filled),
                " ".repeat(50 - filled)
            );
            std::io::stdout().flush()?;
        }
        let updating = matches!(
            service["UpdateStatus"]["State"].as_str(),
            Some("updating" | "rollback_started")
        );
        let failure = super::exhausted::failure(service, &tasks, done, wanted)
            .or_else(|| unreachable_port(&tasks))
            .filter(|_| !updating);
        // The service and its tasks are read at different moments, so the failure counts when it is seen twice.
        let seen_before = std::mem::replace(&mut failed_before, failure.is_some());
        let verdict = match (judge(service, done, wanted, rollback), failure) {
            (Verdict::Failed(why), _) => Verdict::Failed(why),
            (_, Some(why)) if seen_before => Verdict::Failed(why),
            (_, Some(_)) => Verdict::Goes,
            (verdict, None) => verdict,
        };
        if terminal && verdict != Verdict::Goes {
            println!();
        }
        match verdict {
            Verdict::Goes => tokio::time::sleep(LOOK_EVERY).await,
            Verdict::Failed(why) => bail!("{why}"),
            Verdict::Done => {
                if !quiet {
                    println!("verify: Service {id} converged");
                }
                return Ok(());
            }
        }
    }
}

fn unreachable_port(tasks: &[Json]) -> Option<String> {
    let wanted = tasks.iter().filter(|task| task["DesiredState"] == "running");
    let mut errors = wanted.map(|task| task["Status"]["Err"].text());
    let error = errors.find(|error| error.starts_with(routed_port::UNREACHABLE))?;
    Some(format!("a task is not ready: {error}"))
}

/// How many tasks are as they should be, and how many should. `tasks` are those of the present spec.
fn count(service: &Json, tasks: &[Json]) -> (u64, u64) {
    let mode = &service["Spec"]["Mode"];
    let number = |value: &Json| value.as_u64().unwrap_or(0);
    let status = &service["ServiceStatus"];
    let (completed, wanted) = (number(&status["CompletedTasks"]), number(&status["DesiredTasks"]));
    if !mode["ReplicatedJob"].is_null() {
        return (completed, number(&mode["ReplicatedJob"]["TotalCompletions"]));
    }
    if !mode["GlobalJob"].is_null() {
        // Nothing is wanted before the first task was made either.
        return (completed, (completed + wanted).max(1));
    }
    let runs = |task: &&Json| task["Status"]["State"] == "running" && task["DesiredState"] == "running";
    (tasks.iter().filter(runs).count() as u64, wanted)
}

fn judge(service: &Json, done: u64, wanted: u64, rollback: bool) -> Verdict {
    let update = &service["UpdateStatus"];
    let message = update["Message"].text();
    match update["State"].text() {
        "paused" => Verdict::Failed(format!("service update paused: {message}")),
        "rollback_paused" => Verdict::Failed(format!("service rollback paused: {message}")),
        "rollback_completed" if !rollback => Verdict::Failed(format!("service rolled back: {message}")),
        "updating" | "rollback_started" => Verdict::Goes,
        _ if done >= wanted => Verdict::Done,
        _ => Verdict::Goes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(mode: Json, update: &str, desired: u64, completed: u64) -> Json {
        json!({
            "Spec": {"Mode": mode}, "UpdateStatus": {"State": update, "Message": "why"},
            "ServiceStatus": {"RunningTasks": 3, "DesiredTasks": desired, "CompletedTasks": completed}
        })
    }

    fn verdict(service: &Json, running: usize, rollback: bool) -> Verdict {
        let task = json!({"Status": {"State": "running"}, "DesiredState": "running"});
        let (done, wanted) = count(service, &vec![task; running]);
        judge(service, done, wanted, rollback)
    }

    #[test]
    fn running_tasks_of_an_older_spec_do_not_count() {
        let replicated = json!({"Replicated": {"Replicas": 3}});
        // The update has not begun yet.
        let fresh = service(replicated.clone(), "", 3, 0);
        assert_eq!(verdict(&fresh, 0, false), Verdict::Goes);
        assert_eq!(verdict(&fresh, 3, false), Verdict::Done);
        // All run, and are watched.
        assert_eq!(
            verdict(&service(replicated, "updating", 3, 0), 3, false),
            Verdict::Goes
        );
    }

    #[test]
    fn a_release_that_fails_is_a_failure() {
        let at = |state| service(json!({"Replicated": {"Replicas": 3}}), state, 3, 0);
        assert_eq!(
            verdict(&at("paused"), 3, false),
            Verdict::Failed("service update paused: why".into())
        );
        assert_eq!(
            verdict(&at("rollback_completed"), 3, false),
            Verdict::Failed("service rolled back: why".into())
        );
        assert_eq!(verdict(&at("rollback_completed"), 3, true), Verdict::Done);
    }

    #[test]
    fn jobs_are_done_when_complete() {
        let job = |completed| {
            let mode = json!({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 2}});
            service(mode, "", 1, completed)
        };
        assert_eq!(verdict(&job(1), 1, false), Verdict::Goes);
        assert_eq!(verdict(&job(2), 0, false), Verdict::Done);
        let each = |desired, completed| service(json!({"GlobalJob": {}}), "", desired, completed);
        assert_eq!(verdict(&each(0, 0), 0, false), Verdict::Goes);
        assert_eq!(verdict(&each(1, 1), 0, false), Verdict::Goes);
        assert_eq!(verdict(&each(0, 2), 0, false), Verdict::Done);
    }
}
