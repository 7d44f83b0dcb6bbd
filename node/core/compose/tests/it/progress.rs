use crate::{cluster, deploy};
use serde_json::{from_value, json};
use shoal_api_types::swarm::{ReplicaCode, Rollout, RolloutState, ServiceExplanation};
use shoal_node_core_compose::progress::{Observation, State, Watched, observe};
use shoal_node_core_compose::status::Progress;
use std::time::Duration;

/// The state of a service that was just written, after one observation each second. Each has its tasks' states, oldest first.
fn after(keys: &str, update: &str, seconds: &[&str]) -> State {
    watch(keys, update, seconds).0.state
}

fn watch(keys: &str, update: &str, seconds: &[&str]) -> (Watched, Observation) {
    let mut cluster = cluster();
    deploy(&mut cluster, &format!("a: {{image: i, {keys}}}"), 1);
    cluster.services[0].update_status = from_value(json!({"State": update})).unwrap();
    let mut seen = Observation {
        services: cluster.services,
        ..Observation::default()
    };
    let mut watched = [Watched::new("p_a", true)];
    for states in seconds {
        let task = |(id, state): (usize, &str)| {
            let desired = if matches!(state, "failed" | "complete") {
                "shutdown"
            } else {
                "running"
            };
            json!({"ID": id.to_string(), "ServiceID": "p_a", "Slot": 1, "DesiredState": desired, "Status": {"State": state, "Err": "why"}})
        };
        seen.tasks = from_value(states.split_whitespace().enumerate().map(task).collect()).unwrap();
        observe(&mut watched, &seen);
        seen.elapsed += Duration::from_secs(1);
    }
    let [watched] = watched;
    (watched, seen)
}

#[test]
fn a_task_must_outlive_the_monitor_time() {
    assert_eq!(after("", "", &["running"; 5]), State::Starting);
    assert_eq!(after("", "", &["running"; 6]), State::Ready);
    assert_eq!(after("", "updating", &["running"; 6]), State::Starting);
    assert_eq!(
        after("", "", &[["running"; 3], ["failed running"; 3]].concat()),
        State::Starting
    );
}

#[test]
fn a_service_behind_traefik_is_ready_after_its_next_poll() {
    let label = |pair| format!("deploy: {{labels: {{{pair}}}}}");
    for keys in ["traefik.enable: 'true'", "traefik.http.routers.a.rule: r"].map(label) {
        assert_eq!(after(&keys, "", &["running"; 25]), State::Starting);
        assert_eq!(after(&keys, "", &["running"; 26]), State::Ready);
    }
    let disabled = label("traefik.enable: 'false', traefik.http.routers.a.rule: r");
    assert_eq!(after(&disabled, "", &["running"; 6]), State::Ready);
}

#[test]
fn running_tasks_do_not_hide_a_failed_update() {
    assert_eq!(after("", "rollback_completed", &["running"; 6]), State::Failed);
    assert_eq!(after("", "paused", &["running"; 6]), State::Failed);
}

#[test]
fn no_failure_is_waited_for_without_end() {
    let crashes: Vec<String> = (0..6).map(|count| "failed ".repeat(count) + "ready").collect();
    let crashes: Vec<&str> = crashes.iter().map(String::as_str).collect();
    assert_eq!(after("", "", &crashes[..3]), State::Crashing);
    assert_eq!(after("", "", &crashes), State::Failed);
    assert_eq!(after("", "", &["pending"; 62]), State::Failed);
    assert_eq!(after("restart: 'no'", "", &["failed"; 2]), State::Failed);
    assert_eq!(after("restart: 'no'", "", &["complete"]), State::Ready);
}

#[test]
fn a_deploy_follows_the_rollouts_verdict() {
    for (keys, update, tasks, verdict, state) in [
        ("", "", "running", RolloutState::Converged, State::Ready),
        ("", "", "preparing", RolloutState::Progressing, State::Starting),
        ("", "updating", "running", RolloutState::Updating, State::Starting),
        ("", "paused", "running", RolloutState::Paused, State::Failed),
        (
            "",
            "rollback_paused",
            "",
            RolloutState::RollbackPaused,
            State::Failed,
        ),
        (
            "",
            "rollback_started",
            "",
            RolloutState::RollingBack,
            State::Crashing,
        ),
        ("restart: 'no'", "", "failed", RolloutState::Failed, State::Failed),
        (
            "restart: 'no'",
            "",
            "complete",
            RolloutState::Exited,
            State::Ready,
        ),
    ] {
        let (watched, seen) = watch(keys, update, &[tasks; 6]);
        let rollout = Progress::of_listing(&seen.services[0], &seen.tasks).rollout;
        assert_eq!(
            (rollout.state, watched.state),
            (verdict, state),
            "{update} {tasks}"
        );
    }
}

#[test]
fn an_idle_update_shows_what_holds_it() {
    let (early, seen) = watch("", "updating", &[""]);
    assert!(!early.needs_explanation(&seen.services[0]));
    let (late, mut seen) = watch("", "updating", &[""; 3]);
    assert!(late.needs_explanation(&seen.services[0]));
    seen.explanations.push(ServiceExplanation {
        name: "p_a".into(),
        rollout: Some(Rollout {
            code: Some(ReplicaCode::Held),
            reason: "node n is down".into(),
            ..Rollout::default()
        }),
        ..ServiceExplanation::default()
    });
    let mut watched = [late];
    observe(&mut watched, &seen);
    assert_eq!(watched[0].text, "0/1 running: node n is down");
}

#[test]
fn the_error_of_an_earlier_task_is_no_progress() {
    let (during, mut seen) = watch("", "", &["failed"]);
    assert_eq!(during.text, "0/1 running: why");
    seen.services[0].meta.updated_at = shoal_api_types::Timestamp::from_unix(1_000, 0);
    let mut watched = [Watched::new("p_a", true)];
    observe(&mut watched, &seen);
    assert_eq!(
        (watched[0].state, &*watched[0].text),
        (State::Starting, "0/1 running")
    );
}
