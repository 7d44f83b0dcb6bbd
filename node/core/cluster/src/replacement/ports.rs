//! The ports that a successor has to serve before it counts as running. Many files publish ports on which nothing
//! listens, so only those count that its predecessor served.

use super::{is_serving, overlap};
use crate::orchestrator::replica_tasks;
use crate::task::by_age;
use crate::{constraint, images, volumes};
use shoal_api_types::labels::STACK_REVISION;
use shoal_node_core_host::task::http_probe::Probe;
use shoal_node_core_host::task::routed_port::{INTERIM, is_watched, watched_ports};
use shoal_node_core_host::task::unpublished_ports;
use shoal_raft_objects::labels::ServiceOptions;
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{FeatureLevel, PortConfig, Service, ServiceSpec, Task};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::sync::Arc;

pub(crate) fn awaited_ports(state: &State, new: &Task) -> Vec<u16> {
    let service = state.service(&new.service_id);
    let Some(service) = service.filter(|_| is_watched(new)) else {
        return Vec::new();
    };
    let others = replica_tasks(state, new).filter(|old| old.id != new.id);
    let others: Vec<_> = others.map(|old| &**old).collect();
    let mut ports = inherited(new, &others, || is_return(state, service, new));
    // A port that a deploy moves: its successor must serve it, and so must its owner while that keeps an old task serving.
    let has_overlap = others
        .iter()
        .any(|old| is_serving(old) && overlap::starts_first(state, old));
    for port in watched_ports(new).filter(|port| port.is_interim()) {
        match port.deferred() {
            Some(number) if is_served(state, number) => ports.push(port.target_port),
            None if !has_overlap => ports.retain(|own| *own != port.target_port),
            _ => {}
        }
    }
    match !ports.is_empty() && is_joined(state, service) {
        true => Vec::new(),
        false => ports,
    }
}

/// The server may belong to a service that joins the task's network, and so starts only once the task runs.
fn is_joined(state: &State, service: &Service) -> bool {
    let joins =
        |other: &Service| volumes::network_owner(&other.spec.task_template) == Some(&service.spec.name);
    state.services().iter().any(|other| joins(other))
}

/// The task whose HTTP probe `new` has to pass too. A return must succeed even while a database is down.
pub(crate) fn probed_predecessor(state: &State, new: &Task) -> Option<Arc<Task>> {
    let service = state.service(&new.service_id).filter(|_| is_watched(new))?;
    let others = replica_tasks(state, new).filter(|old| old.id != new.id);
    let others: Vec<_> = others.map(|old| &**old).collect();
    let old = predecessor(new, &others).filter(|old| inherits_probe(old, new))?;
    let is_exempt = is_return(state, service, new) || is_joined(state, service);
    let mut tasks = replica_tasks(state, new);
    tasks.find(|task| !is_exempt && task.id == old.id).cloned()
}

fn inherits_probe(old: &Task, new: &Task) -> bool {
    let path = |task: &Task| Probe::of(task).map(|probe| probe.path);
    // Such a version may have routes that it is about to give up.
    let revision = new.service.labels.get(STACK_REVISION);
    let is_interim = revision.is_some_and(|label| label.contains(INTERIM));
    old.status.passed_probe && !is_interim && path(old) == path(new)
}

/// Its HTTP port on the ingress network, if it serves until its successor is ready.
pub(crate) fn serving_address(state: &State, old: &Task) -> Option<SocketAddrV4> {
    let port = old.status.container.as_ref()?.http_port?;
    let mut attachments = old.networks.iter();
    let on = attachments.find(|on| state.network(&on.network).is_some_and(|own| own.spec.ingress))?;
    (is_serving(old) && overlap::starts_first(state, old)).then_some(SocketAddrV4::new(on.address, port))
}

