use crate::{ClusterView, Input, Response, list};
use serde_json::json;
use shoal_api_types::problems::NodeReport;
use shoal_api_types::swarm::RunState;
use shoal_raft_objects::orchestration::Run;
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{Node, NodeId, NodeState, Object, Proposal, Service, Task, TaskState, Time, Write};
use shoal_raft_store::State;
use std::time::Duration;

pub(super) const EXIT: &str = "task: non-zero exit (1)";

/// A node, and a service with one slot whose tasks follow each other every 20 s.
#[derive(Default)]
pub(super) struct Scene {
    pub node: Node,
    pub service: Service,
    pub tasks: Vec<Task>,
    report: NodeReport,
    voters: Vec<(NodeId, bool)>,
}

impl Scene {
    pub fn new(history: &[(TaskState, &str)]) -> Self {
        let mut scene = Self::default();
        (scene.node.id, scene.node.status.state, scene.service.id) =
            ("n".into(), NodeState::Ready, "s".into());
        scene.service.spec.mode = serde_json::from_value(json!({"Replicated": {"Replicas": 1}})).unwrap();
        for (index, (state, error)) in history.iter().enumerate() {
            let desired = if state.is_terminal() {
                TaskState::Shutdown
            } else {
                TaskState::Running
            };
            let mut task = Task {
                id: format!("t{index}").into(),
                service_id: "s".into(),
                node_id: "n".into(),
                slot: 1,
                desired,
                ..Task::default()
            };
            (task.status.state, task.status.err) = (*state, (*error).into());
            scene.tasks.push(task);
        }
        scene
    }

    pub fn state(&self) -> State {
        let objects = [Object::from(self.node.clone()), self.service.clone().into()];
        let (mut state, mut at) = (State::default(), Time::ZERO);
        for (index, object) in (1..).zip(
            objects
                .into_iter()
                .chain(self.tasks.iter().cloned().map(Object::from)),
        ) {
            at = at.after(Duration::from_secs(20));
            state.apply(
                index,
                &Proposal {
                    at,
                    clock: at,
                    writes: vec![Write::Create(object)],
                },
            );
        }
        state
    }

    /// The codes, this many seconds after the last change.
    pub fn codes(&self, seconds: u64) -> String {
        let state = self.state();
        let found = list(&Input {
            cluster: ClusterView::Manager {
                state: &state,
                voters: &self.voters,
            },
            has_leader: true,
            nodes: &[("n".into(), "node".into(), Response::Report(self.report.clone()))],
            webhooks: &[],
            backups: None,
            now: state.clock().after(Duration::from_secs(seconds)).into(),
        });
        assert!(
            found
                .problems
                .iter()
                .all(|problem| !problem.reason.contains("hunter2"))
        );
        Vec::from_iter(found.problems.into_iter().map(|problem| problem.code)).join(" ")
    }
}

#[test]
fn a_replica_that_a_move_has_stopped_is_listed_with_the_way_out() {
    use shoal_raft_objects::{Cluster, MovePhase, MovedVolume, ReplicaMove, Role};
    let problems = |phase, source, seconds| {
        let mut scene = Scene::new(&[(TaskState::Shutdown, "")]);
        (scene.node.status.state, scene.node.spec.role) = (source, Role::Manager);
        let mut state = scene.state();
        let at = state.clock();
        let moving = ReplicaMove {
            id: "m".into(),
            service: "s".into(),
            service_name: "db".into(),
            slot: 1,
            source: "n".into(),
            volumes: vec![MovedVolume::default()],
            phase,
            stopped_at: at,
            ..ReplicaMove::default()
        };
        let cluster = Cluster {
            id: "c".into(),
            moves: vec![moving],
            ..Cluster::default()
        };
        let proposal = Proposal {
            at,
            clock: at,
            writes: vec![Write::Create(cluster.into())],
        };
        state.apply(4, &proposal);
        let context = crate::replicas::Context {
            state: &state,
            now: at.after(Duration::from_secs(seconds)).into(),
            out_of_memory: Default::default(),
            unhealthy: Default::default(),
        };
        context.service(&scene.service)
    };
    assert!(problems(MovePhase::Syncing, NodeState::Ready, 5).is_empty());
    let slow = problems(MovePhase::Syncing, NodeState::Ready, 30);
    assert!(slow[0].reason.ends_with("copying the last changes"), "{slow:?}");
    let lost = problems(MovePhase::Resuming, NodeState::Down, 5);
    assert_eq!(lost[0].code, "lost");
    let steps = [
        "the move ends once ",
        "`shoal node demote ",
        "`shoal node rm ",
        "`shoal data restore db.1`",
    ];
    let places = steps.map(|step| lost[0].hint.find(step).expect(step));
    assert!(places.is_sorted(), "{lost:?}");
}

