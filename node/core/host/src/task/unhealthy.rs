//! When and how a task that has turned unhealthy is stopped.
//!
//! A task with data has no other copy to take over, and its successor would repeat its crash recovery from the beginning.

use super::start::{DEADLINE_DEFAULT, progress_deadline};
use super::{grace_seconds, traefik};
use shoal_raft_objects::Task;
use shoal_raft_objects::labels::has_http_routes;
use std::time::Duration;

/// For the last checkpoint of a database on an overloaded host.
const DATA_GRACE_SECONDS: i64 = 300;

/// A web application with uploads has data too, but no recovery: while it hangs, its site is down.
pub fn may_be_database(task: &Task, writes_data: bool) -> bool {
    let labels = &task.service.labels;
    writes_data && !has_http_routes(labels) && !traefik::has_http_route(labels)
}

/// How long the task may stay unhealthy before it is stopped. `None` if it never is.
pub fn recovery_time(task: &Task, writes_data: bool) -> Option<Duration> {
    if !may_be_database(task, writes_data) {
        return Some(Duration::ZERO);
    }
    let deadline = progress_deadline(&task.service.labels, &task.spec).unwrap_or(DEADLINE_DEFAULT);
    Some(deadline).filter(|deadline| !deadline.is_zero())
}

/// The seconds between its stop signal and SIGKILL.
pub fn stop_timeout(task: &Task, writes_data: bool) -> i64 {
    let container = task.spec.container_spec.as_ref();
    match container.and_then(|container| container.stop_grace_period) {
        None if may_be_database(task, writes_data) => DATA_GRACE_SECONDS,
        _ => grace_seconds(task),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::labels::{HTTP_HOST, PROGRESS_DEADLINE};
    use shoal_raft_objects::ContainerSpec;

    #[test]
    fn only_a_task_with_data_and_no_route_gets_time_to_recover_and_to_stop() {
        let mut task = Task::default();
        let times = |task: &Task, data| (recovery_time(task, data), stop_timeout(task, data));
        assert_eq!(times(&task, false), (Some(Duration::ZERO), 10));
        assert_eq!(times(&task, true), (Some(DEADLINE_DEFAULT), 300));
        let with = |label: &str| {
            let mut task = task.clone();
            task.service.labels.insert(label.into(), "shop.example".into());
            times(&task, true)
        };
        assert_eq!(with(HTTP_HOST), (Some(Duration::ZERO), 10));
        assert_eq!(with("traefik.http.routers.shop.rule"), (Some(Duration::ZERO), 10));
        assert_eq!(with("traefik.tcp.routers.db.rule"), (Some(DEADLINE_DEFAULT), 300));

        task.service.labels.insert(PROGRESS_DEADLINE.into(), "0".into());
        std::sync::Arc::make_mut(&mut task.spec).container_spec = Some(ContainerSpec {
            stop_grace_period: Some(3_000_000_000),
            ..ContainerSpec::default()
        });
        assert_eq!(times(&task, false), (Some(Duration::ZERO), 3));
        assert_eq!(times(&task, true), (None, 3));
    }
}
