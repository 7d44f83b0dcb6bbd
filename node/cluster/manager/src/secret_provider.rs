//! Gets the value of a secret from its provider plugin, for one task. The value is neither stored nor logged.
//!
//! The task's node requests it outside its session, so a plugin that hangs delays only the tasks that need it. Every task causes a
//! call of its own, which also satisfies the response's `DoNotReuse`.

use crate::convert::secrets_and_configs::SECRET_BYTES_MAX;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};
use shoal_node_core_cluster::keys::{Key, may_receive};
use shoal_node_drivers_plugins::{Call, Error, Plugins, kind};
use shoal_raft_consensus::State;
use shoal_raft_objects::{EndpointSpec, NodeId, Secret, SecretId, Task, TaskId, image_of};
use std::time::Duration;
use tonic::Status;

/// Shorter than the node's timeout for its call.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Response {
    value: String,
    err: String,
}

/// `Unavailable` if this manager lacks the plugin, so that the node tries another one.
pub(crate) async fn get(
    plugins: &Plugins,
    state: &State,
    node: &NodeId,
    task: &TaskId,
    secret: &SecretId,
) -> Result<Vec<u8>, Status> {
    let needs_it = |task: &Task| {
        may_receive(state, node, Key::Task(task)) && task.spec.secret_ids().any(|id| id == secret.as_str())
    };
    let (Some(task), Some(secret)) = (
        state.task(task).filter(|task| needs_it(task)),
        state.secret(secret),
    ) else {
        return Err(Status::permission_denied(format!(
            "node {node} has no task that needs this secret"
        )));
    };
    let driver = secret.spec.driver.as_ref();
    let name = &driver
        .ok_or_else(|| Status::invalid_argument("the secret has no driver"))?
        .name;
    let endpoint = state
        .service(&task.service_id)
        .and_then(|service| service.spec.endpoint_spec.as_ref());
    let request = request(secret, task, endpoint);
    let call = async {
        let plugin = plugins.get(name, kind::SECRET).await?;
        let once = Call {
            limit: TIMEOUT * 2,
            again: false,
        };
        plugin
            .call::<_, Response>("SecretProvider.GetSecret", &request, once)
            .await
    };
    let failed = |why: &str| Status::aborted(format!("plugin {name}: {why}"));
    let response = match tokio::time::timeout(TIMEOUT, call).await {
        Ok(Ok(response)) => response,
        Ok(Err(Error::Refused { message, .. })) => return Err(failed(&message)),
        // The decoder's error may quote the value.
        Ok(Err(Error::Answer { .. })) => return Err(failed("the response is not the expected JSON")),
        Ok(Err(error)) => return Err(Status::unavailable(error.to_string())),
        Err(_) => return Err(failed(&format!("no response within {TIMEOUT:?}"))),
    };
    if !response.err.is_empty() {
        return Err(failed(&response.err));
    }
    let value = STANDARD
        .decode(response.value)
        .ok()
        .filter(|value| (1..=SECRET_BYTES_MAX).contains(&value.len()));
    value.ok_or_else(|| {
        failed(&format!(
            "the value must be 1 to {SECRET_BYTES_MAX} bytes in base64"
        ))
    })
}

/// Docker's request. Modes and protocols are the numbers of SwarmKit's enums.
fn request(secret: &Secret, task: &Task, endpoint: Option<&EndpointSpec>) -> Value {
    let endpoint = endpoint.map(|endpoint| {
        let ports = endpoint.ports.iter().map(|port| {
            let protocol = match port.protocol.as_str() {
                "udp" => 1,
                "sctp" => 2,
                _ => 0,
            };
            without_empty(json!({
                "Name": port.name,
                "Protocol": protocol,
                "TargetPort": port.target_port,
                "PublishedPort": port.published_port,
                "PublishMode": u8::from(port.publish_mode == "host"),
            }))
        });
        without_empty(json!({"Mode": u8::from(endpoint.mode == "dnsrr"), "Ports": ports.collect::<Vec<_>>()}))
    });
    let mut request = without_empty(json!({
        "SecretName": secret.spec.annotations.name,
        "SecretLabels": secret.spec.annotations.labels,
        "ServiceHostname": task.spec.container_spec.as_ref().map(|container| &container.hostname),
        "ServiceID": task.service_id,
        "ServiceName": task.service.name,
        "ServiceLabels": task.service.labels,
        "TaskID": task.id,
        "TaskName": task.name(),
        "TaskImage": image_of(&task.spec),
        "NodeID": task.node_id,
    }));
    request["ServiceEndpointSpec"] = endpoint.unwrap_or_else(|| json!({}));
    request
}

/// Go's `omitempty`, for the fields of one object.
fn without_empty(mut object: Value) -> Value {
    let empty = [Value::Null, json!(""), json!(0), json!([]), json!({})];
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !empty.contains(value));
    }
    object
}
