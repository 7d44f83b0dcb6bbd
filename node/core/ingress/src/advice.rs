//! Warns of a routed service that is less protected than its user may think.

use shoal_api_types::swarm::run_options::{self, Kind, publish_address};
use shoal_node_core_cluster::http;
use shoal_node_core_cluster::http::unguarded::{
    bypasses, foreign_middleware, traefik_allow_list, traefik_labels, traefik_login,
};
use shoal_raft_objects::labels::{HTTP_ALLOW, HTTP_AUTH, HttpRoute, is_private_name};
use shoal_raft_objects::{PortConfig, ServiceSpec};
use std::collections::BTreeSet;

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

fn unguarded_port(spec: &ServiceSpec, routes: &[HttpRoute]) -> Option<String> {
    let mut ports = spec.endpoint_spec.as_ref()?.ports.iter();
    let port = ports.find(|port| bypasses(spec, routes, port) && !is_on_loopback(spec, port))?;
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

fn traefik_guards(spec: &ServiceSpec, routes: &[HttpRoute]) -> Vec<String> {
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
    let (login, list) = (traefik_login(spec), traefik_allow_list(spec));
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
