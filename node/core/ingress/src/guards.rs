//! A login or a list of addresses ends only on request, and never silently.

use shoal_node_core_cluster::http;
use shoal_node_core_cluster::http::guards::{self, Bypass};
use shoal_raft_objects::labels::{
    HttpRoute, STACK_OWN_ROUTES, STACK_REVISION, has_http_routes, http_key, http_labels, http_routes,
};
use shoal_raft_objects::{HttpRoutes, ServiceSpec};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// Completes another client's update of a stack's service, and returns a warning. `docker stack deploy` replaces all labels
/// and reads no `x-shoal`, so a guard that it lacks may still be in the file. The named routes that it lacks stay too,
/// because they say which paths are guarded.
pub fn keep(old: &ServiceSpec, spec: &mut ServiceSpec) -> Result<Option<String>, String> {
    let given = &spec.labels;
    if http::stack(old).is_empty() || given.contains_key(STACK_REVISION) {
        return Ok(None);
    }
    if !has_http_routes(given) {
        return Ok(keep_routes(old, spec));
    }
    let lacking = || http_labels(&old.labels).filter(|(label, _)| !given.contains_key(*label));
    let guards = lacking().filter(|(label, value)| match http_key(label).1 {
        "auth" => *value != "off",
        "allow" => *value != "all",
        _ => false,
    });
    let guards = Vec::from_iter(guards.map(|(label, _)| label.as_str()));
    // Release 0.4 stored any value of these labels, and one that is invalid guards nothing.
    let (false, Ok(before)) = (guards.is_empty(), http_routes(&old.labels)) else {
        return Ok(None);
    };
    let names = BTreeSet::from_iter(http_labels(given).filter_map(|(label, _)| http_key(label).0));
    let kept = lacking().filter(|(label, _)| match http_key(label) {
        (Some(name), _) if !names.contains(name) => true,
        (_, "auth-headers") => guards.contains(&label.trim_end_matches("-headers")),
        (_, key) => matches!(key, "auth" | "allow"),
    });
    let mut labels = given.clone();
    labels.extend(kept.map(|(label, value)| (label.clone(), value.clone())));

    // The user's domains were checked for the given labels, so the kept routes may claim nothing new.
    let known = [before, http_routes(given)?].concat();
    let is_known = |route: &HttpRoute| {
        let alike = |other: &&HttpRoute| other.place() == route.place() && other.tls == route.tls;
        let has = |host| known.iter().filter(alike).any(|other| other.hosts.contains(host));
        route.hosts.iter().all(has)
    };
    let guards = guards.join(", ");
    let remedy = "to end one, set it to off (auth) or all (allow) in deploy.labels";
    if !http_routes(&labels).is_ok_and(|routes| routes.iter().all(is_known)) {
        return Err(format!(
            "this version lacks labels that restrict access ({guards}), and they do not fit its routes: \
             use `shoal stack deploy`, or put them into deploy.labels; {remedy}"
        ));
    }
    spec.labels = labels;
    Ok(Some(format!(
        "the labels that restrict access ({guards}) and any named routes are kept, although this version lacks them: {remedy}"
    )))
}

/// For routes that the file has where that client does not look. An update that starts from the stored spec has the mark itself.
fn keep_routes(old: &ServiceSpec, spec: &mut ServiceSpec) -> Option<String> {
    let mark = old.labels.get_key_value(STACK_OWN_ROUTES)?;
    if spec.labels.contains_key(STACK_OWN_ROUTES) || !has_http_routes(&old.labels) {
        return None;
    }
    let kept = http_labels(&old.labels).chain([mark]);
    (spec.labels).extend(kept.map(|(label, value)| (label.clone(), value.clone())));
    Some(
        "its routes are kept as they were, because this client reads no x-shoal: change or remove them with `shoal stack deploy`"
            .into(),
    )
}

/// Warns of what `spec` opens.
pub(crate) fn warnings(state: &State, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Vec<String> {
    let all = state.services().iter().map(|service| &service.spec);
    let ended = old
        .and_then(|old| guards::ended(old, Some(spec), all))
        .map(|what| {
            format!(
                "this version ends the protection of {what}: if you did not mean that, set the label again"
            )
        });
    let aliases = |spec| aliases(&http::requested(spec).ok().flatten().unwrap_or_default());
    let known = old.map(aliases).unwrap_or_default();
    let alias = aliases(spec).into_iter().find(|it| !known.contains(it));
    ended.into_iter().chain(alias).collect()
}

/// Only a warning, because an application may serve other pages under each name.
fn aliases(own: &HttpRoutes) -> BTreeSet<String> {
    let describe = |Bypass {
                        guarded,
                        host,
                        open,
                        label,
                    }| {
        let has_same_pages = open.target() == guarded.target()
            && [open, guarded].iter().all(|it| !it.rules.strip || it.path == "/");
        let (path, other) = (&guarded.path, guarded.hosts.first()?);
        (has_same_pages && !open.is_guarded()).then(|| {
            format!(
                "{host}{path} is open, although {other}{path} has {label}: if they are the same pages, \
                 add {host} to the host names of that route"
            )
        })
    };
    guards::bypasses(own).into_iter().filter_map(describe).collect()
}

/// A name with routes of its own takes none from its wildcard. Describes each guarded path of the wildcard that this opens.
pub(crate) fn bypassed(own: &HttpRoutes) -> BTreeSet<String> {
    let describe = |Bypass {
                        guarded, host, label, ..
                    }| {
        let (wildcard, path) = (http::wildcard_of(host), &guarded.path);
        guarded.hosts.contains(&wildcard).then(|| {
            format!(
                "{host}{path} would be open, although {wildcard}{path} has {label}, because a name with a route of its own \
                 takes none from a wildcard: add {host} to the host names of that route, or give it an open route for {path}"
            )
        })
    };
    guards::bypasses(own).into_iter().filter_map(describe).collect()
}
