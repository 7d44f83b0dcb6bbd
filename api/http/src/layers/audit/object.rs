//! The name, id and stack of a request's object, and the fields that an update changes.
//!
//! All of it is optional: what cannot be found at once is left as the client wrote it. Creates and starts, whose speed
//! matters most, wait for no other node.

use super::super::lookup;
use crate::layers::next::{Next, Request};
use crate::params::Params;
use crate::reply::Failure;
use crate::{body, forward};
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use shoal_api_backend::Identified;
use shoal_api_types::access::Grant;
use shoal_api_types::audit::AuditRecord;
use shoal_api_types::backup::RunBackups;
use shoal_api_types::container::UpdateConfig;
use shoal_api_types::go::percent_encode;
use shoal_api_types::swarm::{ConfigSpec, NodeSpec, SecretSpec, ServiceSpec, Spec};
use shoal_api_types::users::{AddUser, UpdateUser};
use shoal_api_types::{Dict, decode};
use shoal_node_core_access::{Check, Match, changed_fields, stack_of};
use std::time::Duration;

/// Without a leader a lookup waits for one, and so will the request after it.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The part that all specs and all responses to a create have in common.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Names {
    id: String,
    name: String,
    labels: Dict<String>,
}

/// Fails only if the request's body cannot be read.
pub(super) async fn describe(
    record: &mut AuditRecord,
    found: Match<'_>,
    request: &mut Request,
    next: Next<'_>,
) -> Result<(), Failure> {
    let (kind, action) = (found.rule.kind, found.rule.action);
    let params = Params::of(request.uri());
    if found.object.is_empty() {
        record.object = name_in_query(kind, action, &params);
    }
    if found.rule.pattern.contains("{stack}") {
        record.stack.clone_from(&record.object);
    } else if matches!(found.rule.check, Check::InStack | Check::Build | Check::Plan) {
        record.stack = params.get("stack").to_owned();
    }
    if let ("volume", "backup" | "restore" | "list-files" | "read-file", Some(node))
    | (_, "remove-unused", Some(node)) = (kind, action, params.text("node"))
    {
        record.object = format!("{node}/{}", record.object);
    }
    if kind == "exec"
        && let Ok(exec) = next.router.backends.execs.inspect(&record.object).await
    {
        record.object = exec.container_id;
    } else if kind == "exec"
        && let Some(exec) = look_up(&format!("/exec/{}/json", percent_encode(&record.object)), next).await
        && let Some(container) = exec["ContainerID"].as_str()
    {
        record.object = container.to_owned();
    }
    let is_local =
        matches!(kind, "container" | "exec") && action != "create" && identify_container(record, next);
    match (kind, action) {
        ("container" | "network" | "volume" | "service" | "secret" | "config", "create") => {
            let names: Names = decode(&copy_body(request).await?).unwrap_or_default();
            if kind != "container" {
                record.object = names.name;
            }
            set_stack(record, &names.labels);
        }
        ("user", "add") => {
            if let Ok(user) = decode::<AddUser>(&copy_body(request).await?) {
                (record.object, record.granted) = (user.name, describe_grant(&user.grant));
            }
        }
        ("user", "update") => {
            record.granted = describe_update(&decode(&copy_body(request).await?).unwrap_or_default());
        }
        // A request that lacks its route's role is named by `describe_refused`.
        _ if record.role < Some(found.rule.role) => {}
        ("backup", "run" | "check") => {
            let RunBackups { names, .. } = decode(&copy_body(request).await?).unwrap_or_default();
            record.object = names.join(",");
        }
        ("backup", "restore") => {
            record.object = decode::<Names>(&copy_body(request).await?)
                .unwrap_or_default()
                .name;
        }
        ("webhook" | "backup-target", "add") => {
            let Names { name, .. } = decode(&copy_body(request).await?).unwrap_or_default();
            // An invalid name may be a misplaced URL.
            if shoal_api_types::problems::check_webhook_name(&name).is_ok() {
                record.object = name;
            }
        }
        ("container", "start") => {}
        _ => {
            let known = known_service(kind, &record.object, &params, next);
            let path = inspect_path(kind, action, &record.object).filter(|_| !is_local);
            let old = match (known, path) {
                (None, Some(path)) => look_up(&path, next).await,
                (known, _) => known,
            };
            old.iter().for_each(|old| name_object(record, old));
            if kind == "service" && params.get("rollback") == "previous" {
                record.action = "rollback".to_owned();
            } else if let ("update", Some(compare)) = (action, comparison(kind)) {
                let body = copy_body(request).await?;
                // A container's update holds only the fields that it changes.
                let old = match kind {
                    "container" => serde_json::to_value(UpdateConfig::default()).ok(),
                    _ => old.map(|mut old| old["Spec"].take()),
                };
                record.fields = old.and_then(|old| compare(&old, &body)).unwrap_or_default();
            }
        }
    }
    Ok(())
}

