//! Metrics, service discovery, status and history of a cluster.

mod cost;
mod prometheus;

use serde_json::{Value, json};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::time::Duration;

pub const CONFIG: &str = r#"{"metrics-addr": "0.0.0.0:9323"}"#;
const SOON: Duration = Duration::from_secs(40);

fn typed(host: &Host, words: &str) -> String {
    host.docker_ok(&words.split_whitespace().collect::<Vec<_>>())
}

pub fn fetch(host: &Host, path: &str) -> String {
    let url = format!("http://127.0.0.1:9323{path}");
    run_ok(host.command("curl").args(["-sS", "--fail-with-body", &url]))
}

fn get(host: &Host, path: &str) -> Value {
    let answer = host.api("GET", path, None);
    assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    answer.json()
}

/// Calls `done` a few times a second.
fn poll<T>(what: &str, mut done: impl FnMut() -> Option<T>) -> T {
    eventually(what, SOON, || {
        done().or_else(|| {
            std::thread::sleep(Duration::from_millis(200));
            None
        })
    })
}

/// The value of the first series of that name whose labels contain `labels`.
fn value(scrape: &str, name: &str, labels: &str) -> Option<f64> {
    let line = scrape
        .lines()
        .find(|line| line.split(['{', ' ']).next() == Some(name) && line.contains(labels))?;
    line.rsplit_once(' ')?.1.parse().ok()
}

/// Creates services that between them have every metric: `web` on each of three nodes, and `stuck`, `crash` and `once`.
fn deploy(c: &Cluster) {
    let host = &c.hosts[0];
    typed(host, "network create -d overlay --subnet 10.77.0.0/26 back");
    let create = "service create -d --no-resolve-image --stop-signal KILL";
    let web = format!(
        "{create} --name web --replicas 3 --replicas-max-per-node 1 --network back --limit-cpu 0.05 --limit-memory 64m \
         --label com.docker.stack.namespace=shop --container-label com.docker.stack.namespace=shop \
         --health-cmd true --health-interval 1s {IMAGE} sleep 100000"
    );
    typed(host, &web);
    typed(
        host,
        &format!("{create} --name stuck --constraint node.labels.gpu==yes {IMAGE} true"),
    );
    typed(
        host,
        &format!("{create} --name crash --restart-delay 10ms --restart-max-attempts 2 {IMAGE} false"),
    );
    typed(
        host,
        &format!("{create} --name once --mode replicated-job {IMAGE} true"),
    );
    c.await_running(0, "web", 3, SOON);
}

