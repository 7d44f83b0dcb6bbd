//! Start order, schedules and rebalancing on real nodes. Requests go through a worker.

use crate::mesh::{ask, late_servers};
use crate::updates::Load;
use serde_json::{Value, json};
use shoal_tests_cluster::{Cluster, IMAGE, rounds};
use shoal_tests_harness::{Host, binary, busybox_tar, eventually};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(90);

/// Runs `shoal service WORDS`, and checks its exit code and a part of its output.
fn service(host: &Host, words: &str, code: i32, part: &str) {
    let mut command = host.command("timeout");
    command
        .arg("110")
        .arg(binary("shoal"))
        .args(["-H", &host.url(), "service"]);
    let out = command.args(words.split_whitespace()).output().expect("shoal");
    let text = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
    println!("$ shoal service {words}\n{text}");
    assert!(
        out.status.code() == Some(code) && text.contains(part),
        "{words}: {}: {text}",
        out.status
    );
}

fn explained(host: &Host, name: &str, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    eventually(what, SOON, || {
        std::thread::sleep(Duration::from_millis(100));
        Some(host.api("GET", &format!("/services/{name}/explain"), None).json()).filter(&holds)
    })
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn start_order_and_schedules_work_with_the_stock_cli() {
    let cluster = Cluster::form(1, 1);
    std::thread::scope(|scope| {
        let worker = &cluster.hosts[1];
        scope.spawn(|| runs_keep_exit_codes_and_logs(worker));
        scope.spawn(|| image_volumes_prevent_a_rebalance(&cluster));
        failed_migration_keeps_the_old_version(&cluster);
    });
}

fn failed_migration_keeps_the_old_version(cluster: &Cluster) {
    let host = &cluster.hosts[1];
    let deploy = |release: u32, migration: &str, settle: &str| {
        let stack = json!({"services": {
            "migrate": {
                "image": IMAGE, "command": migration,
                "deploy": {"mode": "replicated-job", "restart_policy": {"condition": "none"}},
            },
            "web": {
                "image": IMAGE, "command": format!("sleep 1000{release}"), "stop_signal": "KILL",
                "deploy": {
                    "labels": {"shoal.depends-on": "migrate:completed", "shoal.depends-on.settle": settle},
                    "update_config": {"monitor": "100ms"},
                },
            },
        }});
        let file = host.dir().join("stack.json").display().to_string();
        std::fs::write(&file, stack.to_string()).expect("a stack file");
        host.docker_ok(&[
            "stack",
            "deploy",
            "--detach",
            "--resolve-image=never",
            "-c",
            &file,
            "shop",
        ]);
    };
    deploy(1, "true", "100ms");
    cluster.await_running(1, "shop_web", 1, SOON);
    let tasks = || host.docker_ok(&["service", "ps", "-q", "shop_web"]);
    let old = tasks();

    deploy(2, "false", "1m");
    explained(host, "shop_web", "the migration fails", |web| {
        web["Dependencies"][0]["State"] == "failed"
    });
    service(host, "explain shop_web", 0, "non-zero exit (1)");
    service(
        host,
        "update --label-add shoal.depends-on.settle=0s shop_web",
        1,
        "dependency failed: shop_migrate",
    );
    service(
        host,
        "update --label-add shoal.depends-on=web shop_migrate",
        1,
        "shop_migrate -> shop_web -> shop_migrate",
    );
    service(host, "run shop_web", 1, "not a job");
    service(host, "run shop_migrate", 1, "Run 2 of shop_migrate failed");
    service(host, "rollback shop_web", 0, "converged");
    assert_eq!(tasks(), old);

    deploy(2, "echo fixed", "100ms");
    explained(host, "shop_web", "the update completes", |web| {
        web["Update"] == "update completed"
    });
    assert_ne!(tasks(), old);
}

fn image_volumes_prevent_a_rebalance(cluster: &Cluster) {
    let (host, tar) = (&cluster.hosts[0], busybox_tar().display().to_string());
    host.docker_ok(&["import", "--change", "VOLUME /data", &tar, "store:1"]);
    service(
        host,
        "create --name store --constraint node.role==manager store:1 sleep 1000",
        0,
        "converged",
    );
    service(host, "rebalance store", 1, "VOLUME of the image");
}

fn runs_keep_exit_codes_and_logs(host: &Host) {
    let create = "service create -d --no-resolve-image --name report --mode replicated-job -e CODE=0 --label";
    let rest = ["shoal.cron=off", IMAGE, "sh", "-c", "echo code $CODE; exit $CODE"];
    host.docker_ok(&create.split(' ').chain(rest).collect::<Vec<_>>());
    service(
        host,
        "update --label-add shoal.cron.timezone=Berlin report",
        1,
        "such as Europe/Berlin",
    );
    service(host, "update --env-add CODE=7 report", 0, "Job scheduled");
    service(host, "run report", 7, "code 7\nStarted run 1 ");
    service(host, "update --env-add CODE=0 report", 0, "Job scheduled");
    service(host, "run report", 0, "Run 2 of report completed");
    service(host, "runs --logs 1 report", 0, "code 7");
    service(
        host,
        "runs --format {{.Run}}:{{.ExitCode}} report",
        0,
        "2:0\n1:7\n",
    );

    host.docker_ok(&[
        "service",
        "update",
        "-d",
        "--label-add",
        "shoal.cron=*/2 * * * * *",
        "report",
    ]);
    let job = explained(host, "report", "a scheduled run completes", |job| {
        job["Runs"][2]["State"] == "completed"
    });
    assert!(job["Runs"][2]["ScheduledFor"].is_string(), "{job}");
    service(host, "runs report", 0, "next run: ");
    service(host, "explain report", 0, "next run: ");
    service(host, "rm report", 0, "report");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rebalance_under_load_fails_no_request() {
    let mut cluster = Cluster::form(1, 2);
    let client = cluster.world.host();
    let set_workers = |availability: &str| {
        for worker in &cluster.hosts[1..] {
            let node = format!("host{}", worker.number);
            cluster.hosts[0].docker_ok(&["node", "update", "--availability", availability, &node]);
        }
    };
    let per_node = rounds(1).min(5);
    set_workers("pause");
    let options = [
        "--publish=8081:80",
        "--stop-grace-period=3s",
        "--update-monitor=300ms",
    ];
    late_servers(&cluster, "web", 3 * per_node, &options);
    set_workers("active");
    let worker = &cluster.hosts[2];
    service(
        worker,
        "rebalance --dry-run",
        0,
        &format!("web: {} to move", 2 * per_node),
    );
    assert_eq!(cluster.tasks(0, "web").len(), 3 * per_node);

    let start = |host: &Host| {
        eventually("the port answers", SOON, || ask(&client, &host.address, 8081));
        Load::start(&client, &host.address, 8081)
    };
    let loads: Vec<Load> = cluster.hosts.iter().map(start).collect();
    service(
        worker,
        "rebalance web",
        0,
        &format!("balanced, {} moved", 2 * per_node),
    );
    let results: Vec<_> = loads.into_iter().map(Load::stop).collect();
    println!("requests and failures by node: {results:?}");
    assert!(
        results
            .iter()
            .all(|(answered, failures)| *answered > 50 && failures.is_empty())
    );
    assert_eq!(
        Vec::from_iter(cluster.spread(0, "web").into_values()),
        [per_node; 3]
    );
    service(worker, "rebalance web", 0, "already balanced");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn replicas_spread_again_after_a_nodes_return_and_fail_no_request() {
    let mut cluster = Cluster::form(1, 1);
    let client = cluster.world.host();
    let options = [
        "--publish=8081:80",
        "--stop-grace-period=3s",
        "--update-monitor=300ms",
        "--label=shoal.rebalance.delay=10s",
    ];
    late_servers(&cluster, "web", 2, &options);
    let await_spread = |cluster: &Cluster, counts: &[usize]| {
        eventually(&format!("the replicas run as {counts:?}"), SOON, || {
            (Vec::from_iter(cluster.spread(0, "web").into_values()) == counts).then_some(())
        });
    };
    cluster.hosts[1].shut_down();
    await_spread(&cluster, &[2]);
    let load = Load::start(&client, &cluster.hosts[0].address, 8081);
    cluster.hosts[1].start();
    await_spread(&cluster, &[1, 1]);
    let (answered, failures) = load.stop();
    assert!(answered > 50 && failures.is_empty(), "{answered} {failures:?}");
}
