//! When and how a task that has turned unhealthy is stopped.
//!
//! A task with data has no other copy to take over, and its successor would repeat its crash recovery from the beginning.

use super::start::{DEADLINE_DEFAULT, progress_deadline};
use super::unpublished_ports::is_store;
use super::{grace_seconds, traefik};
use shoal_raft_objects::Task;
use shoal_raft_objects::labels::has_http_routes;
use std::collections::BTreeSet;
use std::time::Duration;

/// For the last checkpoint of a database on an overloaded host.
const DATA_GRACE_SECONDS: i64 = 300;

/// A web application with uploads has data too, but no recovery: while it hangs, its site is down.
pub fn may_be_database(task: &Task, writes_data: bool, declared: &BTreeSet<u16>) -> bool {
    let labels = &task.service.labels;
    let published = task.ports.iter().map(|port| port.target_port);
    let ports = Vec::from_iter(declared.iter().copied().chain(published));
    let is_unknown = ports.is_empty() && !has_http_routes(labels) && !traefik::has_http_route(labels);
    writes_data && (is_unknown || ports.into_iter().any(is_store))
}

/// How long the task may stay unhealthy before it is stopped. `None` if it never is.
pub fn recovery_time(task: &Task, is_database: bool) -> Option<Duration> {
    if !is_database {
        return Some(Duration::ZERO);
    }
    let deadline = progress_deadline(&task.service.labels, &task.spec).unwrap_or(DEADLINE_DEFAULT);
    Some(deadline).filter(|deadline| !deadline.is_zero())
}

/// The seconds between its stop signal and SIGKILL.
pub fn stop_timeout(task: &Task, is_database: bool) -> i64 {
    let container = task.spec.container_spec.as_ref();
    match container.and_then(|container| container.stop_grace_period) {
        None if is_database => DATA_GRACE_SECONDS,
        _ => grace_seconds(task),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::labels::{HTTP_HOST, PROGRESS_DEADLINE};
    use shoal_raft_objects::ContainerSpec;

    #[test]
    fn a_task_with_data_is_a_database_unless_its_route_or_ports_say_otherwise() {
        for (label, ports, expected) in [
            ("other", &[][..], true),
            ("other", &[5432, 8008], true),
            ("other", &[8080], false),
            (HTTP_HOST, &[], false),
            (HTTP_HOST, &[5984], true),
            ("traefik.http.routers.shop.rule", &[], false),
            ("traefik.tcp.routers.db.rule", &[], true),
        ] {
            let (mut task, ports) = (Task::default(), BTreeSet::from_iter(ports.iter().copied()));
            task.service.labels.insert(label.into(), "shop.example".into());
            assert_eq!(
                may_be_database(&task, true, &ports),
                expected,
                "{label} {ports:?}"
            );
            assert!(!may_be_database(&task, false, &ports));
        }
    }

    #[test]
    fn only_a_database_gets_time_to_recover_and_to_stop() {
        let mut task = Task::default();
        let times = |task: &Task, data| (recovery_time(task, data), stop_timeout(task, data));
        assert_eq!(times(&task, false), (Some(Duration::ZERO), 10));
        assert_eq!(times(&task, true), (Some(DEADLINE_DEFAULT), 300));
        task.service.labels.insert(PROGRESS_DEADLINE.into(), "0".into());
        std::sync::Arc::make_mut(&mut task.spec).container_spec = Some(ContainerSpec {
            stop_grace_period: Some(3_000_000_000),
            ..ContainerSpec::default()
        });
        assert_eq!(times(&task, false), (Some(Duration::ZERO), 3));
        assert_eq!(times(&task, true), (None, 3));
    }
}
