//! `shoal status` and `shoal notify`. The machine may have problems of its own, such as little disk space, so no case expects
//! an empty list.

mod copies;
mod faults;
mod nodes;
mod receiver;
mod routes;

use crate::across_nodes::{LIMIT, has, ok, words};
use crate::conditions::{Mounted, await_text};
use receiver::{Receiver, TOKEN};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, run, run_ok};
use std::path::PathBuf;
use std::process::Command;

const SERVICE: &str = "service create -d --no-resolve-image --stop-signal KILL";

fn shoal(host: &Host, line: &str) -> String {
    run_ok(&mut host.shoal_command(&words(line)))
}

/// Both streams, whatever the exit status.
fn output(mut command: Command) -> String {
    let out = run(&mut command);
    String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned()
}

/// `part` is looked for in lines of `NAME=CODE`.
pub fn await_problem(host: &Host, part: &str, is_wanted: bool) {
    await_text(part, is_wanted, || {
        output(host.shoal_command(&words("status --format {{.Name}}={{.Code}}")))
    });
}

fn with_script(host: &Host, line: &str, script: &str) {
    host.docker_ok(&[&words(line)[..], &[IMAGE, "sh", "-c", script]].concat());
}

fn small_disk(path: PathBuf, megabytes: usize) -> Mounted {
    run_ok(
        Command::new("mount")
            .args(words(&format!("-t tmpfs -o size={megabytes}m tmpfs")))
            .arg(&path),
    );
    Mounted(path)
}

/// Returns the file that fills it.
fn fill(disk: &Mounted) -> PathBuf {
    let path = disk.0.join("filler");
    std::io::copy(
        &mut std::io::repeat(1),
        &mut std::fs::File::create(&path).unwrap(),
    )
    .unwrap_err();
    path
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_paused_replica_is_a_problem_until_its_remedy_is_applied() {
    let c = Cluster::form(1, 1);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    c.sleepers(0, "web", 1, &words("--constraint node.role==worker"));
    ok(worker, &format!("pause {}", ok(worker, "ps -q").trim()));
    await_problem(manager, "=replica-paused", true);
    let hints = output(manager.shoal_command(&words("status --format {{.Code}}={{.Hint}}")));
    let remedy = hints
        .lines()
        .find_map(|line| line.strip_prefix("replica-paused=shoal "));
    shoal(manager, remedy.expect("a command"));
    await_problem(manager, "=replica-paused", false);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn any_node_lists_problems_as_the_role_allows() {
    let c = Cluster::form(1, 1);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    // It fails twice and then runs, as a slow crash loop does for most of the time.
    with_script(
        worker,
        "run -d --name slow --restart always",
        "mkdir /a || mkdir /b || sleep 1000; exit 1",
    );
    with_script(
        manager,
        "run -d --name sick --health-cmd false --health-interval 200ms",
        "sleep 1000",
    );
    let stack = "--label com.docker.stack.namespace=shop";
    ok(
        manager,
        &format!("{SERVICE} --name shop_web {stack} --restart-condition none {IMAGE} hunter2"),
    );
    ok(
        manager,
        &format!("{SERVICE} --name nowhere --mode global --constraint node.labels.a==b {IMAGE}"),
    );
    for part in [
        "slow=crash-loop",
        "sick=unhealthy",
        "shop_web=start-failed",
        "nowhere=no-eligible-node",
    ] {
        await_problem(worker, part, true);
    }
    await_text("hunter2", true, || output(worker.shoal_command(&["status"])));
    println!("{}", output(worker.shoal_command(&["status"])));
    assert_eq!(run(&mut worker.shoal_command(&["status"])).status.code(), Some(1));

    let user = manager.add_user("ann", &words("--role viewer --stack shop"));
    let seen = output(user.shoal_command(manager, &["status"]));
    has(&seen, "its command cannot be executed");
    assert!(
        ["hunter2", "slow", "nowhere"]
            .iter()
            .all(|hidden| !seen.contains(hidden)),
        "{seen}"
    );
    for line in [
        "notify ls",
        "notify add a http://127.0.0.1:1/",
        "notify test a",
        "notify rm a",
    ] {
        has(&output(user.shoal_command(manager, &words(line))), "admin");
    }
    ok(manager, "service scale -d shop_web=0");
    has(&shoal(manager, "status --stack shop"), "No problems");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn outages_are_listed_and_foreground_commands_are_not() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let bind = host.dir().join("bind");
    std::fs::create_dir(&bind).unwrap();
    let mount = format!("--mount type=bind,src={},dst=/x", bind.display());
    with_script(
        host,
        &format!("run -d --name bound --restart always {mount}"),
        "sleep 1000",
    );
    std::fs::remove_dir(&bind).unwrap();
    host.docker_err(&words("restart -t 0 bound"));
    with_script(host, "run -d --name killed", "exit 137");
    for line in [
        format!("run --name seen1 -l com.docker.compose.project=tools {IMAGE} false"),
        format!("run --name seen2 {IMAGE} typo"),
        format!("run --name up -l com.docker.compose.oneoff=False {IMAGE} false"),
    ] {
        host.docker_err(&words(&line));
    }
    for part in ["bound=start-failed", "killed=failed", "up=failed"] {
        await_problem(host, part, true);
    }
    for part in ["seen1=", "seen2="] {
        await_problem(host, part, false);
    }
    has(&shoal(host, "status --stack tools"), "No problems");
    await_text("has no service or container", true, || {
        output(host.shoal_command(&words("status --stack nope")))
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_single_hosts_webhooks_stay_secret_and_survive_init() {
    let mut c = Cluster::form(1, 0);
    let receiver = Receiver::start(&mut c.world);
    let host = &mut c.hosts[0];
    ok(host, "swarm leave --force");
    shoal(host, &format!("notify add team {}", receiver.url(200)));
    shoal(host, &format!("notify add busy {}", receiver.url(429)));
    host.kill();
    host.start();
    let disk = small_disk(host.data_root().join("volumes"), 1);
    let filler = fill(&disk);
    host.docker_err(&["run", "-d", IMAGE, "hunter2"]);
    receiver.expect("New", "disk-full", LIMIT);
    receiver.expect("New", "start-failed", LIMIT);
    await_text("team=0", false, || {
        shoal(host, "notify ls --format {{.Name}}={{.Open}}")
    });

    ok(host, &format!("swarm init --advertise-addr {}", host.address));
    std::fs::remove_file(filler).unwrap();
    assert!(!host.data_root().join("webhooks.json").exists());
    await_problem(host, "busy=webhook-failing", true);
    receiver.expect("Resolved", "disk-full", LIMIT);
    shoal(host, "notify test team");
    assert!(receiver.messages().iter().any(|message| message["Test"] == true));

    let swapped = format!("notify add {} team", receiver.url(200));
    let lines = [
        &swapped,
        "notify test busy",
        "notify ls",
        "status",
        "notify rm busy",
        "audit --format json",
    ];
    let shown = lines
        .map(|line| output(host.shoal_command(&words(line))))
        .concat()
        + &host.log();
    has(
        &shown,
        "could not send to webhook busy: the server responded with 429",
    );
    assert!(!shown.contains(TOKEN), "{shown}");
    let sent = serde_json::to_string(&receiver.messages()).unwrap();
    assert!(!sent.contains(TOKEN) && !sent.contains("hunter2"), "{sent}");
    assert_eq!(ok(host, "secret ls -q"), "");
    assert_eq!(shoal(host, "notify ls -q"), "team");
}
