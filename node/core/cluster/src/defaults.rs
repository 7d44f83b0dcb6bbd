//! What a service gets where its spec says nothing. Written into the spec when it is stored, as Docker does: clients rely on
//! a mode with its counts, and on words where there is a choice. Specs that were stored without are completed when they are
//! read.

use shoal_api_types::mount::MountType;
use shoal_raft_objects::service::{ReplicatedJob, ReplicatedMode};
use shoal_raft_objects::{PortConfig, ServiceMode, ServiceSpec, TaskSpec, UpdateConfig};

pub fn complete(spec: &mut ServiceSpec) {
    complete_task(&mut spec.task_template);
    mode(&mut spec.mode);
    let configs = [&mut spec.update_config, &mut spec.rollback_config];
    configs.into_iter().flatten().for_each(update);
    if let Some(endpoint) = &mut spec.endpoint_spec {
        fill(&mut endpoint.mode, "vip");
        endpoint.ports.iter_mut().for_each(port);
    }
}

/// The part that tasks are made from.
pub fn complete_task(spec: &mut TaskSpec) {
    for mount in spec
        .container_spec
        .iter_mut()
        .flat_map(|container| &mut container.mounts)
    {
        if mount.kind == MountType::Unset {
            mount.kind = MountType::Bind;
        }
    }
    if let Some(policy) = &mut spec.restart_policy {
        fill(&mut policy.condition, "any");
        policy.max_attempts.get_or_insert(0);
    }
}

/// Also spells out the defaults that are never stored, for `service inspect`.
pub fn insert(spec: &mut ServiceSpec) {
    const SECOND: i64 = 1_000_000_000;
    for config in [&mut spec.update_config, &mut spec.rollback_config] {
        let config = config.get_or_insert_with(|| UpdateConfig {
            parallelism: 1,
            ..UpdateConfig::default()
        });
        if config.monitor == 0 {
            config.monitor = 5 * SECOND;
        }
    }
    let task = &mut spec.task_template;
    task.resources.get_or_insert_default();
    task.placement.get_or_insert_default();
    task.restart_policy
        .get_or_insert_default()
        .delay
        .get_or_insert(5 * SECOND);
    if let Some(container) = &mut task.container_spec {
        container.stop_grace_period.get_or_insert(10 * SECOND);
        container.dns_config.get_or_insert_default();
    }
    complete(spec);
}

fn mode(mode: &mut ServiceMode) {
    let others = mode.global.is_some() || mode.replicated_job.is_some() || mode.global_job.is_some();
    if !others {
        let ReplicatedMode { replicas } = mode.replicated.get_or_insert_default();
        replicas.get_or_insert(1);
    }
    if let Some(ReplicatedJob {
        max_concurrent,
        total_completions,
    }) = &mut mode.replicated_job
    {
        let at_once = *max_concurrent.get_or_insert(1);
        total_completions.get_or_insert(at_once);
    }
}

fn update(config: &mut UpdateConfig) {
    fill(&mut config.failure_action, "pause");
    fill(&mut config.order, "stop-first");
}

fn port(port: &mut PortConfig) {
    fill(&mut port.protocol, "tcp");
    fill(&mut port.publish_mode, "ingress");
}

fn fill(text: &mut String, default: &str) {
    if text.is_empty() {
        *text = default.to_owned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn completed(spec: Value) -> Value {
        let mut spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        complete(&mut spec);
        let again = spec.clone();
        complete(&mut spec);
        assert_eq!(spec, again);
        serde_json::to_value(spec).unwrap()
    }

    #[test]
    fn a_mode_has_its_counts() {
        for (given, full) in [
            (json!({}), json!({"Replicated": {"Replicas": 1}})),
            (json!({"Replicated": {}}), json!({"Replicated": {"Replicas": 1}})),
            (
                json!({"Replicated": {"Replicas": 0}}),
                json!({"Replicated": {"Replicas": 0}}),
            ),
            (json!({"Global": {}}), json!({"Global": {}})),
            (json!({"GlobalJob": {}}), json!({"GlobalJob": {}})),
            (
                json!({"ReplicatedJob": {}}),
                json!({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}),
            ),
            (
                json!({"ReplicatedJob": {"MaxConcurrent": 3}}),
                json!({"ReplicatedJob": {"MaxConcurrent": 3, "TotalCompletions": 3}}),
            ),
        ] {
            assert_eq!(completed(json!({"Mode": given}))["Mode"], full);
        }
    }

    #[test]
    fn choices_are_spelled_out_and_what_is_absent_stays_absent() {
        let spec = completed(json!({
            "UpdateConfig": {"Parallelism": 2},
            "EndpointSpec": {"Ports": [{"TargetPort": 80}]},
            "TaskTemplate": {"RestartPolicy": {"MaxAttempts": 3}}
        }));
        assert_eq!(spec["UpdateConfig"]["FailureAction"], "pause");
        assert_eq!(spec["UpdateConfig"]["Order"], "stop-first");
        assert_eq!(spec["EndpointSpec"]["Mode"], "vip");
        let port = &spec["EndpointSpec"]["Ports"][0];
        assert_eq!(
            (&port["Protocol"], &port["PublishMode"]),
            (&json!("tcp"), &json!("ingress"))
        );
        let restart = json!({"Condition": "any", "MaxAttempts": 3});
        assert_eq!(spec["TaskTemplate"]["RestartPolicy"], restart);
        assert!(spec.get("RollbackConfig").is_none());
    }
}
