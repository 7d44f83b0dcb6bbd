//! The options of `create` and `update`.

use super::{duration, number};
use serde_json::{Value, json};
use shoal_raft_store::State;

/// `key=value` options as members of the spec's JSON. In a label, `~` stands for a space.
pub(super) fn options(state: &State, spec: &mut Value, options: &[&str]) {
    for option in options {
        let (key, value) = option.split_once('=').expect("key=value");
        let nanos = || json!(duration(value).as_nanos() as i64);
        let list = || json!(value.split(',').collect::<Vec<_>>());
        let label = |key: &str| {
            let mut labels = spec["Labels"].clone();
            labels[key] = json!(value.replace('~', " "));
            ("Labels", labels)
        };
        let (path, value) = match key {
            "image" => ("TaskTemplate.ContainerSpec.Image", json!(value)),
            "env" => ("TaskTemplate.ContainerSpec.Env", list()),
            "auth" => ("TaskTemplate.ContainerSpec.ShoalPullAuth", json!(value)),
            "force" => ("TaskTemplate.ForceUpdate", json!(number(Some(&value)))),
            "replicas" => ("Mode.Replicated.Replicas", json!(number(Some(&value)))),
            "mode" => match value {
                "global" => ("Mode.Global", json!({})),
                "global-job" => ("Mode.GlobalJob", json!({})),
                other => panic!("mode {other}"),
            },
            "job" => ("Mode.ReplicatedJob.TotalCompletions", json!(number(Some(&value)))),
            "concurrent" => ("Mode.ReplicatedJob.MaxConcurrent", json!(number(Some(&value)))),
            "restart" => ("TaskTemplate.RestartPolicy.Condition", json!(value)),
            "restart-delay" => ("TaskTemplate.RestartPolicy.Delay", nanos()),
            "attempts" => (
                "TaskTemplate.RestartPolicy.MaxAttempts",
                json!(number(Some(&value))),
            ),
            "window" => ("TaskTemplate.RestartPolicy.Window", nanos()),
            "constraint" => ("TaskTemplate.Placement.Constraints", list()),
            "max" => ("TaskTemplate.Placement.MaxReplicas", json!(number(Some(&value)))),
            "spread" => {
                let preferences: Vec<_> = value
                    .split(',')
                    .map(|descriptor| json!({"Spread": {"SpreadDescriptor": descriptor}}))
                    .collect();
                ("TaskTemplate.Placement.Preferences", json!(preferences))
            }
            "platform" => {
                let (os, architecture) = value.split_once('/').expect("os/arch");
                let platforms = json!([{"OS": os, "Architecture": architecture}]);
                ("TaskTemplate.Placement.Platforms", platforms)
            }
            "cpus" => {
                let nanos = number(Some(&value)) * 1_000_000_000;
                ("TaskTemplate.Resources.Reservations.NanoCPUs", json!(nanos))
            }
            "gpus" => {
                let wanted =
                    json!([{"DiscreteResourceSpec": {"Kind": "gpu", "Value": number(Some(&value))}}]);
                ("TaskTemplate.Resources.Reservations.GenericResources", wanted)
            }
            "port" => {
                let port = json!([{"TargetPort": number(Some(&value)), "PublishedPort": number(Some(&value)), "PublishMode": "host", "Protocol": "tcp"}]);
                ("EndpointSpec.Ports", port)
            }
            "parallelism" => ("UpdateConfig.Parallelism", json!(number(Some(&value)))),
            "delay" => ("UpdateConfig.Delay", nanos()),
            "monitor" => ("UpdateConfig.Monitor", nanos()),
            "action" => ("UpdateConfig.FailureAction", json!(value)),
            "ratio" => (
                "UpdateConfig.MaxFailureRatio",
                json!(value.parse::<f32>().expect("a ratio")),
            ),
            "order" => ("UpdateConfig.Order", json!(value)),
            "rollback-parallelism" => ("RollbackConfig.Parallelism", json!(number(Some(&value)))),
            "rollback-order" => ("RollbackConfig.Order", json!(value)),
            "volume" => (
                "TaskTemplate.ContainerSpec.Mounts",
                json!([{"Type": "volume", "Source": value, "Target": "/data"}]),
            ),
            "secret" => {
                let current = state
                    .secrets()
                    .named(value)
                    .next()
                    .expect("a secret of that name");
                (
                    "TaskTemplate.ContainerSpec.Secrets",
                    json!([{"SecretID": current.id, "SecretName": value}]),
                )
            }
            _ if key.starts_with("shoal.") => label(key),
            "stack" => label("com.docker.stack.namespace"),
            "deadline" => label("shoal.update.progress-deadline"),
            "affinity" => label("shoal.volumes.affinity"),
            other => panic!("a story does not know the option {other:?}"),
        };
        put(spec, path, value);
    }
}

fn put(spec: &mut Value, path: &str, value: Value) {
    let mut at = spec;
    for member in path.split('.') {
        if !at.is_object() {
            *at = json!({});
        }
        at = &mut at[member];
    }
    *at = value;
}