/// Finds the stack of a refused request's object, if [`describe`] has not.
pub(super) async fn describe_refused(record: &mut AuditRecord, found: Match<'_>, next: Next<'_>) {
    let is_known = !record.stack.is_empty() || !record.object_id.is_empty();
    if found.rule.pattern.contains("{stack}") {
        record.stack.clone_from(&record.object);
    } else if !is_known
        && found.rule.action != "create"
        && let Some(path) = inspect_path(found.rule.kind, found.rule.action, &record.object)
        && let Some(object) = look_up(&path, next).await
    {
        name_object(record, &object);
    }
}

/// The stacks come last, because a long text is cut.
fn describe_grant(grant: &Grant) -> String {
    let Grant {
        role,
        stacks,
        exec,
        build,
        domains,
        ports,
        folders,
    } = grant;
    let mut words = vec![format!("role={role}")];
    words.extend(domains.iter().map(|domain| format!("domain={domain}")));
    words.extend(ports.iter().map(|port| format!("port={port}")));
    words.extend(folders.iter().map(|folder| format!("folder={folder}")));
    words.extend(exec.then(|| "exec=true".to_owned()));
    words.extend(build.then(|| "build=true".to_owned()));
    words.extend((!stacks.is_empty()).then(|| format!("stacks={}", stacks.join(","))));
    words.join(" ")
}

fn describe_update(update: &UpdateUser) -> String {
    let UpdateUser {
        build,
        domains,
        ports,
        folders,
    } = update;
    let mut words = Vec::from_iter(build.map(|build| format!("build={build}")));
    words.extend(domains.iter().map(|all| format!("domains={}", all.join(","))));
    for (kind, change) in [("port", ports), ("folder", folders)] {
        words.extend(change.add.iter().map(|item| format!("{kind}-add={item}")));
        words.extend(change.remove.iter().map(|item| format!("{kind}-rm={item}")));
    }
    words.join(" ")
}

/// Adds the new object's id, and its name if the daemon chose it.
pub(super) async fn describe_created(
    record: &mut AuditRecord,
    response: Response,
    next: Next<'_>,
) -> Response {
    if record.action != "create" {
        return response;
    }
    let (head, body) = response.into_parts();
    let body = match forward::whole(body).await {
        Ok(body) => body,
        Err(error) => return Failure(error).into_response(),
    };
    let Names { id, name, .. } = decode(&body).unwrap_or_default();
    record.object_id = id;
    if record.object.is_empty() {
        record.object = name;
    }
    if record.object.is_empty() {
        record.object = std::mem::take(&mut record.object_id);
        if record.kind == "container" {
            identify_container(record, next);
        }
    }
    Response::from_parts(head, Body::from(body))
}

/// The object of a route whose path names none. No other parameter is ever read into a record.
fn name_in_query(kind: &str, action: &str, params: &Params) -> String {
    let (keys, tag): (&[&str], &str) = match (kind, action) {
        ("container" | "plugin", "create") | ("volume", "use" | "release" | "move" | "cancel-move") => {
            (&["name"], "")
        }
        ("backup", _) => (&["name"], ""),
        ("backup-target", _) => (&["target"], ""),
        ("container", "commit") => (&["container"], ""),
        ("image", "pull") => (&["fromImage", "repo"], params.get("tag")),
        ("image", "save") => (&["names"], ""),
        ("build", "run") => (&["t"], ""),
        ("plugin", "install") => (&["remote"], ""),
        _ => (&[], ""),
    };
    // A URL with a password is not a name.
    let is_source = |name: &str| kind == "backup" && !name.contains(':');
    let is_name = |name: &&str| {
        !name.is_empty() && (!name.contains('@') || name.contains("@sha256:") || is_source(name))
    };
    let names: Vec<&str> = keys
        .iter()
        .flat_map(|key| params.all(key))
        .filter(is_name)
        .collect();
    match (names.join(","), tag) {
        (name, tag) if name.is_empty() || tag.is_empty() => name,
        (name, digest) if digest.contains(':') => format!("{name}@{digest}"),
        (name, tag) => format!("{name}:{tag}"),
    }
}