/// The address and role of each target, sorted.
fn targets(groups: &Value) -> Vec<String> {
    let describe = |group: &Value| {
        let labels = &group["labels"];
        assert_eq!(labels["node_id"].as_str().map(str::len), Some(25), "{group}");
        format!("{} {} {}", labels["node"], group["targets"][0], labels["role"]).replace('"', "")
    };
    let mut all: Vec<_> = groups.as_array().unwrap().iter().map(describe).collect();
    all.sort();
    all
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_cluster_reports_on_itself_with_and_without_a_quorum() {
    let mut c = Cluster::form_with(2, 1, CONFIG);
    deploy(&c);
    let leader = c.leader(0).unwrap();
    let follower = 1 - leader;
    cluster_figures_come_from_the_leader(&c.hosts[leader], &c.hosts[follower], &c.hosts[2]);
    history_covers_all_nodes(&c.hosts[2]);

    let roles = c.hosts.iter().zip(["manager", "manager", "worker"]);
    let expected: Vec<_> = roles
        .map(|(h, role)| format!("host{} {}:9323 {role}", h.number, h.address))
        .collect();
    let listed = |host: &Host| targets(&serde_json::from_str(&fetch(host, "/targets")).unwrap());
    assert_eq!(
        targets(&get(&c.hosts[follower], "/shoal/metrics/targets")),
        expected
    );
    let status = get(&c.hosts[2], "/shoal/status?node=all");
    let manager = |host: usize| &status["Nodes"][host]["Manager"];
    let leading = json!({"Leader": true, "HasQuorum": true, "LagEntries": 0, "Managers": 2, "Reachable": 2});
    assert_eq!(
        (manager(leader), manager(2), &status["Missing"]),
        (&leading, &Value::Null, &json!([]))
    );
    assert_eq!(manager(follower)["HasQuorum"], true);
    assert!(
        status["Nodes"][2]["DiskFreeBytes"].as_u64() > Some(0)
            && status["Nodes"][2]["CertificateExpiry"].is_string()
    );

    c.hosts[follower].kill();
    let status = poll("the leader notices that it has no quorum", || {
        let status = get(&c.hosts[leader], "/shoal/status");
        (status["Nodes"][0]["Manager"]["HasQuorum"] == false).then_some(status)
    });
    assert_eq!(status["Nodes"].as_array().unwrap().len(), 1);
    let dead = json!(format!("host{}", c.hosts[follower].number));
    let status = get(&c.hosts[leader], "/shoal/status?node=all");
    assert!(status["Missing"].as_array().unwrap().contains(&dead), "{status}");
    let scrape = fetch(&c.hosts[leader], "/metrics");
    assert_eq!(value(&scrape, "shoal_raft_has_quorum", ""), Some(0.0));
    assert!(!scrape.contains("shoal_service_"));
    poll("the worker loses its session", || {
        (value(&fetch(&c.hosts[2], "/metrics"), "shoal_node_connected", "")? == 0.0).then_some(())
    });
    // The worker has not asked for the list before.
    assert_eq!(
        [listed(&c.hosts[leader]), listed(&c.hosts[2])],
        [expected.clone(), expected.clone()]
    );
    c.hosts[leader].kill();
    assert_eq!(listed(&c.hosts[2]), expected);
    let status = get(&c.hosts[2], "/shoal/status?node=all");
    assert!(
        status["Nodes"][0]["Warnings"]
            .to_string()
            .contains("not connected to a manager"),
        "{status}"
    );
}

fn cluster_figures_come_from_the_leader(leader: &Host, follower: &Host, worker: &Host) {
    let scrape = poll("the job has run and the crashing task is given up", || {
        let scrape = fetch(leader, "/metrics");
        value(&scrape, "shoal_job_last_success_timestamp_seconds", "\"once\"")?;
        (value(&scrape, "shoal_service_restarts_total", "\"crash\"")? == 2.0).then_some(scrape)
    });
    for (name, labels, expected) in [
        ("swarm_manager_leader", "", 1),
        ("swarm_manager_nodes", "\"ready\"", 3),
        ("swarm_manager_services_total", "", 4),
        ("swarm_manager_tasks_total", "\"pending\"", 1),
        ("shoal_node_ready", &*format!("name=\"host{}\"", worker.number), 1),
        ("shoal_raft_managers", "", 2),
        (
            "shoal_service_replicas_desired",
            "service=\"web\",stack=\"shop\"",
            3,
        ),
        ("shoal_service_replicas_running", "\"web\"", 3),
        ("shoal_service_replicas_pending", "\"stuck\"", 1),
        ("shoal_service_restarts_total", "\"web\"", 0),
        ("shoal_service_policy_restarts_total", "\"crash\"", 2),
        ("shoal_job_completed_tasks", "\"once\"", 1),
        ("shoal_network_addresses", "\"back\"", 62),
        // The gateway, the service and three tasks.
        ("shoal_network_addresses_free", "\"back\"", 57),
    ] {
        assert_eq!(
            value(&scrape, name, labels),
            Some(expected.into()),
            "{name} {labels}"
        );
    }
    assert!(value(&scrape, "swarm_raft_transaction_latency_seconds_count", "") > Some(0.0));
    assert!(value(&scrape, "shoal_raft_leader_changes_total", "") > Some(0.0));

    let web = "container_label_com_docker_swarm_service_name=\"web\"";
    for (host, is_manager) in [(follower, true), (worker, false)] {
        let scrape = fetch(host, "/metrics");
        assert!(!scrape.contains("shoal_service_") && !scrape.contains("swarm_manager_nodes"));
        assert_eq!(value(&scrape, "swarm_node_manager", ""), Some(is_manager.into()));
        assert_eq!(value(&scrape, "container_spec_cpu_quota", web), Some(5000.0));
        assert_eq!(
            value(&scrape, "shoal_container_health", "status=\"healthy\""),
            Some(1.0)
        );
        assert_eq!(value(&scrape, "shoal_overlay_repairs_total", ""), Some(0.0));
    }

    let links = run_ok(worker.command("ip").args(["-o", "link", "show", "type", "vxlan"]));
    let vxlan = links.split(": ").nth(1).unwrap().split('@').next().unwrap();
    run_ok(worker.command("ip").args(["link", "delete", vxlan]));
    poll("the repair is counted", || {
        (value(&fetch(worker, "/metrics"), "shoal_overlay_repairs_total", "")? > 0.0).then_some(())
    });
}

fn history_covers_all_nodes(worker: &Host) {
    let history = poll("every task has a sample", || {
        let history = get(worker, "/shoal/history?node=all&service=web&points=6");
        (history["Containers"].as_array()?.len() == 3).then_some(history)
    });
    assert_eq!(
        (&history["StepSeconds"], &history["Missing"]),
        (&json!(600), &json!([]))
    );
    let containers = history["Containers"].as_array().unwrap();
    assert_ne!(containers[0]["Node"], containers[1]["Node"]);
    for container in containers {
        assert_eq!(
            (&container["Stack"], &container["CPULimit"]),
            (&json!("shop"), &json!(0.05))
        );
        assert!(
            (1..=3).contains(&container["Slot"].as_u64().unwrap()),
            "{container}"
        );
        assert!(
            container["Memory"][0].is_null() && container["Memory"][5].as_u64() > Some(0),
            "{container}"
        );
        assert!(
            container["CPU"][5].is_number() && container["Rx"][5].is_number(),
            "{container}"
        );
    }
    let count = |query: &str| {
        get(worker, &format!("/shoal/history?{query}"))["Containers"]
            .as_array()
            .unwrap()
            .len()
    };
    assert_eq!([count("stack=shop"), count("node=all&stack=a%26b")], [1, 0]);
    for bad in ["points=0", "points=many", "end=-1"] {
        assert_eq!(
            worker.api("GET", &format!("/shoal/history?{bad}"), None).status,
            400,
            "{bad}"
        );
    }
}
