//! A node keeps its own replicas running while it reaches no manager.

use crate::across_nodes::{has, ok, words};
use crate::mesh::{ask, exec, get, resolve, servers};
use crate::slow::{delay_syncs, with_slow_disks};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, binary, eventually, run_ok};
use std::collections::BTreeSet;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(40);
const ON_SECOND: &str = "--constraint node.hostname==host2";

fn sleeper(c: &Cluster, name: &str, options: &str) {
    c.sleepers(0, name, 1, &words(&format!("{ON_SECOND} {options}")));
}

/// Two replicas of `web` on the second host, and the secret `key`.
fn deploy(c: &Cluster) {
    servers(
        c,
        "web",
        2,
        &words(&format!("{ON_SECOND} -p 8080:80 --stop-signal KILL")),
    );
    let file = c.hosts[0].dir().join("key");
    std::fs::write(&file, "value").expect("a file");
    ok(&c.hosts[0], &format!("secret create key {}", file.display()));
}

fn running(host: &Host, service: &str) -> Vec<String> {
    let ids = ok(
        host,
        &format!("ps -q -f label=com.docker.swarm.service.name={service}"),
    );
    ids.lines().map(str::to_owned).collect()
}

/// Kills the process of one replica, and returns its container and the process's id.
fn crash(host: &Host, service: &str) -> (String, String) {
    let id = running(host, service).remove(0);
    let old = pid(host, &id);
    assert_ne!(old, "0");
    run_ok(host.command("sh").args(["-c", &format!("kill -9 {old}")]));
    (id, old)
}

fn pid(host: &Host, id: &str) -> String {
    ok(host, &format!("inspect -f {{{{.State.Pid}}}} {id}"))
}

fn await_restart(host: &Host, (id, old): &(String, String)) {
    eventually("the container runs again", LIMIT, || {
        Some(pid(host, id)).filter(|now| now != old && now != "0")
    });
}

fn await_both_serving(host: &Host) {
    let mut heard = BTreeSet::new();
    eventually("both replicas respond", LIMIT, || {
        heard.insert(ask(host, &host.address, 8080)?.split(' ').next_back()?.to_owned());
        (heard.len() == 2).then_some(())
    });
}

fn await_warning(host: &Host, text: &str) {
    eventually(text, LIMIT, || {
        host.api("GET", "/info", None).text().contains(text).then_some(())
    });
}

