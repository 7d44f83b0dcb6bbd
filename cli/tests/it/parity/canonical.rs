//! Removes the differences between two requests that mean the same to a daemon.

use super::mock::Request;
use base64::Engine;
use serde_json::{Map, Value as Json, json};

/// The end of a field's path, and the value that a daemon assumes without it.
const DEFAULTS: &[(&str, &str)] = &[
    ("/services/create/body/TaskTemplate/ContainerSpec/Init", "false"),
    ("/HostConfig/MemorySwappiness", "-1"),
    ("/EndpointSpec/Mode", "vip"),
    ("/Replicated/Replicas", "1"),
    ("/RestartPolicy/Condition", "any"),
    ("/RestartPolicy/Delay", "5000000000"),
    ("Config/Monitor", "5000000000"),
    ("Config/FailureAction", "pause"),
    ("Config/Order", "stop-first"),
    ("/body/Availability", "active"),
    ("/body/SubnetSize", "24"),
    ("/query/registryAuthFrom", "spec"),
    ("/query/rollback", "none"),
    ("/query/tail", "all"),
    ("/query/pause", "true"),
    ("/query/rm", "true"),
    ("/query/networkmode", "default"),
];
const SKIPPED: &[&str] = &[
    // `shoal build` sends its own copy of the Dockerfile, and reads BuildKit's progress.
    "/build/query/version",
    "/build/query/dockerfile",
    // Only Shoal has backup and standby labels.
    "/update/query/endProtection",
    // Only `shoal` encrypts a new cluster by default.
    "/swarm/init/body/PreferEncryption",
    // There is no terminal.
    "/ConsoleSize",
    // `docker service update` drops this flag.
    "/update/body/TaskTemplate/ContainerSpec/Healthcheck/StartInterval",
    // These mean nothing in API 1.50.
    "/KernelMemory",
    "/system/df/query/verbose",
    // These repeat a field that is compared.
    "/containers/create/body/MacAddress",
    "/exec/body/Detach",
    "/swarm/init/body/Spec/EncryptionConfig",
];
/// Fields whose zero or empty value differs from their absence.
const EXPLICIT: [&str; 10] = [
    "Init",
    "EnableIPv4",
    "EnableIPv6",
    "Replicas",
    "StopTimeout",
    "MaskedPaths",
    "ReadonlyPaths",
    "Global",
    "GlobalJob",
    "pause",
];
/// Other lists are compared as sets, since the docker CLI sorts some and takes others from maps.
const ORDERED: [&str; 7] = [
    "Cmd",
    "Args",
    "Command",
    "Entrypoint",
    "Test",
    "Preferences",
    "changes",
];

/// All changes of both programs. For a command that changes nothing, the reads of the docker CLI and their counterparts.
pub fn comparable(theirs: &[Request], ours: &[Request]) -> [Json; 2] {
    let is_change = |request: &Request| {
        !matches!(request.method.as_str(), "GET" | "HEAD") && !request.path.ends_with("/wait")
    };
    // `docker stats` also follows events, at no fixed point.
    let main_read = theirs
        .iter()
        .max_by_key(|request| (request.path != "/events", !request.query.is_empty()));
    let main_read = main_read.filter(|_| !theirs.iter().any(is_change));
    let is_compared =
        |request: &&Request| is_change(request) || main_read.is_some_and(|read| read.path == request.path);
    [theirs, ours].map(|all| {
        all.iter()
            .filter(is_compared)
            .map(|request| (format!("{} {}", request.method, request.path), content(request)))
            .collect()
    })
}

fn content(request: &Request) -> Json {
    let login = base64::prelude::BASE64_URL_SAFE.decode(&request.login).unwrap();
    let [login, body] =
        [&login, &request.body].map(|text| serde_json::from_slice::<Json>(text).unwrap_or_default());
    let all = json!({"query": query(&request.query), "body": body, "gzip": request.body.starts_with(b"\x1f\x8b"), "user": login["username"]});
    simplify(&request.path, all).unwrap_or(json!({}))
}

fn query(text: &str) -> Json {
    let mut query = Map::new();
    for (key, value) in text.split('&').filter_map(|pair| pair.split_once('=')) {
        let value = value.replace('+', " ");
        let value = percent_encoding::percent_decode_str(&value).decode_utf8_lossy();
        let mut value = match &*value {
            "0" | "1" => json!(value == "1"),
            text => serde_json::from_str(text).unwrap_or(json!(text)),
        };
        // A filter's values are a list, or the keys of a map.
        for values in value
            .as_object_mut()
            .filter(|_| key == "filters")
            .into_iter()
            .flat_map(Map::values_mut)
        {
            if let Json::Object(set) = values {
                *values = set.keys().cloned().collect();
            }
        }
        query
            .entry(key)
            .and_modify(|earlier| *earlier = json!([earlier.take(), value]))
            .or_insert(value);
    }
    // The tag may be a part of the name.
    for key in ["fromImage", "repo"] {
        if let (Some(Json::String(name)), Some(Json::String(tag))) = (query.get(key), query.get("tag"))
            && !tag.is_empty()
        {
            query[key] = json!(format!("{name}:{tag}"));
            query.remove("tag");
        }
    }
    query.into()
}

fn simplify(path: &str, value: Json) -> Option<Json> {
    let field = path.rsplit('/').next()?;
    let value: Json = match value {
        Json::Null => return None,
        Json::Object(set) if ["ExposedPorts", "Volumes"].contains(&field) => {
            return simplify(path, set.keys().cloned().collect());
        }
        Json::Object(mut map) => {
            map.sort_keys();
            map.into_iter()
                .filter_map(|(key, value)| {
                    simplify(&format!("{path}/{key}"), value).map(|value| (key, value))
                })
                .collect()
        }
        Json::Array(items) if !ORDERED.contains(&field) => {
            let mut items: Vec<Json> = items
                .into_iter()
                .map(|item| simplify(&format!("{path}/"), item).unwrap_or_default())
                .collect();
            items.sort_by_key(Json::to_string);
            items.into()
        }
        // For `--use-api-socket`, version 28 mounts the socket that it uses, and 29 the usual one.
        Json::String(source) if source.ends_with("/socket") => json!("/var/run/docker.sock"),
        other => other,
    };
    let text = value.as_str().map_or(value.to_string(), str::to_owned);
    let is_zero = ["", "0", "false", "[]", "{}"].contains(&text.as_str()) && !EXPLICIT.contains(&field);
    let is_default = DEFAULTS
        .iter()
        .any(|(end, default)| path.ends_with(end) && text == *default);
    (!is_zero && !is_default && !SKIPPED.iter().any(|end| path.ends_with(end))).then_some(value)
}
