//! The host names and the certificate that a limited user's service may have in the HTTPS ingress.

use crate::admit::{Denied, Verdict};
use shoal_api_types::access::Grant;
use shoal_api_types::labels::{HttpOptions, HttpTls};
use shoal_api_types::swarm::ServiceSpec;
use std::collections::BTreeSet;

/// A service keeps the names that an admin gave it, but only with their path and certificate.
pub fn check_domains(grant: &Grant, spec: &ServiceSpec, stored: Option<&ServiceSpec>) -> Verdict {
    let is_allowed =
        |host: &str| grant.domains.is_empty() || grant.domains.iter().any(|it| is_within(host, it));
    let mut hosts = added(spec, stored).into_iter().flat_map(|added| added.hosts);
    match hosts.find(|host| !is_allowed(host)) {
        Some(host) => Err(Denied(format!(
            "the host name {host} is outside the user's domains ({}); an admin can change them with `shoal user update --domain`",
            grant.domains.join(", ")
        ))),
        None => Ok(()),
    }
}

/// The name of the secret that `spec` uses as the certificate of a route that `stored` lacks.
pub fn new_certificate(spec: &ServiceSpec, stored: Option<&ServiceSpec>) -> Option<String> {
    match added(spec, stored)?.tls? {
        HttpTls::Secret(name) => Some(name),
        _ => None,
    }
}

/// The routes that `stored` lacks. Invalid labels give no route, and the leader refuses them.
fn added(spec: &ServiceSpec, stored: Option<&ServiceSpec>) -> Option<HttpOptions> {
    let options = |spec: &ServiceSpec| HttpOptions::of(&spec.labels).ok().flatten();
    let mut new = options(spec)?;
    let old = stored
        .and_then(options)
        .filter(|old| old.path == new.path && old.tls == new.tls);
    let kept: BTreeSet<_> = old.into_iter().flat_map(|old| old.hosts).collect();
    new.hosts.retain(|host| !kept.contains(host));
    (!new.hosts.is_empty()).then_some(new)
}

/// `a.example` covers itself and all names below it, `*.a.example` only the latter.
fn is_within(host: &str, domain: &str) -> bool {
    let below = host.strip_suffix(domain.trim_start_matches("*."));
    host == domain || below.is_some_and(|start| start.ends_with('.'))
}
