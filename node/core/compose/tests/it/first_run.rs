use crate::{cluster, deploy, stack};
use serde_json::{from_value, json};
use shoal_api_types::swarm::Task;
use shoal_node_core_compose::first_run::{Next, candidates, finished, next};
use shoal_node_core_compose::{Action, Live, plan};

const SEED: &str = "a: {image: i}";

/// Each as `STATE/DESIRED`.
fn tasks(states: &str) -> Vec<Task> {
    let task = |both: &str| {
        let (state, desired) = both.split_once('/').unwrap();
        json!({"ServiceID": "p_a", "Slot": 1, "DesiredState": desired, "Status": {"State": state}})
    };
    from_value(states.split_whitespace().map(task).collect()).unwrap()
}

#[test]
fn only_a_service_that_shows_no_sign_of_a_server_may_run_once() {
    for (keys, expected) in [
        ("", 1),
        ("healthcheck: {disable: true}", 1),
        ("restart: always", 0),
        ("deploy: {restart_policy: {delay: 1s}}", 0),
        ("deploy: {replicas: 2}", 0),
        ("deploy: {mode: global}", 0),
        ("ports: [{target: 80, published: '80'}]", 0),
        ("healthcheck: {test: [CMD, x]}", 0),
    ] {
        let file = stack(&format!("a: {{image: i, {keys}}}"));
        assert_eq!(candidates(&file, &[], &[], &[]).len(), expected, "{keys}");
    }
}

#[test]
fn a_service_that_has_worked_stays_a_server() {
    let mut cluster = cluster();
    deploy(&mut cluster, SEED, 1);
    let live = [Live::from(cluster.services.remove(0))];
    for (states, expected) in [
        ("", 1),
        ("failed/shutdown", 1),
        ("running/running", 0),
        ("complete/shutdown", 0),
    ] {
        let found = candidates(&stack(SEED), &live, &[], &tasks(states));
        assert_eq!(found.len(), expected, "{states}");
    }
    assert!(candidates(&stack(SEED), &live, &[live[0].version()], &[]).is_empty());
}

#[test]
fn the_successor_is_stopped_before_the_service_is_scaled_down() {
    let mut cluster = cluster();
    deploy(&mut cluster, SEED, 1);
    let service = &mut cluster.services[0];
    for (stopped, states, expected) in [
        (false, "failed/shutdown running/running", None),
        (true, "shutdown/shutdown", None),
        (false, "complete/shutdown ready/ready", Some(Next::Stop)),
        (true, "complete/shutdown ready/ready", Some(Next::AwaitStop)),
        (true, "complete/shutdown ready/shutdown", Some(Next::Finish)),
    ] {
        service.stopped = stopped;
        assert_eq!(next(service, &tasks(states)), expected, "{states}");
    }
}

#[test]
fn it_runs_again_only_for_another_container_or_as_a_server() {
    let mut cluster = cluster();
    deploy(&mut cluster, SEED, 1);
    cluster.services[0].spec = finished(&cluster.services[0].spec);
    for (keys, is_kept) in [
        ("", true),
        ("restart: 'no'", true),
        ("restart: always", false),
        ("command: [other]", false),
        ("ports: [{target: 80, published: '80'}]", false),
    ] {
        let file = stack(&format!("a: {{image: i, {keys}}}"));
        let step = plan(&file, &cluster, &[], false).steps.remove(0);
        let is_down = step.spec.mode.replicated.and_then(|mode| mode.replicas) == Some(0);
        assert_eq!(
            (step.action == Action::Keep, is_down),
            (is_kept, is_kept),
            "{keys}"
        );
    }
}
