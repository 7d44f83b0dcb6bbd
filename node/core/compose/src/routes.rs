//! Checks a plan's routes and logins against those that exist after it.

use crate::{Cluster, Finding, Findings, Plan, Stack, Step, removal};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_cluster::http;
use shoal_raft_objects::HttpRoutes;
use shoal_raft_objects::labels::{self, HttpForward, HttpLogin};
use std::collections::BTreeMap;

pub(crate) fn check(stack: &Stack, plan: &Plan<'_>, cluster: &Cluster) -> Findings {
    let mut found = Findings::default();
    found.refusals.extend(route_conflicts(plan, cluster));
    found.refusals.extend(lost_path(stack, plan, cluster));
    found.refusals.extend(login_conflicts(stack, plan, cluster));
    let remaining = Vec::from_iter(specs_after(plan, cluster).into_values());
    found.notes.extend(removal::opened(&plan.pruned, &remaining));
    found
}

/// All services' specs by their names, as the plan leaves them.
pub(crate) fn specs_after<'a>(
    plan: &'a Plan<'_>,
    cluster: &'a Cluster,
) -> BTreeMap<&'a String, &'a ServiceSpec> {
    let kept = cluster
        .services
        .iter()
        .filter(|service| !plan.pruned.iter().any(|pruned| pruned.id == service.id));
    let specs = kept
        .map(|service| &service.spec)
        .chain(plan.steps.iter().map(|step| &step.spec));
    specs.map(|spec| (&spec.name, spec)).collect()
}

/// A login takes effect at once, so one that leads nowhere closes a working site. A fault that is deployed already may stay.
fn login_conflicts(stack: &Stack, plan: &Plan<'_>, cluster: &Cluster) -> Vec<Finding> {
    let before = cluster
        .services
        .iter()
        .map(|service| (&service.spec.name, &service.spec));
    let (before, after) = (BTreeMap::from_iter(before), specs_after(plan, cluster));
    let faults = |all: &BTreeMap<&String, &ServiceSpec>, name: &String| {
        let own = all.get(name).and_then(|spec| http::requested(spec).ok()?);
        let HttpRoutes { stack, routes, .. } = own.unwrap_or_default();
        let named = |name: &String| {
            all.get(name)
                .or(all.get(&crate::service_name(&stack, name)))
                .copied()
        };
        // The daemon reports at the end of the deploy if that one is missing or not shared.
        let may_be_hidden = |login: &HttpForward| match login.port {
            Some(_) => {
                named(&login.name).is_none()
                    && login.name.contains('_')
                    && !login.name.starts_with(&format!("{stack}_"))
            }
            None => {
                let mut routes = all.values().filter_map(|spec| http::requested(spec).ok()?);
                !routes.any(|own| own.hosts().into_iter().any(|host| *host == login.name))
            }
        };
        Vec::from_iter(routes.iter().filter_map(|route| match &route.rules.login {
            Some(HttpLogin::Forward(login)) if cluster.is_partial && may_be_hidden(login) => None,
            Some(HttpLogin::Forward(login)) => match login.port {
                Some(port) => login_fault(&stack, &login.name, port, named(&login.name)),
                None => login_host_fault(login, name, all),
            },
            _ => None,
        }))
    };
    // The services of other stacks may use this one's login service.
    let conflict = |name: &&String| {
        let mut found = faults(&after, name);
        found.first()?;
        let known = faults(&before, name);
        found.retain(|why| !known.contains(why));
        let key = match stack.services.iter().find(|own| own.spec.name == **name) {
            Some(own) => format!("services.{}", own.key),
            None => format!("service {name}"),
        };
        Some(Finding::new(key, found.first()?))
    };
    after.keys().filter_map(conflict).collect()
}

fn login_host_fault(
    login: &HttpForward,
    user: &str,
    all: &BTreeMap<&String, &ServiceSpec>,
) -> Option<String> {
    let all = all
        .iter()
        .filter_map(|(name, spec)| Some((name.as_str(), http::requested(spec).ok()??)));
    let all = Vec::from_iter(all);
    let routes = all
        .iter()
        .flat_map(|(name, own)| own.routes.iter().map(|route| (*name, route)));
    let routes = Vec::from_iter(routes.filter(|(_, route)| route.hosts.contains(&login.name)));
    login.route_among(&routes, user).is_none().then(|| {
        format!(
            "its login would admit nobody, because no other service alone has the route / of {}: \
             name the service in auth as http://SERVICE:PORT/PATH",
            login.name
        )
    })
}

