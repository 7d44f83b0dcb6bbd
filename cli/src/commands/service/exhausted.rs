//! Replicas that have ended and that their restart policy does not replace: waiting for them would never end.

use crate::json::JsonExt;
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// Why the service will not converge, once nothing of it is in progress any more. `tasks` are those of the present spec; `done` of
/// `wanted` are as they should be.
pub fn failure(service: &Json, tasks: &[Json], done: u64, wanted: u64) -> Option<String> {
    let policy = &service["Spec"]["TaskTemplate"]["RestartPolicy"];
    if policy["Condition"] != "none" && policy["MaxAttempts"].as_u64().unwrap_or(0) == 0 {
        return None;
    }
    let mode = &service["Spec"]["Mode"];
    let (replicated_job, global_job) = (!mode["ReplicatedJob"].is_null(), !mode["GlobalJob"].is_null());
    let job = replicated_job || global_job;
    let mut replicas: BTreeMap<(u64, &str), Vec<&Json>> = BTreeMap::new();
    for task in tasks {
        let this_run = !job || task["JobIteration"]["Index"] == service["JobStatus"]["JobIteration"]["Index"];
        if this_run && task["DesiredState"] != "remove" {
            let slot = task["Slot"].as_u64().unwrap_or(0);
            let node = task["NodeID"].as_str().filter(|_| slot == 0).unwrap_or_default();
            replicas.entry((slot, node)).or_default().push(task);
        }
    }
    let goal = if job { "complete" } else { "running" };
    let mut exhausted = Vec::new();
    for tasks in replicas.values() {
        let is_wanted = |task: &Json| task["DesiredState"] != "shutdown";
        if tasks
            .iter()
            .any(|task| state(task) == goal && (job || is_wanted(task)))
        {
            continue;
        }
        if tasks.iter().any(|task| is_wanted(task)) {
            return None;
        }
        // A task that the managers stopped leaves a gap only in a replicated job, which never uses a slot twice.
        let ended =
            |task: &&&Json| replicated_job || matches!(state(task), "failed" | "rejected" | "complete");
        exhausted.extend(
            tasks
                .iter()
                .filter(ended)
                .max_by_key(|task| task["Version"]["Index"].as_u64()),
        );
    }
    let last: &Json = exhausted.last().copied()?;
    let count = exhausted.len() as u64;
    // A global job does not count an exhausted node as wanted.
    if !global_job && (done >= wanted || done + count < wanted) {
        return None;
    }
    let why = last["Status"]["Err"].as_str().filter(|error| !error.is_empty());
    Some(format!(
        "{} failed: {count} of {} tasks ended, and the restart policy allows no further attempt: {}",
        if job { "job" } else { "service" },
        done + count,
        why.unwrap_or(state(last))
    ))
}

fn state(task: &Json) -> &str {
    task["Status"]["State"].text()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn service(mode: &str, attempts: u64) -> Json {
        json!({
            "Spec": {"Mode": {mode: {}}, "TaskTemplate": {"RestartPolicy": {"MaxAttempts": attempts}}},
            "JobStatus": {"JobIteration": {"Index": 1}},
        })
    }

    fn task(slot: u64, desired: &str, state: &str) -> Json {
        json!({"Slot": slot, "DesiredState": desired, "Status": {"State": state}, "JobIteration": {"Index": 1}})
    }

    #[test]
    fn a_job_fails_once_nothing_is_left_to_try() {
        let job = service("ReplicatedJob", 1);
        let (failed, complete) = (task(1, "shutdown", "failed"), task(2, "complete", "complete"));
        let fails = |tasks: &[&Json], done| {
            let tasks: Vec<Json> = tasks.iter().copied().cloned().collect();
            failure(&job, &tasks, done, 2).is_some()
        };
        assert!(fails(&[&failed, &complete], 1));
        assert!(!fails(&[&failed], 0), "slot 2 has not begun");
        assert!(!fails(&[&failed, &task(2, "complete", "running")], 0));
        assert!(!fails(&[&failed, &task(1, "ready", "ready"), &complete], 1));
        let mut earlier = failed.clone();
        earlier["JobIteration"]["Index"] = json!(0);
        assert!(!fails(&[&earlier, &complete], 1));
        assert!(failure(&service("ReplicatedJob", 0), &[failed], 0, 1).is_none());
    }

    #[test]
    fn one_failed_node_fails_a_global_job() {
        let mut tasks = [task(0, "shutdown", "failed"), task(0, "complete", "complete")];
        tasks[0]["NodeID"] = json!("a");
        assert!(failure(&service("GlobalJob", 1), &tasks, 1, 1).is_some());
        // A drained node's task has not failed.
        tasks[0]["Status"]["State"] = json!("shutdown");
        assert!(failure(&service("GlobalJob", 1), &tasks, 1, 1).is_none());
    }

    #[test]
    fn a_service_fails_when_a_replica_stays_down() {
        let tasks = [task(1, "shutdown", "failed"), task(2, "running", "running")];
        assert!(failure(&service("Replicated", 1), &tasks, 1, 2).is_some());
        assert!(failure(&service("Replicated", 1), &tasks, 1, 1).is_none());
    }
}
