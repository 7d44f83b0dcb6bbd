//! Refuses changes of services and secrets that the ingress could not serve.

use crate::{advice, certificates, guards, hosts, logins, settings};
use shoal_node_core_cluster::http::{self, Conflict};
use shoal_node_core_cluster::secret_versions;
use shoal_raft_objects::labels::{
    HTTP_AUTH, HTTP_HOST, HTTP_TLS, HttpLogin, HttpRoute, HttpTls, SHARED_WITH, http_secrets,
};
use shoal_raft_objects::{HttpRoutes, Secret, Service, ServiceId, ServiceSpec, Time};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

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
    let known = old.and_then(|old| http::requested(old).ok()?).unwrap_or_default();
    if let Some(why) = guards::bypassed(&routes)
        .difference(&guards::bypassed(&known))
        .next()
    {
        return Err(why.clone());
    }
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
        for (route, host) in routes.claims() {
            match http::conflict_with(&routes.stack, route, host, &other.spec.name, &theirs) {
                // A deploy may move a route between its services, in any order.
                Some(Conflict::SamePath { .. }) if !routes.stack.is_empty() => {}
                Some(conflict) => return Err(conflict.to_string()),
                None => {}
            }
        }
    }
    for name in password_secrets(&routes) {
        logins::named_passwords(state, name).map_err(|why| format!("invalid label {HTTP_AUTH}: {why}"))?;
    }
    for (name, hosts) in certificate_secrets(&routes) {
        let found = state.secrets().named(name).next();
        let secret = found.filter(|_| !secret_versions::is_earlier(name)).ok_or_else(|| {
            format!("invalid label {HTTP_TLS}: secret {name:.100} not found: create it from a PEM file with the key and the chain")
        })?;
        serves(secret, hosts.into_iter().cloned().collect(), now)?;
    }
    Ok(())
}

fn password_secrets(routes: &HttpRoutes) -> BTreeSet<&String> {
    let names = routes.all().filter_map(|route| match &route.rules.login {
        Some(HttpLogin::Secret(name)) => Some(name),
        _ => None,
    });
    names.collect()
}

/// Each with its host names.
fn certificate_secrets(routes: &HttpRoutes) -> BTreeMap<&String, BTreeSet<&String>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for route in routes.all() {
        if let Some(HttpTls::Secret(name)) = &route.tls {
            all.entry(name).or_default().extend(&route.hosts);
        }
    }
    all
}

/// Checks the content that a secret is about to get. It must still cover the hosts that the secret serves.
pub fn secret(state: &State, secret: &Secret, now: Time) -> Result<(), String> {
    let name = &secret.spec.annotations.name;
    let specs = state.services().iter().map(|service| &service.spec);
    let users = specs.filter(|spec| uses_secret(spec, name));
    let users: Vec<_> = users.filter_map(|spec| http::requested(spec).ok()?).collect();
    let is_it = |other: &String| other.eq_ignore_ascii_case(name);
    if users.iter().flat_map(password_secrets).any(is_it) {
        logins::passwords(secret)?;
    }
    let certified = users
        .iter()
        .flat_map(certificate_secrets)
        .filter(|(other, _)| is_it(other));
    let hosts: BTreeSet<_> = certified.flat_map(|(_, hosts)| hosts).collect();
    if hosts.is_empty() {
        return Ok(());
    }
    serves(secret, Vec::new(), now)?;
    let current = state.secrets().named(name).next();
    let Some(Ok(current)) = current.map(|current| certificates::Bundle::parse(&current.spec.data)) else {
        return Ok(());
    };
    if let Ok(new) = certificates::Bundle::parse(&secret.spec.data)
        && !current.lacks_issuer
        && let Some(why) = new.missing_issuer(name)
    {
        return Err(format!("could not replace a complete chain: {why}"));
    }
    let served = hosts.into_iter().filter(|host| current.check_name(host).is_ok());
    serves(secret, served.cloned().collect(), now)
        .map_err(|why| format!("{why}; to change the host names too, use a secret with another name"))
}

pub fn uses_secret(spec: &ServiceSpec, name: &str) -> bool {
    http_secrets(&spec.labels).any(|own| own.eq_ignore_ascii_case(name))
}

/// Refuses to close the sites of another stack. Names none of them, because a deployer's role may hide them.
pub fn removal(state: &State, service: &Service) -> Result<(), String> {
    match logins::foreign_users(state, service).next() {
        None => Ok(()),
        Some(_) => Err(format!(
            "service {} is in use as the login of another stack's routes, which would admit nobody: change those first \
             (see `shoal ingress status`), or let an admin remove its label {SHARED_WITH}",
            service.spec.name
        )),
    }
}

/// For a service that was updated after `before`. An admin can always end the sharing, so this is no refusal.
pub fn closed_logins(before: &State, state: &State, id: &ServiceId) -> Option<String> {
    let (old, new) = (before.service(id)?, state.service(id)?);
    // The leader may not have withdrawn its routes yet.
    let has_route = http::requested(&new.spec)
        .ok()?
        .is_some_and(|own| own.first_forwarded().is_some());
    let is_closed = |(user, route): (&Service, &HttpRoute)| {
        logins::fault(before, user, route).is_none()
            && (!has_route || logins::fault(state, user, route).is_some())
    };
    logins::foreign_users(before, old).any(is_closed).then(|| {
        "routes of another stack use this service as their login, and now admit nobody: \
         roll back, or change their auth (see `shoal ingress status`)"
            .into()
    })
}

/// For a service that was just stored. `old` is the spec that it had.
pub fn warnings(state: &State, id: &ServiceId, old: Option<&ServiceSpec>) -> Vec<String> {
    let Some(service) = state.service(id) else {
        return Vec::new();
    };
    unserved(state, service)
        .into_iter()
        .chain(guards::warnings(state, &service.spec, old))
        .chain(crate::wildcards::hidden_path(state, &service.spec, old))
        .chain(crate::unreached::warning(state, &service.spec, old))
        .chain(advice::of(&service.spec, old))
        .collect()
}

/// Says why it is not served as its labels ask.
fn unserved(state: &State, service: &Service) -> Option<String> {
    let routes = http::requested(&service.spec).ok()??;
    if http::enabled(state).is_none() {
        return Some(format!(
            "label {HTTP_HOST} has no effect until you run `shoal ingress enable`"
        ));
    }
    let refused = routes.claims().find_map(|(route, host)| {
        let conflict = http::conflict(state, service, route, host).map(|conflict| conflict.to_string());
        conflict.or_else(|| other_tls(state, &service.id, route, host))
    });
    // A deploy may create the login's service next, and reports the routes at its end.
    let mut own = routes.all().filter(|_| routes.stack.is_empty());
    refused.or_else(|| own.find_map(|route| logins::fault(state, service, route)))
}

/// Release 0.4 accepted this between services, and a deploy that changes both passes through it.
fn other_tls(state: &State, id: &ServiceId, route: &HttpRoute, host: &str) -> Option<String> {
    let differs = |theirs: &HttpRoute| {
        route.tls_against(theirs, host).is_some() || theirs.tls_against(route, host).is_some()
    };
    let mut all = hosts::routes(state, host).into_iter();
    let (other, _) = all.find(|(other, theirs)| other.id != *id && differs(theirs))?;
    Some(format!(
        "service {} has another {HTTP_TLS} for {host}, and the one on the shortest path that sets the label applies to \
         ALL paths of that name: give both services the same value",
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
