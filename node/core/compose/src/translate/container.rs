//! Keys that have a field in a service's container.

use super::{Project, typed, unless_empty};
use crate::reader::Entry;
use serde_json::{Value as Json, json};
use shoal_api_types::swarm::ContainerSpec;
use std::collections::BTreeSet;

pub(super) fn translate(project: &Project<'_>, service: &Entry<'_>, image: &str) -> ContainerSpec {
    let get = |key| service.get(key);
    let mut entrypoint = get("entrypoint").texts();
    if entrypoint.is_empty() && get("entrypoint").is_set() {
        // A spec cannot hold an empty list. One empty word resets the image's entrypoint too.
        entrypoint.push("");
    }
    get("isolation").one_of(&["default"]);
    let hosts = extra_hosts(service)
        .into_iter()
        .map(|(name, address)| format!("{address} {name}"));
    let spec = json!({
        "Image": with_tag(image),
        "Labels": project.labels(service),
        "Command": entrypoint,
        "Args": get("command").texts(),
        "Hostname": get("hostname").text(),
        "Env": environment(&get("environment")),
        "Dir": get("working_dir").text(),
        "User": get("user").text(),
        "Groups": get("group_add").texts(),
        "Privileges": {},
        "Init": get("init").flag(),
        "StopSignal": get("stop_signal").text(),
        "StopGracePeriod": get("stop_grace_period").nanoseconds(),
        "TTY": get("tty").flag(),
        "OpenStdin": get("stdin_open").flag(),
        "ReadOnly": get("read_only").flag(),
        "Healthcheck": healthcheck(&get("healthcheck")),
        "Hosts": hosts.collect::<Json>(),
        "DNSConfig": unless_empty(json!({
            "Nameservers": get("dns").texts(), "Search": get("dns_search").texts(), "Options": get("dns_opt").texts(),
        })),
        "Sysctls": get("sysctls").pairs(),
        "CapabilityAdd": capabilities(&get("cap_add")),
        "CapabilityDrop": capabilities(&get("cap_drop")),
        "Ulimits": ulimits(service),
        "OomScoreAdj": get("oom_score_adj").integer(),
    });
    typed(service, spec)
}

fn with_tag(image: &str) -> String {
    let is_id = image.len() == 64 && image.bytes().all(|b| b.is_ascii_hexdigit());
    match is_id || image.rsplit('/').next().is_some_and(|name| name.contains(':')) {
        true => image.into(),
        false => format!("{image}:latest"),
    }
}

/// Nodes expand templates in the environment. One that does not mention the task is meant for the application, so it is quoted.
fn environment(variables: &Entry<'_>) -> BTreeSet<String> {
    let is_for_node = |value: &str| {
        [".Service.", ".Node.", ".Task."]
            .iter()
            .any(|name| value.contains(name))
    };
    let line = |(name, value): (&str, Entry<'_>)| match value.text() {
        None => name.to_owned(),
        Some(value) if is_for_node(value) => format!("{name}={value}"),
        Some(value) => format!("{name}={}", value.replace("{{", r#"{{"{{"}}"#)),
    };
    variables.entries().into_iter().map(line).collect()
}

fn healthcheck(check: &Entry<'_>) -> Json {
    if check.get("disable").is_true() {
        check.accept();
        return json!({"Test": ["NONE"]});
    }
    unless_empty(json!({
        "Test": check.get("test").texts(),
        "Interval": check.get("interval").nanoseconds(),
        "Timeout": check.get("timeout").nanoseconds(),
        "StartPeriod": check.get("start_period").nanoseconds(),
        "StartInterval": check.get("start_interval").nanoseconds(),
        "Retries": check.get("retries").count(),
    }))
}

fn capabilities(list: &Entry<'_>) -> BTreeSet<String> {
    let canonical = |name: &str| match name.to_uppercase() {
        name if name == "ALL" || name.starts_with("CAP_") => name,
        name => format!("CAP_{name}"),
    };
    list.texts().into_iter().map(canonical).collect()
}

/// Names and addresses, of a service or a build. Early versions of Compose 2 print a mapping.
pub(super) fn extra_hosts<'a>(owner: &Entry<'a>) -> Vec<(&'a str, &'a str)> {
    let hosts = owner.get("extra_hosts");
    match hosts.value.is_object() {
        true => hosts.pairs().into_iter().collect(),
        false => hosts
            .items()
            .iter()
            .filter_map(|host| host.parse("NAME=ADDRESS", |text| text.split_once(['=', ':'])))
            .collect(),
    }
}

pub(super) fn ulimits(owner: &Entry<'_>) -> Json {
    let ulimit = |(name, limit): (&str, Entry<'_>)| {
        let [soft, hard] = ["soft", "hard"].map(|key| match limit.value.is_object() {
            true => limit.get(key).integer(),
            false => limit.integer(),
        });
        json!({"Name": name, "Soft": soft, "Hard": hard})
    };
    owner.get("ulimits").entries().into_iter().map(ulimit).collect()
}