#[test]
fn a_removed_node_or_stopped_manager_does_not_blame_the_quorum() {
    let stopped = ClusterView::Stopped {
        error: "no space left on device",
        is_disk_full: true,
    };
    for (cluster, expected) in [
        (ClusterView::Member, "no-quorum"),
        (ClusterView::Removed, "node-removed"),
        (stopped, "manager-stopped"),
    ] {
        let found = list(&Input {
            cluster,
            has_leader: false,
            nodes: &[("n".into(), "node".into(), Response::Silent)],
            webhooks: &[],
            backups: None,
            now: Time(0).into(),
        });
        assert_eq!(
            found.problems[0].hint.contains("recovery.md"),
            expected == "no-quorum"
        );
        let codes = Vec::from_iter(found.problems.into_iter().map(|problem| problem.code));
        assert_eq!(codes, [expected]);
    }
}

#[test]
fn a_replicas_history_decides_its_problem() {
    use TaskState::*;
    let sick = "dockerexec: unhealthy container: hunter2";
    for (history, early, late) in [
        (&[(Running, "")][..], "", ""),
        (&[(Failed, EXIT), (Running, "")], "", ""),
        (&[(Failed, EXIT), (Ready, "")], "restarting", "restarting"),
        (&[(Failed, EXIT), (Failed, EXIT), (Running, "")], "crash-loop", ""),
        (
            &[(Failed, sick), (Failed, sick), (Starting, "")],
            "crash-loop",
            "crash-loop",
        ),
        (
            &[(Rejected, "mount hunter2"), (Ready, "")],
            "start-failed",
            "start-failed",
        ),
        (
            &[(Pending, "no suitable node (/hunter2 is elsewhere)")],
            "pending",
            "pending",
        ),
        (&[(Preparing, "")], "", "slow-start"),
    ] {
        let mut scene = Scene::new(history);
        assert_eq!([scene.codes(5), scene.codes(200)], [early, late], "{history:?}");
        scene.service.stopped = true;
        assert_eq!(scene.codes(200), "");
    }
}

#[test]
fn faults_of_nodes_and_promotions_are_no_crash_loop() {
    use TaskState::*;
    let fault: fn(&mut Task) = |task| task.status.node_fault = true;
    let promotion: fn(&mut Task) = |task| task.stop_reason = Some(shoal_raft_objects::StopReason::Promoted);
    for mark in [fault, promotion] {
        for (state, code) in [(Running, ""), (Ready, "restarting")] {
            for marked in [0..1, 1..2, 0..2] {
                let mut scene = Scene::new(&[(Failed, ""), (Failed, ""), (state, "")]);
                scene.tasks[marked.clone()].iter_mut().for_each(mark);
                assert_eq!(scene.codes(5), code, "{marked:?}");
            }
        }
    }
}

#[test]
fn a_crash_loop_needs_no_task_history() {
    let mut scene = Scene::new(&[(TaskState::Running, "")]);
    (scene.tasks[0].restarts, scene.tasks[0].restarts_since) = (3, Some(Time(1)));
    assert_eq!(scene.codes(5), "crash-loop");
}

#[test]
fn nodes_add_what_the_managers_cannot_see() {
    let mut scene = Scene::new(&[(TaskState::Failed, EXIT), (TaskState::Running, "")]);
    scene.report.out_of_memory.push("t0".into());
    assert_eq!(scene.codes(5), "out-of-memory");
    scene.report.unhealthy.push("t1".into());
    scene.report.status.disk_total_bytes = 100;
    scene.report.status.warnings = vec![
        "No swap limit support".into(),
        "IPv4 forwarding is disabled".into(),
    ];
    assert_eq!(scene.codes(5), "unhealthy disk-low daemon-warning");
}

#[test]
fn only_paused_updates_and_automatic_rollbacks_are_problems() {
    let mut scene = Scene::new(&[(TaskState::Running, "")]);
    for (state, code) in [
        (UpdateState::Updating, ""),
        (UpdateState::Paused, "update-paused"),
        (UpdateState::RollbackPaused, "rollback-paused"),
        (UpdateState::RollbackCompleted, "rolled-back"),
    ] {
        scene.service.update_status.get_or_insert_default().state = state;
        assert_eq!(scene.codes(5), code);
    }
    assert_eq!(scene.codes(3600), "");
    scene.service.previous_spec = Some(scene.service.spec.clone());
    assert_eq!(scene.codes(5), "");
}

#[test]
fn a_failed_run_stands_until_one_completes() {
    let mut scene = Scene::new(&[]);
    scene.service.spec.mode = serde_json::from_value(json!({"GlobalJob": {}})).unwrap();
    for (state, code) in [
        (RunState::Failed, "job-failed"),
        (RunState::Running, "job-failed"),
        (RunState::Completed, ""),
        (RunState::TimedOut, "job-failed"),
    ] {
        scene.service.job_iteration += 1;
        let iteration = scene.service.job_iteration;
        scene.service.runs.push(Run {
            iteration,
            state,
            error: "hunter2".into(),
            ..Run::default()
        });
        assert_eq!(scene.codes(5), code);
    }
}