/// Returns whether the record's object is a container of this node.
fn identify_container(record: &mut AuditRecord, next: Next<'_>) -> bool {
    let found = next.router.backends.containers.identify(&record.object);
    found.map(|found| set_object(record, found)).is_some()
}

fn inspect_path(kind: &str, action: &str, object: &str) -> Option<String> {
    let reference = percent_encode(object);
    match kind {
        "swarm" if action == "update" => Some("/swarm".to_owned()),
        _ if object.is_empty() => None,
        "container" | "exec" => Some(format!("/containers/{reference}/json")),
        // `NODE/NAME` is two segments.
        "volume" => Some(format!("/volumes/{}", reference.replace("%2F", "/"))),
        "service" | "task" | "secret" | "config" | "node" | "network" => {
            Some(format!("/{kind}s/{reference}"))
        }
        _ => None,
    }
}

/// On a manager this saves a change the round trip of a consistent read. An update names the version that it replaces.
fn known_service(kind: &str, reference: &str, params: &Params, next: Next<'_>) -> Option<Value> {
    let control = (kind == "service").then(|| next.router.backends.swarm.control().ok())??;
    let service = control.last_known_service(reference)?;
    let version = params.get("version");
    let is_current = version.is_empty() || version.parse() == Ok(service.meta.version.index);
    is_current.then(|| json!({"ID": service.id, "Spec": service.spec}))
}

async fn look_up(path: &str, next: Next<'_>) -> Option<Value> {
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, lookup::get(next, path)).await;
    found.ok().flatten().filter(Value::is_object)
}

fn name_object(record: &mut AuditRecord, found: &Value) {
    let text = |pointers: &[&str]| {
        let mut texts = pointers
            .iter()
            .filter_map(|pointer| found.pointer(pointer)?.as_str());
        texts.find(|text| !text.is_empty()).unwrap_or_default()
    };
    let labels = [
        "/Config/Labels",
        "/Spec/Labels",
        "/Spec/ContainerSpec/Labels",
        "/Labels",
    ];
    let labels = labels.into_iter().find_map(|pointer| found.pointer(pointer));
    let name = text(&["/Name", "/Spec/Name", "/Description/Hostname"]);
    let identified = Identified {
        id: text(&["/Id", "/ID"]).to_owned(),
        name: name.trim_start_matches('/').to_owned(),
        labels: labels
            .and_then(|labels| Dict::deserialize(labels).ok())
            .unwrap_or_default(),
    };
    if record.kind != "swarm" {
        set_object(record, identified);
    }
}

fn set_object(record: &mut AuditRecord, found: Identified) {
    set_stack(record, &found.labels);
    // `NODE/NAME` says more than the name.
    if !found.name.is_empty() && !record.object.contains('/') {
        record.object = found.name;
    }
    record.object_id = found.id;
}

fn set_stack(record: &mut AuditRecord, labels: &Dict<String>) {
    let stack = stack_of(|key| labels.get(key).map(String::as_str));
    record.stack = stack.unwrap_or_default().to_owned();
}

/// Reads a JSON body, and leaves it for the handler.
async fn copy_body(request: &mut Request) -> Result<Bytes, Failure> {
    let bytes = body::read_any_type(std::mem::take(request.body_mut())).await?;
    *request.body_mut() = Body::from(bytes.clone());
    Ok(bytes)
}

fn comparison(kind: &str) -> Option<fn(&Value, &[u8]) -> Option<Vec<String>>> {
    Some(match kind {
        "container" => changed::<UpdateConfig>,
        "service" => changed::<ServiceSpec>,
        "secret" => changed::<SecretSpec>,
        "config" => changed::<ConfigSpec>,
        "node" => changed::<NodeSpec>,
        "swarm" => changed::<Spec>,
        _ => return None,
    })
}

/// The body is read as the handler reads it, so that its spelling hides no change and invents none.
fn changed<T: Serialize + DeserializeOwned>(old: &Value, body: &[u8]) -> Option<Vec<String>> {
    let new = serde_json::to_value(decode::<T>(body).ok()?).ok()?;
    Some(changed_fields(old, &new))
}
