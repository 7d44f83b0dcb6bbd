//! The files in `deploy/monitoring` with a real Prometheus. `tests/run full` provides it.

use super::{CONFIG, deploy, fetch, poll, typed};
use serde_json::Value;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, run, run_ok};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const ADDRESS: &str = "127.0.0.1:9090";

fn shipped(name: &str) -> String {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/monitoring");
    std::fs::read_to_string(dir.join(name)).unwrap()
}

fn program(name: &str) -> PathBuf {
    let dir = std::env::var_os("SHOAL_TEST_PROMETHEUS");
    PathBuf::from(dir.expect("SHOAL_TEST_PROMETHEUS names a directory with prometheus and promtool"))
        .join(name)
}

struct Prometheus(Child);

impl Prometheus {
    /// Runs on `host` with the shipped configuration, at shorter intervals.
    fn start(host: &Host) -> Self {
        let config = shipped("prometheus.yml").replace("node1.example.com", &host.address);
        let file = host.dir().join("prometheus.yml");
        std::fs::write(&file, config.replace("15s", "1s").replace("30s", "1s")).unwrap();
        std::fs::write(host.dir().join("alerts.yml"), shipped("alerts.yml")).unwrap();
        let checked = run_ok(
            Command::new(program("promtool"))
                .args(["check", "config"])
                .arg(&file),
        );
        assert!(checked.contains("rules found"), "{checked}");
        let mut command = host.command(program("prometheus"));
        command.current_dir(host.dir()).stdin(Stdio::null());
        command.args([
            "--config.file=prometheus.yml",
            "--log.level=warn",
            "--web.listen-address",
            ADDRESS,
        ]);
        Self(command.spawn().unwrap())
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn call(host: &Host, path: &str, query: &str) -> Option<Value> {
    let (url, query) = (
        format!("http://{ADDRESS}/api/v1/{path}"),
        format!("query={query}"),
    );
    let output = run(host
        .command("curl")
        .args(["-sG", "--data-urlencode", &query, &url]));
    let response: Value = serde_json::from_slice(&output.stdout).ok()?;
    assert_eq!(response["status"], "success", "{query}: {response}");
    Some(response["data"].clone())
}

/// Waits until the query returns a number, and returns the first.
fn number(host: &Host, query: &str) -> f64 {
    poll(&format!("data for {query}"), || {
        let data = call(host, "query", query)?;
        let numbers = data["result"].as_array()?.iter();
        let mut numbers = numbers.filter_map(|series| series["value"][1].as_str()?.parse::<f64>().ok());
        numbers.find(|number| number.is_finite())
    })
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The queries of all panels and variables, with every variable set to "All".
fn dashboard_queries() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(&shipped("grafana-dashboard.json")).unwrap();
    let targets = items(&dashboard["panels"]).flat_map(|panel| items(&panel["targets"]));
    let expression = |target: &Value| target["expr"].as_str().unwrap().replace("$__rate_interval", "1m");
    let mut queries: Vec<_> = targets.map(expression).collect();
    for variable in items(&dashboard["templating"]["list"]).filter(|variable| variable["type"] == "query") {
        let [name, all, query] = ["name", "allValue", "query"].map(|key| variable[key].as_str().unwrap());
        for query in &mut queries {
            *query = query.replace(&format!("${name}"), all);
        }
        let arguments = query.trim_start_matches("label_values(").trim_end_matches(')');
        let (metric, label) = arguments.split_once(", ").unwrap();
        queries.push(format!("{metric}{{{label}!=\"\"}}"));
    }
    queries
}

#[test]
#[ignore = "needs Prometheus"]
fn prometheus_discovers_a_cluster_and_fills_the_dashboard() {
    let config = CONFIG.replace('}', r#", "metrics-container-labels": ["note"]}"#);
    let mut c = Cluster::form_with(2, 1, &config);
    deploy(&c);
    let worker = &c.hosts[2];
    let note = "note=\"} 1\n<b>\\\x1b[2J\u{202e}";
    worker.docker_ok(&["run", "-d", "--label", note, IMAGE, "sleep", "100000"]);
    let create = "service create -d --no-resolve-image";
    typed(
        worker,
        &format!("{create} --name report --mode replicated-job --label shoal.cron=@yearly {IMAGE} false"),
    );
    run_ok(&mut worker.shoal_command(&["service", "run", "--detach", "report"]));
    typed(
        worker,
        &format!("{create} --name later --label shoal.depends-on=report:completed {IMAGE} true"),
    );
    let _prometheus = Prometheus::start(worker);
    number(worker, "sum(up) == 3");
    // The commit time has a value only while something is committed.
    number(worker, "swarm_raft_transaction_latency_seconds_count");
    typed(
        worker,
        "service update -d --force --update-failure-action pause crash",
    );

    let queries = dashboard_queries();
    println!("{} queries of the dashboard", queries.len());
    for query in &queries {
        number(worker, query);
    }
    // Whole-cluster figures are reported once, and dashboards for cAdvisor find the tasks.
    assert_eq!(number(worker, "sum(swarm_manager_nodes)"), 3.0);
    let tasks =
        r#"count(container_last_seen{id=~"/docker/.*",container_label_com_docker_swarm_service_name="web"})"#;
    assert_eq!(number(worker, tasks), 3.0);
    let noted = call(
        worker,
        "query",
        r#"container_last_seen{container_label_note!=""}"#,
    )
    .unwrap();
    assert_eq!(
        noted["result"][0]["metric"]["container_label_note"],
        "\"} 1\n<b>\\\\u{1b}[2J\\u{202e}"
    );

    let rules = shipped("alerts.yml");
    let words = rules.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    // There are no conditions, backups, standbys or routes here. Their own tests scrape those metrics.
    let is_absent = |word: &str| {
        [
            "shoal_node_condition",
            "shoal_backup_",
            "shoal_standby_",
            "shoal_ingress_",
        ]
        .iter()
        .any(|start| word.starts_with(start))
    };
    for metric in words.filter(|word| word.starts_with("shoal_") && !is_absent(word)) {
        number(worker, metric);
    }
    number(worker, r#"ALERTS{alertname="ShoalServiceDown",service="stuck"}"#);
    number(worker, r#"ALERTS{alertname="ShoalJobFailed",service="report"}"#);
    number(worker, r#"ALERTS{alertname="ShoalUpdatePaused",service="crash"}"#);
    number(
        worker,
        r#"absent(ALERTS{service=~"web|once"} or ALERTS{alertname="ShoalNoQuorum"})"#,
    );
    assert!(fetch(worker, "/metrics").contains("container_fs_usage_bytes{"));

    c.hosts[0].kill();
    let (worker, dead) = (&c.hosts[2], format!("node=\"host{}\"", c.hosts[0].number));
    number(worker, r#"ALERTS{alertname="ShoalNoQuorum"}"#);
    number(
        worker,
        &format!("ALERTS{{alertname=\"ShoalNodeNotScraped\",{dead}}}"),
    );
    let loaded = call(worker, "rules", "").unwrap();
    for rule in items(&loaded["groups"]).flat_map(|group| items(&group["rules"])) {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
}
