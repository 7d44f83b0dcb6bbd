//! `deploy`, and the older keys with the same meaning, over which it takes precedence.

use super::{Project, typed, unless_empty};
use crate::reader::Entry;
use serde_json::{Value as Json, json};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_schedule::cron;

/// The kernel's default, in microseconds.
const CPU_PERIOD: f64 = 100_000.0;

pub(super) fn translate(project: &Project<'_>, key: &str, service: &Entry<'_>) -> ServiceSpec {
    let deploy = service.get("deploy");
    let labels = project.labels(&deploy);
    let given = deploy
        .get("mode")
        .one_of(&["replicated", "global", "replicated-job", "global-job"]);
    let declared_job = given.is_some_and(|mode| mode.ends_with("-job"));
    let job = declared_job || project.awaited.contains(key) || labels.get(cron::LABEL).is_some();
    let global = given.is_some_and(|mode| mode.starts_with("global"));
    let replicas = deploy.get("replicas").count().or(service.get("scale").count());
    if global {
        service.refuse_keys(
            "deploy.replicas scale",
            "a global service has one task on each node: remove this or deploy.mode",
        );
    }
    if replicas == Some(0) && labels.get(cron::LABEL).is_some() {
        service.refuse_keys(
            "deploy.replicas scale",
            "a scheduled job with 0 replicas would run nothing: remove this, as no task runs between the scheduled times, or \
             pause the schedule with shoal.cron=off",
        );
    }
    let mode = match (global, job) {
        (false, false) => json!({"Replicated": {"Replicas": replicas}}),
        (false, true) => {
            json!({"ReplicatedJob": {"MaxConcurrent": replicas.map(|n| n.max(1)), "TotalCompletions": replicas}})
        }
        (true, false) => json!({"Global": {}}),
        (true, true) => json!({"GlobalJob": {}}),
    };
    let mut restart = restart_policy(service);
    if job && !declared_job && restart.is_null() {
        // Compose runs it once, too.
        restart = json!({"Condition": "none"});
    }
    if job {
        deploy.skip_keys("update_config rollback_config", "a job has no rolling update");
    }
    let update = |key| {
        Some(deploy.get(key))
            .filter(|config| config.is_set() && !job)
            .map(|config| update_config(&config))
    };
    let spec = json!({
        "Name": crate::service_name(project.name, key),
        "Labels": labels,
        "Mode": mode,
        "UpdateConfig": update("update_config"),
        "RollbackConfig": update("rollback_config"),
        "TaskTemplate": {"RestartPolicy": restart, "Resources": resources(service), "Placement": placement(service)},
    });
    typed(&deploy, spec)
}

fn restart_policy(service: &Entry<'_>) -> Json {
    let short = service
        .get("restart")
        .parse("no, always, unless-stopped or on-failure[:COUNT]", |text| {
            Some(match text.split_once(':').unwrap_or((text, "0")) {
                ("no" | "false", _) => json!({"Condition": "none"}),
                ("always" | "unless-stopped", _) => json!({"Condition": "any"}),
                ("on-failure", count) => {
                    json!({"Condition": "on-failure", "MaxAttempts": count.parse::<u64>().ok()?})
                }
                _ => return None,
            })
        });
    let policy = service.at("deploy.restart_policy");
    if !policy.is_set() {
        return short.unwrap_or_default();
    }
    let condition = policy
        .get("condition")
        .parse("none, on-failure or any", |word| match word {
            "none" | "no" => Some("none"),
            "any" | "always" | "unless-stopped" => Some("any"),
            "on-failure" => Some(word),
            _ => None,
        });
    // Both spell one policy, so `restart` supplies what the other leaves out.
    let short = short.unwrap_or_default();
    let condition = condition.or(short["Condition"].as_str());
    let attempts = short["MaxAttempts"]
        .as_u64()
        .filter(|count| *count > 0 && condition == Some("on-failure"));
    json!({
        "Condition": condition,
        "Delay": policy.get("delay").nanoseconds(),
        "MaxAttempts": policy.get("max_attempts").count().or(attempts),
        "Window": policy.get("window").nanoseconds(),
    })
}

fn update_config(config: &Entry<'_>) -> Json {
    json!({
        "Parallelism": config.get("parallelism").count().unwrap_or(1),
        "Delay": config.get("delay").nanoseconds(),
        "FailureAction": config.get("failure_action").one_of(&["pause", "continue", "rollback"]),
        "Monitor": config.get("monitor").nanoseconds(),
        "MaxFailureRatio": config.get("max_failure_ratio").decimal(),
        "Order": config.get("order").one_of(&["stop-first", "start-first"]),
    })
}

fn resources(service: &Entry<'_>) -> Json {
    let limits = service.at("deploy.resources.limits");
    let reserved = service.at("deploy.resources.reservations");
    let nano = |cpus: f64| (cpus * 1e9).round() as i64;
    let positive = |key| service.get(key).decimal().filter(|n| *n > 0.0);
    let quota = positive("cpu_quota").map(|quota| quota / positive("cpu_period").unwrap_or(CPU_PERIOD));
    if quota.is_none() {
        service.skip_keys("cpu_period", "there is no cpu_quota");
    }
    let memory = limits.get("memory").bytes().or(service.get("mem_limit").bytes());
    let generic = |resource: &Entry<'_>| {
        let spec = resource.get("discrete_resource_spec");
        json!({"DiscreteResourceSpec": {"Kind": spec.get("kind").text(), "Value": spec.get("value").integer()}})
    };
    json!({
        "Limits": unless_empty(json!({
            "NanoCPUs": limits.get("cpus").decimal().or(positive("cpus")).or(quota).map(nano),
            "MemoryBytes": memory,
            "Pids": limits.get("pids").integer().or(service.get("pids_limit").integer()),
        })),
        "Reservations": unless_empty(json!({
            "NanoCPUs": reserved.get("cpus").decimal().map(nano),
            "MemoryBytes": reserved.get("memory").bytes().or(service.get("mem_reservation").bytes()),
            "GenericResources": reserved.get("generic_resources").items().iter().map(generic).collect::<Json>(),
        })),
        "SwapBytes": swap(&service.get("memswap_limit"), memory),
        "MemorySwappiness": service.get("mem_swappiness").integer(),
    })
}

/// Compose limits memory and swap together, a service swap alone.
fn swap(limit: &Entry<'_>, memory: Option<i64>) -> Option<i64> {
    match (limit.bytes()?, memory) {
        (-1, _) => memory.map(|_| -1),
        (total, Some(memory)) if total >= memory => Some(total.saturating_sub(memory)),
        _ => {
            limit.refuse("includes the memory: set a mem_limit that is not larger");
            None
        }
    }
}

fn placement(service: &Entry<'_>) -> Json {
    let placement = service.at("deploy.placement");
    let spread =
        |preference: &Entry<'_>| json!({"Spread": {"SpreadDescriptor": preference.get("spread").text()}});
    let platform = service.get("platform").text().map(|text| {
        let architecture = text.split('/').nth(1).or((text != "linux").then_some(text));
        json!([{"OS": text.split_once('/').map_or("linux", |(os, _)| os), "Architecture": architecture}])
    });
    json!({
        "Constraints": placement.get("constraints").texts(),
        "Preferences": placement.get("preferences").items().iter().map(spread).collect::<Json>(),
        "MaxReplicas": placement.get("max_replicas_per_node").count(),
        "Platforms": platform,
    })
}