fn login_fault(stack: &str, name: &str, port: u16, service: Option<&ServiceSpec>) -> Option<String> {
    let Some(spec) = service else {
        return Some(format!(
            "its login would admit nobody, because the service {name} does not exist: correct the URL in auth, or deploy that service"
        ));
    };
    let routes = http::requested(spec).ok()?.unwrap_or_default().routes;
    let default = labels::http_port(&spec.labels).ok()?;
    let forwarded = routes.iter().filter(|route| route.is_forwarded());
    // A route without a port uses the image's, which may be the login's.
    let ports: Vec<_> = forwarded
        .map(|route| route.port.or(default))
        .collect::<Option<_>>()?;
    if ports.is_empty() {
        return Some(format!(
            "its login would admit nobody, because the service {name} has no route: give it one, which `allow: none` hides"
        ));
    }
    // Only a routed port is checked before a task counts as ready. This file cannot add one to another stack.
    (http::stack(spec) == stack && !ports.contains(&port)).then(|| {
        format!(
            "its login uses port {port} of {name}, which no route of that service has: correct the URL in auth, \
             or add a route with that port, which `allow: none` hides"
        )
    })
}

/// Compares new routes with all that exist after the deploy, so a route may move between the stack's services.
fn route_conflicts(plan: &Plan<'_>, cluster: &Cluster) -> Vec<Finding> {
    let routes = |spec: &ServiceSpec| http::requested(spec).ok().flatten();
    let specs = specs_after(plan, cluster).into_iter();
    let all: BTreeMap<_, _> = specs.map(|(name, spec)| (name, routes(spec))).collect();
    let conflict = |step: &Step<'_>| {
        let new = routes(&step.spec)?;
        let old = step
            .deployed
            .and_then(|old| routes(&old.spec))
            .unwrap_or_default();
        let added = Vec::from_iter(new.claims().filter(|(route, host)| old.at(route, host).is_none()));
        let mut others = all.iter().filter(|(name, _)| ***name != step.spec.name);
        let found = others.find_map(|(name, theirs)| {
            let (theirs, mut added) = (theirs.as_ref()?, added.iter());
            added.find_map(|(route, host)| http::conflict_with(&new.stack, route, host, name, theirs))
        })?;
        Some(Finding::new(
            format!("services.{}", step.service.key),
            found.to_string(),
        ))
    };
    plan.steps.iter().filter_map(conflict).collect()
}

/// A name's first route takes all its other paths from the wildcard. Release 0.4 accepted that for a service with one plain
/// route, of which the daemon only warns.
fn lost_path(stack: &Stack, plan: &Plan<'_>, cluster: &Cluster) -> Option<Finding> {
    let routes = |spec: &ServiceSpec| {
        let own = http::requested(spec).ok().flatten();
        own.filter(|own| own.stack == stack.name)
            .unwrap_or_default()
            .routes
    };
    let before = Vec::from_iter(cluster.services.iter().flat_map(|old| routes(&old.spec)));
    let after = Vec::from_iter(specs_after(plan, cluster).into_values().flat_map(routes));
    let lost = http::guards::lost_paths(&before, &after);
    lost.into_iter().find_map(|(host, wide)| {
        let step = plan.steps.iter().find(|step| match &routes(&step.spec)[..] {
            [only] if only.is_plain() => false,
            own => own.iter().any(|route| route.hosts.contains(host)),
        })?;
        let (path, wildcard) = (&wide.path, http::wildcard_of(host));
        let message = format!(
            "{host}{path} would get 404, because a name with a route of its own takes none from {wildcard}: \
             add {host} to the host names of that route, or close the path with a route that has `allow: none`"
        );
        Some(Finding::new(format!("services.{}", step.service.key), message))
    })
}
