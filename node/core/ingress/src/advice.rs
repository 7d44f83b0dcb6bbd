//! Warns of a routed service that is less protected than its user may think.

use shoal_api_types::swarm::run_options::{self, Kind, publish_address};
use shoal_node_core_cluster::http;
use shoal_raft_objects::labels::{HTTP_ALLOW, HTTP_AUTH, HttpRoute, http_port, is_private_name};
use shoal_raft_objects::{PortConfig, ServiceSpec};
use std::collections::BTreeSet;

const TRAEFIK: &str = "traefik.";
/// The characters of a user's label that a warning repeats.
const SHOWN_MAX: usize = 100;
/// A part of a Traefik label's key, and our key for the same job.
const COUNTERPARTS: [(&str, &str); 9] = [
    (".redirectregex.", "redirect"),
    (".stripprefix.", "strip"),
    (".headers.customrequestheaders.", "request-headers"),
    (".headers.", "headers"),
    (".compress", "compress"),
    (".sticky", "sticky"),
    (".loadbalancer.server.scheme", "protocol"),
    (".loadbalancer.server.port", "port"),
    (".rule", "host and path"),
];

/// A login that is not applied is named at each change, and anything else once.
pub(crate) fn of(spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Vec<String> {
    let routes = |spec| Some(http::requested(spec).ok()??.routes);
    let Some(own) = routes(spec) else {
        return Vec::new();
    };
    let minor = |spec, routes: &[HttpRoute]| [other_traefik_labels(spec), private_name(routes)];
    let known = old.and_then(|old| Some(minor(old, &routes(old)?)));
    let new = minor(spec, &own).into_iter().flatten();
    let new = new.filter(|text| known.iter().flatten().flatten().all(|old| old != text));
    let unapplied = traefik_guards(spec, &own).into_iter();
    unapplied.chain(unguarded_port(spec, &own)).chain(new).collect()
}

/// Only a node can find the port of a route that names none, so every published port may be that one.
fn unguarded_port(spec: &ServiceSpec, routes: &[HttpRoute]) -> Option<String> {
    let usual = http_port(&spec.labels).ok().flatten();
    let is_guarded = |target: u16| {
        let mut guarded = routes
            .iter()
            .filter(|route| route.is_forwarded() && route.is_guarded());
        guarded.any(|route| route.port.or(usual).is_none_or(|port| port == target))
    };
    let port = spec.endpoint_spec.as_ref()?.ports.iter().find(|port| {
        matches!(port.protocol.as_str(), "" | "tcp")
            && is_guarded(port.target_port)
            && !is_on_loopback(spec, port)
    })?;
    Some(format!(
        "the container's port {} is published, and {HTTP_AUTH} and {HTTP_ALLOW} do not guard a published port: \
         if it serves the guarded pages, remove it from the service's ports",
        port.target_port
    ))
}

fn is_on_loopback(spec: &ServiceSpec, port: &PortConfig) -> bool {
    let settings = run_options::settings(&spec.task_template).unwrap_or_default();
    let mut addresses = settings
        .iter()
        .filter(|setting| setting.option.kind == Kind::PublishAddress)
        .filter_map(|setting| publish_address(setting.value))
        .filter(|(_, only)| only.is_none_or(|only| only == port.published_port))
        .peekable();
    addresses.peek().is_some() && addresses.all(|(address, _)| address.is_loopback())
}

/// Each key as it is written and in lower case, with its value.
fn traefik_labels(spec: &ServiceSpec) -> impl Iterator<Item = (&String, String, &String)> {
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

fn traefik_guards(spec: &ServiceSpec, routes: &[HttpRoute]) -> Vec<String> {
    let find = |parts: &[&str]| {
        let mut labels = traefik_labels(spec);
        labels.find_map(|(key, lower, _)| parts.iter().any(|part| lower.contains(part)).then_some(key))
    };
    let warning = |key: Option<&String>, is_set: fn(&HttpRoute) -> bool, what: &str, ours: &str| {
        let key = key?;
        Some(match routes.iter().any(is_set) {
            true => format!(
                "the ingress does not apply {what} in {key:.SHOWN_MAX$}: check that {ours} covers the same paths, and remove that label"
            ),
            false => format!(
                "the ingress does not apply {what} in {key:.SHOWN_MAX$}, so ANYBODY can reach the service: set {ours}"
            ),
        })
    };
    let login = find(&[".basicauth.", ".digestauth.", ".forwardauth.", ".auth."]);
    let list = find(&[".ipallowlist.", ".ipwhitelist.", ".whitelist."]);
    let mut all = Vec::from_iter(warning(
        login,
        |route| route.rules.login.is_some(),
        "the login",
        HTTP_AUTH,
    ));
    all.extend(warning(
        list,
        |route| route.rules.allow.is_some(),
        "the list of addresses",
        HTTP_ALLOW,
    ));
    all.extend(foreign_middleware(spec).map(|name| {
        format!(
            "the ingress does not apply Traefik's middleware {name:.SHOWN_MAX$}: if it is a login or a list of addresses, \
             set {HTTP_AUTH} or {HTTP_ALLOW}, and then remove Traefik's labels"
        )
    }));
    all
}

/// Those that a router uses and that another service or a file defines, as is usual for logins.
fn foreign_middleware(spec: &ServiceSpec) -> Option<String> {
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

fn other_traefik_labels(spec: &ServiceSpec) -> Option<String> {
    let mut labels = traefik_labels(spec).peekable();
    labels.peek()?;
    let ours = labels.filter_map(|(_, key, _)| COUNTERPARTS.iter().find(|(part, _)| key.contains(part)));
    let ours = BTreeSet::from_iter(ours.map(|(_, ours)| *ours));
    let keys = match ours.is_empty() {
        true => String::new(),
        false => format!(
            "; its own keys below shoal.http for these are {}",
            Vec::from_iter(ours).join(", ")
        ),
    };
    Some(format!(
        "the ingress applies none of the service's traefik.* labels{keys}"
    ))
}

fn private_name(routes: &[HttpRoute]) -> Option<String> {
    let open = routes
        .iter()
        .filter(|route| route.is_forwarded() && !route.is_guarded());
    let host = open
        .flat_map(|route| &route.hosts)
        .find(|host| is_private_name(host))?;
    Some(format!(
        "any client that sends the name {host} can reach the service, also from the internet: {HTTP_ALLOW}=private admits only private addresses"
    ))
}