#[test]
fn lost_nodes_and_services_without_one_are_problems() {
    let mut scene = Scene::new(&[]);
    scene.voters = vec![("n".into(), false), ("a".into(), true), ("b".into(), true)];
    assert_eq!(scene.codes(0), "quorum-at-risk manager-unreachable");
    scene.node.status.state = NodeState::Down;
    scene.service.spec.mode = serde_json::from_value(json!({"Global": {}})).unwrap();
    assert_eq!(scene.codes(0), "quorum-at-risk node-down no-eligible-node");
}

#[test]
fn a_run_that_keeps_blocking_its_schedule_is_overdue() {
    for (interval, skips, code) in [
        (60, 0, ""),
        (60, 1, ""),
        (60, 3, "job-overdue"),
        (86_400, 1, "job-overdue"),
    ] {
        let mut scene = Scene::new(&[]);
        scene.service.spec.mode = serde_json::from_value(json!({"GlobalJob": {}})).unwrap();
        scene.service.runs.push(Run {
            state: RunState::Running,
            ..Run::default()
        });
        let time = |count: u64| Time::ZERO.after(Duration::from_secs(interval * count));
        let cursor = scene.service.schedule.get_or_insert_default();
        cursor.handled = time(skips);
        (cursor.last_skipped, cursor.next) = (Some(time(skips)), Some(time(skips + 1)));
        assert_eq!(scene.codes(5), code);
        scene.service.runs[0].state = RunState::Completed;
        assert_eq!(scene.codes(5), "");
    }
}

#[test]
fn a_long_wait_for_an_absent_dependency_is_a_problem() {
    let mut scene = Scene::new(&[]);
    scene
        .service
        .spec
        .labels
        .insert("shoal.depends-on".into(), "db".into());
    assert_eq!([scene.codes(5), scene.codes(200)], ["", "pending"]);
}

#[test]
fn a_clean_exit_is_a_problem_if_it_leaves_a_port_unserved() {
    let mut scene = Scene::new(&[(TaskState::Complete, "")]);
    scene.tasks[0].spec =
        serde_json::from_value(json!({"RestartPolicy": {"Condition": "on-failure"}})).unwrap();
    assert_eq!(scene.codes(5), "");
    scene.service.spec.endpoint_spec =
        serde_json::from_value(json!({"Ports": [{"TargetPort": 80}]})).unwrap();
    assert_eq!(scene.codes(5), "failed");
}

#[test]
fn a_service_that_repeats_for_want_of_a_restart_setting_gets_advice() {
    let (ended, runs) = ((TaskState::Complete, ""), (TaskState::Running, ""));
    let is_advised = |scene: &Scene| crate::repeats::advice(&scene.state()).count() == 1;
    let mut scene = Scene::new(&[ended, ended, runs]);
    assert!(!is_advised(&scene), "another client's service");
    let compose = (shoal_api_types::labels::COMPOSE.into(), "true".into());
    scene.service.spec.labels.extend([compose]);
    assert!(is_advised(&scene));
    scene.tasks[0].status.served_ports = Some(vec![5432]);
    assert!(!is_advised(&scene), "a server");
    scene.tasks[0].status.served_ports = Some(Vec::new());
    scene.service.spec.task_template.restart_policy = Some(Default::default());
    assert!(!is_advised(&scene), "the user's choice");
}

#[test]
fn a_reboot_is_one_notice_until_it_takes_too_long() {
    let mut scene = Scene::new(&[]);
    scene.voters = vec![("n".into(), false), ("a".into(), true), ("b".into(), true)];
    scene.report.status.warnings = vec!["no reply on the data path from node a (…".into()];
    scene.node.status.since = Time::ZERO.after(Duration::from_secs(40));
    assert_eq!(scene.codes(5), "");
    assert_eq!(
        scene.codes(20),
        "quorum-at-risk manager-unreachable daemon-warning"
    );
    scene.node.status.state = NodeState::Down;
    scene.node.status.message = shoal_node_core_cluster::liveness::SHUT_DOWN.into();
    assert_eq!(scene.codes(299), "node-shut-down");
    assert_eq!(scene.codes(300), "quorum-at-risk node-down daemon-warning");
}

#[test]
fn a_node_that_keeps_failing_is_listed_while_it_is_up() {
    let mut scene = Scene::new(&[]);
    let start = scene.state().clock();
    let at = |seconds| start.after(Duration::from_secs(seconds));
    scene.node.status.outages = vec![at(0), at(0)];
    assert_eq!(scene.codes(30), "");
    scene.node.status.outages.push(at(20));
    assert_eq!(scene.codes(30), "node-flapping");
    assert_eq!(scene.codes(599), "node-flapping");
    assert_eq!(scene.codes(600), "");
}