/// Starts the first host again, and checks that the second keeps its containers.
fn assert_kept(c: &mut Cluster) {
    let before = c.pids(1);
    c.hosts[0].start();
    eventually("the managers know the new processes", LIMIT, || {
        let tasks = c.hosts[0].api("GET", "/tasks", None).text();
        before
            .values()
            .all(|pid| tasks.contains(&format!("\"PID\":{pid},")))
            .then_some(())
    });
    c.await_running(0, "web", 2, LIMIT);
    assert_eq!(c.tasks(0, "web").len(), 2);
    let after = c.pids(1);
    assert!(before.iter().all(|(id, pid)| after.get(id) == Some(pid)));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_restarts_a_container_while_the_only_managers_disk_hangs() {
    let c = with_slow_disks(Cluster::form(1, 1));
    c.await_ready(2);
    sleeper(&c, "db", "--mount src=data,dst=/data");
    delay_syncs(&c.hosts[0], Duration::from_secs(600));
    let crashed = crash(&c.hosts[1], "db");
    await_restart(&c.hosts[1], &crashed);
    delay_syncs(&c.hosts[0], Duration::ZERO);
    eventually("the reported end leads to a new task", LIMIT, || {
        let containers = running(&c.hosts[1], "db");
        assert!(containers.len() <= 1, "two servers use one volume");
        containers.into_iter().find(|id| *id != crashed.0)
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_restarts_crashed_containers_by_their_policy() {
    let mut c = Cluster::form(1, 1);
    deploy(&c);
    sleeper(&c, "db", "--mount src=data,dst=/data --secret key");
    sleeper(&c, "stopped", "--mount src=other,dst=/data");
    sleeper(&c, "never", "--restart-condition none");
    sleeper(&c, "once", "--restart-max-attempts 1");
    sleeper(&c, "leased", "--label shoal.node-loss=at-most-once");
    c.hosts[0].crash();
    let host = &c.hosts[1];
    let crashed = ["web", "db", "once", "never", "leased"].map(|service| crash(host, service));
    ok(host, &format!("stop {}", running(host, "stopped")[0]));
    for _ in 0..10 {
        assert!(
            ask(host, &host.address, 8080).is_some(),
            "a request went to the crashed replica"
        );
    }
    crashed[..3].iter().for_each(|one| await_restart(host, one));
    await_both_serving(host);
    assert_eq!(exec(host, "db", "cat /run/secrets/key").as_deref(), Some("value"));
    crash(host, "once");
    for _ in 0..2 {
        await_restart(host, &crash(host, "db"));
    }
    for service in ["stopped", "never", "once", "leased"] {
        assert!(running(host, service).is_empty(), "{service} runs");
    }

    assert_kept(&mut c);
    crash(&c.hosts[1], "db");
    eventually("a new task replaces it", LIMIT, || {
        (c.tasks(0, "db").len() == 2).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_starts_a_successor_that_waits_for_its_restart_delay() {
    let mut c = Cluster::form(1, 1);
    let options =
        format!("{ON_SECOND} -p 8080:80 --stop-signal KILL --restart-delay 20s --mount src=data,dst=/data");
    servers(&c, "web", 1, &words(&options));
    crash(&c.hosts[1], "web");
    eventually("the successor is prepared", LIMIT, || {
        let tasks = c.tasks(0, "web");
        tasks
            .iter()
            .any(|task| task.state.starts_with("Ready"))
            .then_some(())
    });
    c.hosts[0].crash();
    let host = &c.hosts[1];
    assert!(running(host, "web").is_empty());
    eventually("it responds", LIMIT, || ask(host, &host.address, 8080));
    await_restart(host, &crash(host, "web"));

    let before = running(host, "web");
    c.hosts[0].start();
    c.await_running(0, "web", 1, LIMIT);
    assert_eq!(
        (running(&c.hosts[1], "web"), c.tasks(0, "web").len()),
        (before, 2)
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_finishes_a_switch_despite_a_prune_and_the_loss_of_the_managers() {
    let mut c = Cluster::form(1, 1);
    // As a container's first process, `sleep` ignores this signal.
    let options =
        "--stop-signal TERM --stop-grace-period 8s --restart-condition none --mount src=data,dst=/data";
    servers(&c, "db", 1, &words(&format!("{ON_SECOND} -p 8080:80 {options}")));
    let old = running(&c.hosts[1], "db");
    ok(&c.hosts[0], "service update -d --env-add A=1 db");
    eventually("the old task is told to stop", LIMIT, || {
        let events = ok(&c.hosts[1], "events --since 1 --until 0s -f event=kill");
        events.contains(&old[0]).then_some(())
    });
    c.hosts[0].crash();
    let host = &c.hosts[1];
    ok(host, "container prune -f");
    let new = eventually("the successor runs", LIMIT, || {
        Some(running(host, "db")).filter(|now| !now.is_empty() && *now != old)
    });
    assert_eq!(new.len(), 1);
    eventually("it responds", LIMIT, || ask(host, &host.address, 8080));

    c.hosts[0].start();
    eventually("the update completes", LIMIT, || {
        let state = c.hosts[0].api("GET", "/services/db", None);
        state.text().contains("update completed").then_some(())
    });
    assert_eq!(running(&c.hosts[1], "db"), new);
}

/// The remaining manager accepts the report of the crash, and commits it when the quorum returns.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restarted_container_stops_before_its_successor_starts() {
    let mut c = Cluster::form(2, 0);
    servers(
        &c,
        "db",
        1,
        &words(&format!(
            "{ON_SECOND} --mount src=data,dst=/data --stop-grace-period 5s"
        )),
    );
    c.hosts[0].kill();
    let crashed = crash(&c.hosts[1], "db");
    await_restart(&c.hosts[1], &crashed);
    c.hosts[0].start();
    eventually("the successor runs", LIMIT, || {
        let mut now = running(&c.hosts[1], "db");
        assert!(now.len() < 2, "two writers");
        now.pop().filter(|id| *id != crashed.0)
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn after_a_boot_only_stateless_replicas_start_unasked() {
    let mut c = Cluster::form(1, 1);
    sleeper(&c, "gone", "--restart-condition any");
    ok(&c.hosts[0], "service scale -d gone=0");
    deploy(&c);
    sleeper(&c, "db", "--mount src=data,dst=/data");
    sleeper(&c, "api", "--secret key");
    c.hosts[0].crash();
    c.hosts[1].shut_down();
    for is_last in [false, true] {
        c.hosts[1].start();
        await_both_serving(&c.hosts[1]);
        if !is_last {
            c.hosts[1].crash();
        }
    }
    let host = &c.hosts[1];
    await_warning(host, "it needs secret key");
    await_warning(host, "shoal swarm start-replicas db");
    let shoal = |line: &str, succeeds: bool| {
        let mut command = host.command(binary("shoal"));
        let out = command
            .args(["-H", &host.url()])
            .args(words(line))
            .output()
            .expect("it runs");
        assert_eq!(out.status.success(), succeeds, "{out:?}");
        String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned()
    };
    has(&shoal("status", false), "shoal swarm start-replicas db");
    has(&shoal("swarm start-replicas db", false), "two instances");
    has(
        &shoal("swarm start-replicas -f api", false),
        "it needs secret key",
    );
    has(&shoal("swarm start-replicas -f gone", false), "no replica");
    assert_eq!(c.pids(1).len(), 2);
    shoal("swarm start-replicas -f db", true);
    await_restart(host, &crash(host, "db"));

    assert_kept(&mut c);
    eventually("the secret arrives", LIMIT, || running(&c.hosts[1], "api").pop());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_unhealthy_replica_restarts_and_resolves_again() {
    let mut c = Cluster::form(1, 1);
    ok(&c.hosts[0], "network create -d overlay back");
    let options = format!(
        "{ON_SECOND} --network back --mount src=data,dst=/data --health-interval 500ms --health-retries 1 \
         --label shoal.update.progress-deadline=2s"
    );
    c.sleepers(
        0,
        "db",
        1,
        &[words(&options), vec!["--health-cmd", "test ! -e /dev/sick"]].concat(),
    );
    sleeper(&c, "client", "--network back");
    c.hosts[0].crash();
    let host = &c.hosts[1];
    let id = running(host, "db").remove(0);
    let sick = (id.clone(), pid(host, &id));
    exec(host, "db", "touch /dev/sick");
    for count in [0, 1] {
        eventually("the name follows the replica's health", LIMIT, || {
            (resolve(host, "client", "tasks.db").len() == count).then_some(())
        });
    }
    await_restart(host, &sick);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_with_a_config_starts_after_a_boot() {
    let mut c = Cluster::form(1, 1);
    let file = c.hosts[0].dir().join("site");
    std::fs::write(&file, "value").expect("a file");
    ok(&c.hosts[0], &format!("config create site {}", file.display()));
    sleeper(&c, "proxy", "--config site");
    c.hosts[0].crash();
    c.hosts[1].shut_down();
    c.hosts[1].start();
    let read = eventually("the replica runs", LIMIT, || {
        exec(&c.hosts[1], "proxy", "cat /site")
    });
    assert_eq!(read, "value");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn encrypted_networks_work_after_a_boot_without_managers() {
    let mut c = Cluster::form(1, 2);
    ok(&c.hosts[0], "network create -d overlay --opt encrypted back");
    servers(&c, "web", 1, &words(&format!("{ON_SECOND} --network back")));
    c.sleepers(
        0,
        "client",
        1,
        &words("--constraint node.hostname==host3 --network back"),
    );
    let await_response = |c: &Cluster| {
        eventually("the other node reaches the replica", LIMIT, || {
            exec(&c.hosts[2], "client", &get("web", "cgi-bin/who")).filter(|text| text.contains("200 OK"))
        })
    };
    await_response(&c);
    c.hosts[0].crash();
    c.hosts[1].shut_down();
    c.hosts[1].start();
    await_response(&c);

    c.hosts[1].shut_down();
    std::fs::remove_file(c.hosts[1].data_root().join("networks/tunnel-key")).expect("the saved key");
    c.hosts[1].start();
    await_warning(&c.hosts[1], "network back is encrypted");
    assert!(running(&c.hosts[1], "web").is_empty());
    c.hosts[0].start();
    await_response(&c);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn autolock_keeps_the_tunnels_key_off_a_managers_disk() {
    let c = Cluster::form(1, 0);
    ok(&c.hosts[0], "network create -d overlay --opt encrypted back");
    c.sleepers(0, "web", 1, &words("--network back"));
    let file = c.hosts[0].data_root().join("networks/tunnel-key");
    eventually("the key is saved", LIMIT, || file.exists().then_some(()));
    ok(&c.hosts[0], "swarm update --autolock");
    eventually("the key is deleted", LIMIT, || (!file.exists()).then_some(()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_manager_has_its_replicas_secrets_after_a_boot_without_a_quorum() {
    let mut c = Cluster::form(2, 0);
    deploy(&c);
    sleeper(&c, "api", "--secret key");
    sleeper(&c, "db", "--mount src=data,dst=/data --secret key");
    c.hosts[0].crash();
    c.hosts[1].crash();
    c.hosts[1].start();
    let host = &c.hosts[1];
    let read = |service| {
        eventually("the replica runs", LIMIT, || {
            exec(host, service, "cat /run/secrets/key")
        })
    };
    assert_eq!(read("api"), "value");
    await_warning(host, "shoal swarm start-replicas db");
    assert!(running(host, "db").is_empty());
    run_ok(
        host.command(binary("shoal"))
            .args(["-H", &host.url()])
            .args(words("swarm start-replicas -f db")),
    );
    assert_eq!(read("db"), "value");
}
