//! How long a task may take to start, and what its health means until then.

use shoal_api_types::container::{Health, State};
use shoal_api_types::durations;
use shoal_api_types::labels::{PROGRESS_DEADLINE, ServiceOptions};
use shoal_raft_objects::labels::has_http_routes;
use shoal_raft_objects::service::RestartCondition;
use shoal_raft_objects::{Task, TaskSpec};
use std::collections::BTreeMap;
use std::time::Duration;

/// The start period of the service's health check is added.
pub const DEADLINE_DEFAULT: Duration = Duration::from_secs(10 * 60);
/// Separates the error of a hook from its output, which only those may read who see the hook's command.
pub const HOOK_OUTPUT: &str = "; the hook's output: ";
/// Docker's text in the `Status.Err` of a task.
pub const UNHEALTHY: &str = "dockerexec: unhealthy container";
/// Begins the error of a task that was stopped at its progress deadline.
pub const NEVER_HEALTHY: &str = "dockerexec: unhealthy container: its health check did not pass";
/// For a health check whose program the image lacks. An entrypoint may still install it.
const DEADLINE_WITHOUT_PROGRAM: Duration = Duration::from_secs(90);
/// What sh, bash and the runtime print then.
const MISSING: [&str; 3] = [": not found", ": command not found", "executable file not found"];
/// Of the last check's output, in a task's error.
const OUTPUT_CHARS_MAX: usize = 200;

/// The deadline of a service with these labels; zero if it has none.
pub fn progress_deadline(labels: &BTreeMap<String, String>, spec: &TaskSpec) -> Result<Duration, String> {
    let Some(value) = labels.get(PROGRESS_DEADLINE) else {
        let check = spec
            .container_spec
            .as_ref()
            .and_then(|it| it.healthcheck.as_ref());
        let start_period = check.map_or(0, |check| check.start_period);
        return Ok(DEADLINE_DEFAULT + Duration::from_nanos(start_period.max(0).unsigned_abs()));
    };
    durations::parse(value).ok_or_else(|| {
        format!(
            "invalid label {PROGRESS_DEADLINE}={value}: it should be a duration such as 90s or 15m, or 0 for no deadline"
        )
    })
}

/// Docker's text for a task whose program has failed.
pub fn exit_error(code: impl Into<i64>, error: Option<String>) -> String {
    let detail = error.map_or_else(String::new, |error| format!(": {error}"));
    format!("task: non-zero exit ({}){detail}", code.into())
}

/// Judges a started container that has run for `age` and was not healthy so far. `None` means to keep waiting.
pub fn judge(task: &Task, is_database: bool, state: &State, age: Duration) -> Option<Result<(), String>> {
    let Some(health) = state.health.as_ref() else {
        return Some(Ok(()));
    };
    // Compose stops no container for its health, and a first start that is cut short can leave half a database.
    let is_compose = ServiceOptions::of(&task.service.labels).compose;
    let is_job = task.job_iteration.is_some();
    let policy = task.spec.restart_policy.clone().unwrap_or_default();
    let may_complete = is_job || !matches!(policy.condition(), RestartCondition::Any) || may_be_seed(task);
    match (health.status.as_str(), state.running, state.exit_code) {
        ("healthy" | "none", ..) => Some(Ok(())),
        // A migration often has the image, and so the health check, of a server.
        (_, false, 0) if is_compose && may_complete => Some(Ok(())),
        // The engine shows every container that has exited as unhealthy.
        ("unhealthy", false, 0) => Some(Err(UNHEALTHY.into())),
        (_, false, code) => Some(Err(exit_error(code, None))),
        // A database may be in its crash recovery.
        ("unhealthy", ..) if !is_compose && (is_job || !is_database) => Some(Err(UNHEALTHY.into())),
        ("unhealthy", ..) if !is_job => {
            let limit = health_deadline(task, health);
            (!limit.is_zero() && age >= limit).then(|| {
                let (limit, result) = (durations::format(limit), last_result(health));
                Err(format!(
                    "{NEVER_HEALTHY} within {limit} ({PROGRESS_DEADLINE}); {result}"
                ))
            })
        }
        _ => None,
    }
}

/// Its file says nothing that only a server needs: the health check is the image's.
fn may_be_seed(task: &Task) -> bool {
    let container = task.spec.container_spec.as_ref();
    task.spec.restart_policy.is_none()
        && container.is_some_and(|container| container.healthcheck.is_none())
        && task.ports.is_empty()
        && !has_http_routes(&task.service.labels)
}

/// Says why [`judge`] keeps waiting for a task that is unhealthy, and for how long.
pub fn delay(task: &Task, state: &State) -> Option<String> {
    let health = state.health.as_ref();
    let health = health.filter(|it| it.status == "unhealthy" && task.job_iteration.is_none())?;
    let deadline = match health_deadline(task, health) {
        Duration::ZERO => String::new(),
        limit => format!(", and has {} ({PROGRESS_DEADLINE})", durations::format(limit)),
    };
    Some(format!("not healthy yet{deadline}; {}", last_result(health)))
}

