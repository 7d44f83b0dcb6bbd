//! Refuses changes of services and secrets that the ingress could not serve.

use crate::{certificates, hosts, settings};
use shoal_node_core_cluster::http::{self, Conflict};
use shoal_node_core_cluster::secret_versions;
use shoal_raft_objects::labels::{HTTP_HOST, HTTP_TLS, HttpTls};
use shoal_raft_objects::{HttpRoutes, Secret, ServiceId, ServiceSpec, Time};
use shoal_raft_store::State;

/// Checks only what differs from `old`, so that a service with a stored fault can still be scaled.
pub fn service(
    state: &State,
    spec: &ServiceSpec,
    old: Option<&ServiceSpec>,
    now: Time,
) -> Result<(), String> {
    if let Some(ingress) = http::enabled(state) {
        let taken = |spec| settings::shared_port(state, &ingress.settings, spec);
        if let Some(port) = taken(spec).filter(|port| old.and_then(taken) != Some(*port)) {
            return Err(format!(
                "port '{port}' is already in use by the HTTPS ingress: use the label {HTTP_HOST} instead, \
                 publish another port, or run `shoal ingress disable`"
            ));
        }
    }
    let requested = http::requested(spec);
    if old.is_some_and(|old| http::requested(old) == requested) {
        return Ok(());
    }
    let Some(routes) = requested? else { return Ok(()) };
    if !state
        .networks()
        .iter()
        .any(|network| network.spec.ingress && !network.is_deleted())
    {
        return Err(format!(
            "label {HTTP_HOST} needs an ingress network: run `docker network create -d overlay --ingress ingress`"
        ));
    }
    for other in state
        .services()
        .iter()
        .filter(|other| other.spec.name != spec.name)
    {
        // The leader may not have looked at its last change yet.
        let (Some(theirs), _) = http::grantable(&[state], other) else {
            continue;
        };
        for host in &routes.hosts {
            match http::conflict_with(&routes, host, &other.spec.name, &theirs) {
                // A deploy may move a route between its services, in any order.
                Some(Conflict::SamePath { .. }) if !routes.stack.is_empty() => {}
                Some(conflict) => return Err(conflict.to_string()),
                None => {}
            }
        }
    }
    let Some(HttpTls::Secret(name)) = &routes.tls else {
        return Ok(());
    };
    match state
        .secrets()
        .named(name)
        .next()
        .filter(|_| !secret_versions::is_earlier(name))
    {
        Some(secret) => serves(secret, routes.hosts.iter().cloned().collect(), now),
        None => Err(format!(
            "invalid label {HTTP_TLS}: secret {name:.100} not found: create it from a PEM file with the key and the chain"
        )),
    }
}

/// Checks the content that a secret is about to get. It must still cover the hosts that the secret serves.
pub fn secret(state: &State, secret: &Secret, now: Time) -> Result<(), String> {
    let name = &secret.spec.annotations.name;
    let specs = state.services().iter().map(|service| &service.spec);
    let users: Vec<_> = specs.filter(|spec| uses_secret(spec, name)).collect();
    if users.is_empty() {
        return Ok(());
    }
    serves(secret, Vec::new(), now)?;
    let current = state.secrets().named(name).next();
    let Some(Ok(current)) = current.map(|current| certificates::Bundle::parse(&current.spec.data)) else {
        return Ok(());
    };
    let routes = users.into_iter().filter_map(|spec| http::requested(spec).ok()?);
    let served = routes
        .flat_map(|routes| routes.hosts)
        .filter(|host| current.check_name(host).is_ok());
    serves(secret, served.collect(), now)
        .map_err(|why| format!("{why}; to change the host names too, use a secret with another name"))
}

pub fn uses_secret(spec: &ServiceSpec, name: &str) -> bool {
    let label = spec.labels.get(HTTP_TLS);
    label.is_some_and(|value| value.eq_ignore_ascii_case(&http::secret_certificate_id(name)))
}

/// Says why a stored service is not served as its labels ask.
pub fn warning(state: &State, id: &ServiceId) -> Option<String> {
    let routes = http::requested(&state.service(id)?.spec).ok()??;
    if http::enabled(state).is_none() {
        return Some(format!(
            "label {HTTP_HOST} has no effect until you run `shoal ingress enable`"
        ));
    }
    routes.hosts.iter().find_map(|host| {
        let conflict = http::conflict(state, id, &routes, host).map(|conflict| conflict.to_string());
        conflict.or_else(|| other_tls(state, id, &routes, host))
    })
}

fn other_tls(state: &State, id: &ServiceId, routes: &HttpRoutes, host: &str) -> Option<String> {
    let own = routes.tls.as_ref()?;
    let mut all = hosts::routes(state, host).into_iter();
    let (other, _) =
        all.find(|(other, http)| other.id != *id && http.tls.as_ref().is_some_and(|tls| tls != own))?;
    Some(format!(
        "service {} has another {HTTP_TLS} for {host}: the route with the shortest path decides",
        other.spec.name
    ))
}

fn serves(secret: &Secret, hosts: Vec<String>, now: Time) -> Result<(), String> {
    let spec = &secret.spec;
    let checked = match spec.driver.is_some() || spec.templating.is_some() {
        true => Err("it has a driver or is a template".into()),
        false => certificates::check_pem(&spec.data, &hosts, now),
    };
    checked.map_err(|why| {
        format!(
            "could not use secret {} for {HTTP_TLS}: {why}",
            spec.annotations.name
        )
    })
}
