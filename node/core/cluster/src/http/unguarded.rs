//! Finds protection that a routed service only seems to have: Traefik's labels, and guards that a published port bypasses.

use shoal_raft_objects::labels::{HttpRoute, http_port};
use shoal_raft_objects::{PortConfig, ServiceSpec};
use std::collections::BTreeSet;

const TRAEFIK: &str = "traefik.";

/// Whether the port leads to pages that a route guards. Only a node can find the port of a route that names none, so every
/// published port may be that one.
pub fn bypasses(spec: &ServiceSpec, routes: &[HttpRoute], port: &PortConfig) -> bool {
    let usual = http_port(&spec.labels).ok().flatten();
    let mut guarded = routes
        .iter()
        .filter(|route| route.is_forwarded() && route.is_guarded());
    matches!(port.protocol.as_str(), "" | "tcp")
        && guarded.any(|route| route.port.or(usual).is_none_or(|own| own == port.target_port))
}

/// The key of a label that defines a login.
pub fn traefik_login(spec: &ServiceSpec) -> Option<&String> {
    find(spec, &[".basicauth.", ".digestauth.", ".forwardauth.", ".auth."])
}

/// The key of a label that defines allowed addresses.
pub fn traefik_allow_list(spec: &ServiceSpec) -> Option<&String> {
    find(spec, &[".ipallowlist.", ".ipwhitelist.", ".whitelist."])
}

fn find<'a>(spec: &'a ServiceSpec, parts: &[&str]) -> Option<&'a String> {
    // A router or service may be named `auth`.
    let mut labels =
        traefik_labels(spec).filter(|(_, key, _)| !key.contains(".routers.") && !key.contains(".services."));
    labels.find_map(|(key, lower, _)| parts.iter().any(|part| lower.contains(part)).then_some(key))
}

/// Each key as it is written and in lower case, with its value.
pub fn traefik_labels(spec: &ServiceSpec) -> impl Iterator<Item = (&String, String, &String)> {
    let containers = spec.task_template.container_spec.iter();
    let all = spec
        .labels
        .iter()
        .chain(containers.flat_map(|container| &container.labels));
    all.filter(|(key, _)| {
        key.get(..TRAEFIK.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(TRAEFIK))
    })
    .map(|(key, value)| (key, key.to_ascii_lowercase(), value))
}

/// The middlewares that a router uses and that another service or a file defines, as is usual for logins.
pub fn foreign_middleware(spec: &ServiceSpec) -> Option<String> {
    let own: BTreeSet<_> = traefik_labels(spec)
        .filter_map(|(_, key, _)| {
            Some(
                key.strip_prefix("traefik.http.middlewares.")?
                    .split('.')
                    .next()?
                    .to_owned(),
            )
        })
        .collect();
    let lists = traefik_labels(spec).filter(|(_, key, _)| key.ends_with(".middlewares"));
    let used = lists.flat_map(|(_, _, list)| list.split(',').map(str::trim));
    let is_foreign =
        |name: &&str| !own.contains(&name.split('@').next().unwrap_or_default().to_ascii_lowercase());
    let names = BTreeSet::from_iter(used.filter(|name| !name.is_empty()).filter(is_foreign));
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}