/// The warning for an update of a Compose service with ports, if a node of release 0.4 may run it.
pub fn unchecked_ports(state: &State, spec: &ServiceSpec) -> Option<String> {
    let is_checked = spec
        .task_template
        .container_spec
        .iter()
        .any(|it| it.healthcheck.is_some());
    let has_ports = !is_checked
        && spec
            .endpoint_spec
            .iter()
            .any(|endpoint| !endpoint.ports.is_empty());
    if !has_ports || !ServiceOptions::of(&spec.labels).compose {
        return None;
    }
    let old = state.nodes().iter().find(|node| {
        node.is_schedulable()
            && node.description.feature_level() < FeatureLevel::V8
            && constraint::satisfies(node, &spec.task_template)
    })?;
    Some(format!(
        "{} has an older version of Shoal, so a task there counts as ready even if it never listens on its published port: \
         upgrade that node, or add a health check",
        old.display_name()
    ))
}

/// Whether a task has served this published port.
fn is_served(state: &State, number: u16) -> bool {
    state.services().iter().any(|service| {
        let mut ports = service
            .endpoint
            .ports
            .iter()
            .filter(|port| port.published_port == number);
        ports.any(|port| {
            let mut reports = state
                .tasks_of_service(&service.id)
                .flat_map(|task| &task.status.served_ports);
            reports.any(|served| served.contains(&port.target_port))
        })
    })
}

/// The task of another version that `new` is compared with. `others` are the replica's tasks. Attempts that never ran have no
/// report, so their retries are compared with the same task.
fn predecessor<'a>(new: &Task, others: &[&'a Task]) -> Option<&'a Task> {
    let serving = others.iter().copied().find(|old| is_serving(old));
    let reported = others.iter().copied().filter(|old| has_report(old));
    let old = serving.or_else(|| reported.max_by(|a, b| by_age(a, b)))?;
    (!is_same_version(old, new) || old.spec.force_update != new.spec.force_update).then_some(old)
}

fn has_report(task: &Task) -> bool {
    task.status.served_ports.is_some()
}

fn inherited(new: &Task, others: &[&Task], is_return: impl FnOnce() -> bool) -> Vec<u16> {
    let Some(old) = predecessor(new, others) else {
        return Vec::new();
    };
    let serves = |task: &Task, port: u16| {
        let mut served = task.status.served_ports.iter().flatten();
        served.any(|own| *own == port)
    };
    // An update may change either side of `8080:80`.
    let continues = |was: &PortConfig, port: &PortConfig| {
        was.target_port == port.target_port
            || (was.published_port == port.published_port && was.published_port != 0)
    };
    let was_served = |port: &&PortConfig| {
        watched_ports(old).any(|was| serves(old, was.target_port) && continues(was, port))
    };
    let published = watched_ports(new).filter(was_served);
    let mut ports: Vec<u16> = published.map(|port| port.target_port).collect();
    if ports.is_empty() {
        ports = unpublished_ports::inherited(old, new);
    }
    // An earlier version cannot be asked for a port that only a later one has opened.
    let own = others
        .iter()
        .copied()
        .filter(|own| has_report(own) && is_same_version(own, new));
    match own.max_by(|a, b| by_age(a, b)) {
        Some(own) => ports.retain(|port| serves(own, *port)),
        None if !ports.is_empty() && is_return() => ports.clear(),
        None => {}
    }
    Vec::from_iter(BTreeSet::from_iter(ports))
}

fn is_same_version(old: &Task, new: &Task) -> bool {
    old.spec.container_spec == new.spec.container_spec
        && old.ports == new.ports
        && !images::differs(new.image.as_deref(), old.image.as_deref())
}

