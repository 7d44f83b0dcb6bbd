//! Finds the paths that a change of routes opens or closes, although its author may not have meant to.

use super::claims::{requested, stack, wildcard_of};
use shoal_raft_objects::labels::{HTTP_ALLOW, HTTP_AUTH, HttpRoute, HttpRules};
use shoal_raft_objects::{HttpRoutes, ServiceSpec};
use std::collections::BTreeSet;

/// The label of a guard that only `was` has.
pub fn lacking(was: &HttpRules, is: &HttpRules) -> Option<&'static str> {
    match () {
        () if was.login.is_some() && is.login.is_none() => Some(HTTP_AUTH),
        () if was.allow.is_some() && is.allow.is_none() => Some(HTTP_ALLOW),
        () => None,
    }
}

/// The one of `routes` that takes the requests for a place. Of two for one place, the last.
pub fn serving<'a>(
    routes: impl IntoIterator<Item = &'a HttpRoute>,
    host: &str,
    (path, exact): (&str, bool),
) -> Option<&'a HttpRoute> {
    let covers =
        |route: &&HttpRoute| route.matches(path) && (exact || !route.exact) && route.hosts.contains(host);
    routes.into_iter().filter(covers).max_by_key(|route| route.rank())
}

/// The route that takes those requests to tasks. Only a name without routes takes its wildcard's.
fn forwarding<'a>(routes: &'a [HttpRoute], host: &str, place: &HttpRoute) -> Option<&'a HttpRoute> {
    let route = match routes.iter().any(|route| route.hosts.contains(host)) {
        true => serving(routes, host, place.place()),
        false => serving(routes, &wildcard_of(host), place.place()),
    };
    route.filter(|route| route.is_forwarded())
}

/// Describes a place that is still served without a guard that `old` had there, as "HOST/PATH by LABEL".
/// `new` is `None` for a removal. `all` are the specs after the change, with or without that service's.
pub fn ended<'a>(
    old: &ServiceSpec,
    new: Option<&ServiceSpec>,
    all: impl IntoIterator<Item = &'a ServiceSpec>,
) -> Option<String> {
    let routes = |spec| requested(spec).ok().flatten().unwrap_or_default();
    let before = Some(routes(old)).filter(|own| own.all().any(HttpRoute::is_guarded))?;
    let own = new.map(routes).unwrap_or_default();
    let others = all
        .into_iter()
        .filter(|other| other.name != old.name && stack(other) == stack(old));
    let others = others.filter_map(|other| requested(other).ok()?);
    let after = Vec::from_iter(others.flat_map(|it| it.routes).chain(own.routes.iter().cloned()));
    let mut opened = before.claims().chain(own.claims()).filter_map(|(place, host)| {
        let was = &forwarding(&before.routes, host, place)?.rules;
        let label = lacking(was, &forwarding(&after, host, place)?.rules)?;
        Some((format!("{host}{}", place.path), label))
    });
    let (first, label) = opened.next()?;
    Some(match opened.any(|(other, _)| other != first) {
        true => format!("{first} and other routes by {label}"),
        false => format!("{first} by {label}"),
    })
}

/// A guarded path that another name of the service leads to the same tasks, by a shorter path without that guard.
pub struct Bypass<'a> {
    pub guarded: &'a HttpRoute,
    pub host: &'a str,
    pub open: &'a HttpRoute,
    pub label: &'static str,
}

pub fn bypasses(own: &HttpRoutes) -> Vec<Bypass<'_>> {
    let (hosts, mut found) = (own.hosts(), Vec::new());
    for guarded in own.all().filter(|route| route.is_guarded()) {
        found.extend(hosts.iter().filter_map(|host| {
            let open = forwarding(&own.routes, host, guarded).filter(|it| it.place() != guarded.place())?;
            Some(Bypass {
                guarded,
                host,
                open,
                label: lacking(&guarded.rules, &open.rules)?,
            })
        }));
    }
    found
}

/// For each name that gets its first routes in `after`, a route of its wildcard that it loses. Each side has all routes of a stack.
pub fn lost_paths<'a>(before: &[HttpRoute], after: &'a [HttpRoute]) -> Vec<(&'a str, &'a HttpRoute)> {
    let known = BTreeSet::from_iter(before.iter().flat_map(|route| &route.hosts));
    let new = BTreeSet::from_iter(after.iter().flat_map(|route| &route.hosts));
    let lost = |host: &'a String| {
        let wildcard = wildcard_of(host);
        let is_lost = |wide: &&HttpRoute| {
            wide.hosts.contains(&wildcard)
                && serving(before, &wildcard, wide.place()).is_some()
                && serving(after, host, wide.place()).is_none()
        };
        let shortest = after.iter().filter(is_lost).min_by_key(|wide| wide.rank());
        Some((host.as_str(), shortest?))
    };
    let new = new.into_iter().filter(|host| !known.contains(host));
    new.filter_map(lost).collect()
}
