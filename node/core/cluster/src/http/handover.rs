//! Labels apply at once, but tasks are replaced one by one. Meanwhile a route keeps what the previous tasks rely on.

use super::guards::{lacking, serving};
use crate::orchestrator::is_dirty;
use crate::task::{is_desired, is_over};
use shoal_raft_objects::labels::{HttpLogin, HttpRoute, HttpTarget, http_routes, http_targets};
use shoal_raft_objects::{Service, Task, TaskState};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// A login or allow-list stays until the last previous task stops. A path stays with its previous route while the running tasks
/// were not made for the port and protocol of its new one.
pub(super) fn adjust(state: &State, service: &Service, routes: &mut Vec<HttpRoute>) {
    let Some(granted) = service.http.as_ref() else {
        return;
    };
    let is_previous = |task: &&Task| is_dirty(service, task, state.node(&task.node_id).map(|node| &**node));
    let tasks = state.tasks_of_service(&service.id).map(|task| &**task);
    let (previous, new): (Vec<_>, Vec<_>) = tasks
        .filter(|task| is_desired(task) && !is_over(task))
        .partition(is_previous);
    if previous.is_empty() {
        return;
    }
    let lagging = Lagging::of(&previous, &new, routes);
    if lagging.is_none() && !granted.routes.iter().any(HttpRoute::is_guarded) {
        return;
    }
    let all = granted.routes.iter().chain(&*routes);
    let places: BTreeSet<_> = all
        .flat_map(|route| route.hosts.iter().map(|host| (route.place(), host)))
        .collect();
    let mut changes: Vec<(Change, BTreeSet<String>)> = Vec::new();
    for (place, host) in places {
        let Some(change) = change(&granted.routes, routes, lagging.as_ref(), host, place) else {
            continue;
        };
        match changes.iter_mut().find(|(other, _)| *other == change) {
            Some((_, hosts)) => drop(hosts.insert(host.clone())),
            None => changes.push((change, [host.clone()].into())),
        }
    }
    for (Change { route, is_omitted }, hosts) in changes {
        for other in routes.iter_mut().filter(|other| other.place() == route.place()) {
            other.hosts.retain(|host| !hosts.contains(host));
        }
        routes.extend((!is_omitted).then_some(HttpRoute { hosts, ..route }));
    }
}

/// The running tasks, while none of them can serve one of the wanted routes.
struct Lagging {
    targets: BTreeSet<HttpTarget>,
    /// Of the oldest. The grant no longer has them if a new task has run, and failed.
    routes: Vec<HttpRoute>,
}

impl Lagging {
    fn of(previous: &[&Task], new: &[&Task], wanted: &[HttpRoute]) -> Option<Self> {
        let runs = |task: &&&Task| task.status.state == TaskState::Running;
        if new.iter().any(|task| runs(&task)) {
            return None;
        }
        let running = || previous.iter().filter(runs);
        let oldest = running().min_by_key(|task| task.spec_version)?;
        let mut lagging = Self {
            targets: running()
                .flat_map(|task| http_targets(&task.service.labels))
                .collect(),
            routes: Vec::new(),
        };
        if wanted.iter().all(|route| lagging.serves(route)) {
            return None;
        }
        lagging.routes = http_routes(&oldest.service.labels).unwrap_or_default();
        Some(lagging)
    }

    fn serves(&self, route: &HttpRoute) -> bool {
        route.target().is_none_or(|target| self.targets.contains(&target))
    }
}

/// Replaces the wanted route of a place.
#[derive(PartialEq)]
struct Change {
    /// Without hosts.
    route: HttpRoute,
    /// The place gets no route, so that a shorter path takes its requests.
    is_omitted: bool,
}

/// `None` if the wanted routes can serve the place as they are.
fn change(
    granted: &[HttpRoute],
    wanted: &[HttpRoute],
    lagging: Option<&Lagging>,
    host: &str,
    place: (&str, bool),
) -> Option<Change> {
    let old = serving(granted, host, place)?;
    let new = serving(wanted, host, place).filter(|new| new.is_forwarded())?;
    let own = [new, old].into_iter().find(|route| route.place() == place)?;
    let like = |model: &HttpRoute, is_omitted| {
        let mut rules = model.rules.clone();
        let all = [&new.rules, &old.rules, &model.rules];
        rules.allow = all.iter().find_map(|rules| rules.allow.clone());
        rules.login = all.iter().find_map(|rules| rules.login.clone());
        rules.strip &= model.path == own.path;
        let route = HttpRoute {
            hosts: BTreeSet::new(),
            path: own.path.clone(),
            exact: own.exact,
            tls: new.tls.clone(),
            port: model.port,
            protocol: model.protocol,
            rules,
        };
        Some(Change { route, is_omitted })
    };
    let working = lagging.filter(|tasks| !tasks.serves(new)).and_then(|tasks| {
        let mut earlier = [old].into_iter().chain(serving(&tasks.routes, host, place));
        earlier.find(|route| tasks.serves(route))
    });
    if let Some(working) = working {
        // A copy at a longer path would remove that path instead.
        let removes_path = working.rules.redirect.is_some() || (working.rules.strip && working.path != "/");
        if working.path == own.path || !removes_path {
            return like(working, false);
        }
        let shorter = serving(wanted, host, working.place());
        if shorter.is_some_and(|it| {
            it.place() == working.place() && (!new.is_guarded() || guards(it) == guards(new))
        }) {
            return like(working, true);
        }
    }
    let opens = lacking(&old.rules, &new.rules).is_some();
    like(own, false).filter(|_| opens && old.is_forwarded())
}

fn guards(route: &HttpRoute) -> (&Option<Vec<String>>, &Option<HttpLogin>) {
    (&route.rules.allow, &route.rules.login)
}