/// Whether `new` belongs to a rollback, or has the version of a good revision.
fn is_return(state: &State, service: &Service, new: &Task) -> bool {
    let update = service.update_status.as_ref().map(|status| status.state);
    let mut versions = state
        .revisions()
        .iter()
        .flat_map(|revision| revision.restorable());
    update == Some(UpdateState::RollbackStarted)
        || versions.any(|good| {
            good.spec.name == service.spec.name
                && good.spec.task_template.container_spec == new.spec.container_spec
                && good.spec.endpoint_spec == service.spec.endpoint_spec
                && !images::differs(new.image.as_deref(), good.image.as_deref())
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::labels::{COMPOSE, HTTP_HOST, HTTP_PATH};
    use shoal_raft_objects::TaskState::{self, Failed, Pending, Running, Shutdown};

    const NONE: [u16; 0] = [];

    /// It publishes 80, 443 and 9229 as 1080, 1443 and 10229.
    fn task(age: u64, image: &str, state: TaskState, served: Option<&[u16]>) -> Task {
        let mut task = Task::default();
        task.meta.version = age;
        task.service.labels.insert(COMPOSE.into(), "true".into());
        let container = Arc::make_mut(&mut task.spec)
            .container_spec
            .get_or_insert_default();
        container.image = image.into();
        task.ports.extend([80, 443, 9229].map(|port| PortConfig {
            target_port: port,
            published_port: port + 1000,
            ..PortConfig::default()
        }));
        task.desired = state.clamp(Running, Shutdown);
        task.status.state = state;
        task.status.served_ports = served.map(Vec::from);
        task
    }

    #[test]
    fn a_successor_awaits_the_published_ports_that_were_served() {
        let old = task(1, "v1", Running, Some(&[80, 443]));
        let awaited = |change: fn(&mut Task)| {
            let mut new = task(9, "v2", Pending, None);
            change(&mut new);
            inherited(&new, &[&old], || false)
        };
        assert_eq!(awaited(|_| {}), [80, 443]);
        assert_eq!(awaited(|new| new.ports[0].target_port = 3000), [443, 3000]);
        assert_eq!(awaited(|new| new.ports[0].published_port = 1), [80, 443]);
        assert_eq!(awaited(|new| new.ports[1].protocol = "udp".into()), [80]);
        assert_eq!(awaited(|new| new.ports.truncate(1)), [80]);
        assert_eq!(awaited(|new| new.service.labels.clear()), NONE);
    }

    #[test]
    fn a_retry_awaits_them_and_a_replacement_after_a_crash_does_not() {
        let (old, failed) = (task(1, "v1", Shutdown, Some(&[80])), task(2, "v2", Failed, None));
        let mut new = task(9, "v2", Pending, None);
        assert_eq!(inherited(&new, &[&old, &failed], || false), [80]);
        let on_older_node = task(2, "v3", Running, None);
        assert_eq!(inherited(&new, &[&old, &on_older_node], || false), NONE);
        let crashed = task(2, "v2", Failed, Some(&[80]));
        assert_eq!(inherited(&new, &[&old, &crashed], || false), NONE);
        Arc::make_mut(&mut new.spec).force_update = 1;
        assert_eq!(inherited(&new, &[&old, &crashed], || false), [80]);
    }

    #[test]
    fn unpublished_ports_count_if_no_published_one_was_served() {
        let new = task(9, "v2", Pending, None);
        let backend = task(1, "v1", Running, Some(&[8000]));
        assert_eq!(inherited(&new, &[&backend], || false), [8000]);
        assert_eq!(inherited(&new, &[&backend], || true), NONE);
        let site = task(1, "v1", Running, Some(&[80, 8000]));
        assert_eq!(inherited(&new, &[&site], || false), [80]);
        let worker = task(1, "v1", Running, Some(&[]));
        assert_eq!(inherited(&new, &[&worker], || false), NONE);
    }

    #[test]
    fn a_successor_inherits_only_a_probe_that_was_passed() {
        let (mut old, mut new) = (task(1, "v1", Running, Some(&[80])), task(9, "v2", Pending, None));
        for task in [&mut old, &mut new] {
            task.service
                .labels
                .insert(HTTP_HOST.into(), "shop.example".into());
        }
        assert!(!inherits_probe(&old, &new));
        old.status.passed_probe = true;
        assert!(inherits_probe(&old, &new));
        new.service.labels.insert(HTTP_PATH.into(), "/api".into());
        assert!(!inherits_probe(&old, &new));
    }

    #[test]
    fn a_rollback_awaits_only_what_its_own_version_served() {
        let (first, second) = (
            task(1, "v1", Shutdown, Some(&[80])),
            task(2, "v2", Running, Some(&[80, 443])),
        );
        let new = task(9, "v1", Pending, None);
        assert_eq!(inherited(&new, &[&first, &second], || true), [80]);
        assert_eq!(inherited(&new, &[&second], || true), NONE);
    }
}