fn health_deadline(task: &Task, health: &Health) -> Duration {
    let last = health.log.last();
    let lacks_program = last.is_some_and(|result| MISSING.iter().any(|text| result.output.contains(text)));
    match lacks_program && !task.service.labels.contains_key(PROGRESS_DEADLINE) {
        true => DEADLINE_WITHOUT_PROGRAM,
        false => progress_deadline(&task.service.labels, &task.spec).unwrap_or(DEADLINE_DEFAULT),
    }
}

/// It ends the text, and its first words mark what only some roles may read.
fn last_result(health: &Health) -> String {
    let last = health.log.last();
    let words = last.iter().flat_map(|result| result.output.split_whitespace());
    let output = words.collect::<Vec<_>>().join(" ");
    format!(
        "the last check exited with {}: {:?}",
        last.map_or(0, |result| result.exit_code),
        output.chars().take(OUTPUT_CHARS_MAX).collect::<String>(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};
    use shoal_api_types::labels::COMPOSE;

    fn task(labels: &[(&str, &str)]) -> Task {
        let mut task = Task::default();
        let labels = labels
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()));
        task.service.labels.extend(labels);
        task
    }

    fn unhealthy(task: &Task, exit: Option<i64>, seconds: u64) -> Option<Result<(), String>> {
        let state = json!({
            "Running": exit.is_none(), "ExitCode": exit.unwrap_or(0),
            "Health": {"Status": "unhealthy", "Log": [{"ExitCode": 1, "Output": "no\nresponse\n"}]},
        });
        judge(
            task,
            false,
            &from_value(state).unwrap(),
            Duration::from_secs(seconds),
        )
    }

    #[test]
    fn a_compose_task_has_until_its_deadline() {
        assert_eq!(unhealthy(&task(&[]), None, 1), Some(Err(UNHEALTHY.into())));
        let compose = task(&[(COMPOSE, "true")]);
        assert_eq!(unhealthy(&compose, None, 599), None);
        let error = unhealthy(&compose, None, 600).unwrap().unwrap_err();
        assert!(
            error.starts_with(NEVER_HEALTHY) && error.ends_with("1: \"no response\""),
            "{error}"
        );
        let unlimited = task(&[(COMPOSE, "true"), (PROGRESS_DEADLINE, "0")]);
        assert_eq!(unhealthy(&unlimited, None, 9999), None);
        assert!(unhealthy(&compose, Some(3), 1).unwrap().is_err());
        assert!(unhealthy(&compose, Some(0), 1).unwrap().is_err());
    }

    #[test]
    fn a_task_with_data_has_until_its_deadline() {
        let state = from_value(json!({"Running": true, "Health": {"Status": "unhealthy"}})).unwrap();
        assert_eq!(judge(&task(&[]), true, &state, Duration::from_secs(599)), None);
        assert!(
            judge(&task(&[]), true, &state, DEADLINE_DEFAULT)
                .unwrap()
                .is_err()
        );
    }

    #[test]
    fn a_check_without_its_program_fails_early() {
        let log = json!([{"ExitCode": 1, "Output": "/bin/sh: curl: not found\n"}]);
        let state = json!({"Running": true, "Health": {"Status": "unhealthy", "Log": log}});
        let (state, age) = (from_value(state).unwrap(), DEADLINE_WITHOUT_PROGRAM);
        let verdict = judge(&task(&[(COMPOSE, "true")]), false, &state, age);
        assert!(verdict.unwrap().unwrap_err().contains("curl: not found"));
        assert_eq!(
            delay(&task(&[(COMPOSE, "true")]), &state).unwrap(),
            format!(
                "not healthy yet, and has 1m30s ({PROGRESS_DEADLINE}); \
                 the last check exited with 1: \"/bin/sh: curl: not found\""
            )
        );
        let patient = task(&[(COMPOSE, "true"), (PROGRESS_DEADLINE, "1h")]);
        assert_eq!(judge(&patient, false, &state, age), None);
    }

    #[test]
    fn a_seed_may_end_before_the_check_of_its_image_passes() {
        let mut seed = task(&[(COMPOSE, "true")]);
        std::sync::Arc::make_mut(&mut seed.spec).container_spec = Some(Default::default());
        assert_eq!(unhealthy(&seed, Some(0), 1), Some(Ok(())));
        assert!(unhealthy(&seed, Some(1), 1).unwrap().is_err());
        seed.ports.push(Default::default());
        assert!(unhealthy(&seed, Some(0), 1).unwrap().is_err());
    }

    #[test]
    fn a_compose_job_is_judged_by_its_exit() {
        let mut job = task(&[(COMPOSE, "true")]);
        job.job_iteration = Some(0);
        assert_eq!(unhealthy(&job, None, 9999), None);
        assert_eq!(unhealthy(&job, Some(0), 1), Some(Ok(())));
        assert!(unhealthy(&job, Some(1), 1).unwrap().is_err());
    }
}
