//! The routes that the nodes' proxies see failing, or whose tasks have served neither a probe nor a visitor: one problem for each service.

use crate::codes::*;
use shoal_api_types::problems::{Problem, ProblemKind, ProxyFindings};
use shoal_node_core_cluster::{http, node_loss};
use shoal_node_core_host::task::http_probe;
use shoal_raft_objects::ingress_entry::{BackendEntry, BackendState};
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{FeatureLevel, Now, Service, labels};
use shoal_raft_store::State;
use std::time::Duration;

/// For a service that was stopped, and whose visitors have found no task since then.
const START_TIME: Duration = Duration::from_secs(20);

/// `proxies` has the name of each one's node.
pub(crate) fn problems(state: &State, proxies: &[(&str, &ProxyFindings)], now: Now) -> Vec<Problem> {
    let mut alarmed = proxies.to_vec();
    alarmed.retain(|(_, seen)| !seen.failing.is_empty() || !seen.unserved.is_empty());
    let of_service = |service: &Service| {
        let (route, host) = service.http.as_ref()?.first_forwarded()?;
        if http::is_stopped(service) {
            return None;
        }
        // Their reasons continue the route's name.
        let found = failing(state, service, &alarmed, now).or_else(|| unproven(state, service, proxies))?;
        Some(Problem {
            id: format!("ingress/{}/{}", service.id, found.code),
            kind: ProblemKind::Service,
            name: service.spec.name.clone(),
            object_id: service.id.to_string(),
            stack: http::stack(&service.spec).into(),
            reason: format!("{host}{}{}", route.path.trim_end_matches('/'), found.reason),
            ..found
        })
    };
    let services = state.services().iter();
    services.filter_map(|service| of_service(service)).collect()
}

/// An application may have no use for the probe's path, so one good response to a visitor outweighs it.
fn unproven(state: &State, service: &Service, proxies: &[(&str, &ProxyFindings)]) -> Option<Problem> {
    let tasks = || {
        let all = state.tasks_of_service(&service.id);
        all.filter(|task| node_loss::is_serving(state, task))
    };
    let first = tasks().next()?;
    let is_unproven = tasks().all(|task| {
        http_probe::is_doubt(&task.status.err)
            && !proxies
                .iter()
                .any(|(_, seen)| seen.proven.contains(task.id.as_str()))
    });
    // An older proxy does not tell whom it has served.
    if !is_unproven
        || http::proxy_nodes(state).any(|node| node.description.feature_level() < FeatureLevel::V8)
    {
        return None;
    }
    Some(Problem {
        node: state.node(&first.node_id)?.display_name().into(),
        hint: format!("shoal service logs --tail 50 {}", service.spec.name),
        ..PROBE_FAILING.because(format!(" has served no visitor yet; {}", first.status.err))
    })
}

fn failing(
    state: &State,
    service: &Service,
    proxies: &[(&str, &ProxyFindings)],
    now: Now,
) -> Option<Problem> {
    if proxies.is_empty() {
        return None;
    }
    let backends = state
        .tasks_of_service(&service.id)
        .filter_map(|task| http::backend(state, task));
    let mut backends: Vec<_> = backends
        .filter(|own| own.state != BackendState::Draining)
        .collect();
    if backends.iter().any(|own| own.state == BackendState::Ready) {
        backends.retain(|own| own.state == BackendState::Ready);
    }
    let all = proxies.iter().filter_map(|(node, seen)| {
        let found = match backends.is_empty() {
            true => no_task(service, seen, now),
            false => failing_tasks(state, service, &backends, seen),
        };
        Some((*node, found?))
    });
    let all: Vec<_> = all.collect();
    let others = match all.len() {
        0 | 1 => String::new(),
        count => format!(" and {} more", count - 1),
    };
    let (node, found) = all
        .into_iter()
        .min_by_key(|(node, found)| (found.severity, *node))?;
    Some(Problem {
        node: node.into(),
        reason: format!(", through the proxy on {node}{others}: {}", found.reason),
        ..found
    })
}

fn no_task(service: &Service, seen: &ProxyFindings, now: Now) -> Option<Problem> {
    let update = service.update_status.as_ref().map(|status| status.state);
    let is_starting = now.clock.since(service.meta.changed) < START_TIME
        && matches!(
            update,
            None | Some(UpdateState::Completed | UpdateState::RollbackCompleted)
        );
    (seen.unserved.contains(&service.spec.name) && !is_starting).then(|| Problem {
        hint: format!("shoal service explain {}", service.spec.name),
        ..ROUTE_FAILING.because("no task is ready")
    })
}

fn failing_tasks(
    state: &State,
    service: &Service,
    backends: &[BackendEntry],
    seen: &ProxyFindings,
) -> Option<Problem> {
    let failing = backends
        .iter()
        .filter_map(|own| Some((own, seen.failing.get(own.task.as_str())?.as_str())));
    let failing: Vec<_> = failing.collect();
    // A request that cannot connect goes to another task.
    let is_retried = |cause: &str| matches!(cause, "refused" | "unreachable");
    let (backend, cause) = *failing.iter().min_by_key(|(_, cause)| is_retried(cause))?;
    let (name, port) = (&service.spec.name, backend.address.port());
    let logs = format!("shoal service logs --tail 50 {name}");
    let (what, hint) = match cause {
        "refused" => (
            "refuses connections",
            format!("{logs}; to restart it: shoal service update --force {name}"),
        ),
        "unreachable" => ("cannot be reached", "shoal network doctor".into()),
        "silent" => (
            "does not respond",
            format!("{logs}; if the application works: shoal network doctor"),
        ),
        "broken" if labels::http_tls_ports(&service.spec.labels).next().is_some() => (
            "sends invalid or incomplete responses",
            format!("{logs}; check that only the routes whose ports serve TLS have protocol=https"),
        ),
        "broken" => (
            "sends invalid or incomplete responses",
            format!(
                "{logs}; check that port {port} serves HTTP without TLS, or set shoal.http.protocol=https"
            ),
        ),
        "server-error" => ("responds to most requests with errors (5xx)", logs),
        _ => ("fails", logs),
    };
    let node = state.node(&backend.node)?.display_name();
    let mut reason = format!("port {port} of the task on {node} {what}");
    if backends.len() > 1 {
        reason += &format!(" ({} of {} tasks fail)", failing.len(), backends.len());
    }
    let code = ROUTE_FAILING.error_if(failing.len() == backends.len() || !is_retried(cause));
    Some(Problem {
        hint,
        ..code.because(reason)
    })
}
