//! The operations that need several nodes or a restart, which no story of one engine can play.
//!
//! `SHOAL_DAEMONS=FOLDER` takes another `shoald`: with `tests/reference` these cases run on the reference engine.

use serde_json::{Value, json};
use shoal_tests_harness::{Host, World, eventually};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

fn hosts<const N: usize>(world: &mut World) -> [Host; N] {
    let mut hosts = [(); N].map(|()| world.host());
    for host in &mut hosts {
        host.programs = std::env::var_os("SHOAL_DAEMONS").map(Into::into);
        host.start();
    }
    docker(
        &hosts[0],
        &format!("swarm init --advertise-addr {}", hosts[0].address),
    );
    hosts
}

fn docker(host: &Host, line: &str) -> String {
    host.docker_ok(&line.split(' ').collect::<Vec<_>>())
}

#[track_caller]
fn answers(host: &Host, method: &str, path: &str, body: Value, status: u16, text: &str) {
    let answer = host.api(method, path, Some(&body).filter(|body| !body.is_null()));
    let said = (answer.status, answer.text());
    assert!(
        said.0 == status && said.1.contains(text),
        "{method} {path}: {said:?}"
    );
}

fn joining(host: &Host, manager: &Host, token: &str) -> Value {
    let remote = format!("{}:2377", manager.address);
    json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": host.address, "RemoteAddrs": [remote], "JoinToken": token})
}

fn join(host: &Host, manager: &Host, role: &str) {
    let token = docker(manager, &format!("swarm join-token -q {role}"));
    answers(
        host,
        "POST",
        "/swarm/join",
        joining(host, manager, &token),
        200,
        "",
    );
}

/// Waits for these lines of `docker node ls`.
#[track_caller]
fn await_nodes(manager: &Host, lines: &[&str]) {
    eventually(&format!("the nodes are {lines:?}"), LIMIT, || {
        std::thread::sleep(Duration::from_millis(50));
        let listed = manager.docker(&[
            "node",
            "ls",
            "--format",
            "{{.Hostname}} {{.Status}} {{.ManagerStatus}}",
        ]);
        let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
        listed
            .lines()
            .map(str::trim_end)
            .eq(lines.iter().copied())
            .then_some(())
    });
}

fn state(host: &Host) -> String {
    docker(host, "info -f {{.Swarm.LocalNodeState}}")
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn nodes_join_change_roles_leave_and_are_removed() {
    let mut world = World::new();
    let [first, second, third] = &hosts(&mut world);
    let old = docker(first, "swarm join-token -q worker");
    assert_ne!(docker(first, "swarm join-token --rotate -q worker"), old);
    let outdated = joining(third, first, &old);
    answers(
        third,
        "POST",
        "/swarm/join",
        outdated,
        400,
        "A valid join token is necessary",
    );
    join(second, first, "manager");
    join(third, first, "worker");
    await_nodes(
        second,
        &["host1 Ready Leader", "host2 Ready Reachable", "host3 Ready"],
    );

    let delete = |path, status, text| answers(first, "DELETE", path, Value::Null, status, text);
    delete("/nodes/host3", 400, "is not down and can't be removed");
    delete(
        "/nodes/host2?force=1",
        400,
        "must be demoted to worker before removal",
    );
    answers(
        second,
        "POST",
        "/swarm/leave",
        Value::Null,
        503,
        "participating as a manager",
    );
    docker(first, "node promote host3");
    await_nodes(
        first,
        &[
            "host1 Ready Leader",
            "host2 Ready Reachable",
            "host3 Ready Reachable",
        ],
    );
    docker(first, "node demote host2");
    // The leave waits for the demotion.
    docker(second, "swarm leave");
    assert_eq!(state(second), "inactive");
    await_nodes(
        first,
        &["host1 Ready Leader", "host2 Down", "host3 Ready Reachable"],
    );
    delete("/nodes/host2", 200, "");
    delete("/nodes/host2", 404, "node host2 not found");

    join(second, first, "worker");
    await_nodes(
        first,
        &["host1 Ready Leader", "host2 Ready", "host3 Ready Reachable"],
    );
    delete("/nodes/host2?force=1", 200, "");
    await_nodes(third, &["host1 Ready Leader", "host3 Ready Reachable"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_manager_is_unlocked_and_its_root_rotated() {
    let mut world = World::new();
    let [manager, worker] = &mut hosts(&mut world);
    join(worker, manager, "worker");
    let unlock = |host: &Host, key: &str, status, text| {
        answers(
            host,
            "POST",
            "/swarm/unlock",
            json!({"UnlockKey": key}),
            status,
            text,
        );
    };
    docker(manager, "swarm update --autolock");
    let old = docker(manager, "swarm unlock-key -q");
    unlock(manager, &old, 409, "swarm is not locked");
    let key = docker(manager, "swarm unlock-key --rotate -q");
    assert!(key.starts_with("SWMKEY-1-") && key != old, "{key}");
    // The reference engine seals its files after it has answered.
    std::thread::sleep(Duration::from_secs(1));
    manager.stop();
    manager.start();
    assert_eq!(state(manager), "locked");
    answers(
        manager,
        "GET",
        "/nodes",
        Value::Null,
        503,
        "Swarm is encrypted and needs to be unlocked",
    );
    unlock(manager, &old, 401, "invalid key provided");
    unlock(manager, &key, 200, "");
    await_nodes(manager, &["host1 Ready Leader", "host2 Ready"]);

    let (root, token) = (
        docker(manager, "swarm ca"),
        docker(manager, "swarm join-token -q worker"),
    );
    docker(manager, "swarm ca --rotate -q");
    assert_ne!(docker(manager, "swarm ca"), root);
    assert_ne!(docker(manager, "swarm join-token -q worker"), token);
    eventually("both nodes trust the new root", LIMIT, || {
        (docker(manager, "node ls --format {{.TLSStatus}}") == "Ready\nReady").then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_survivor_forces_a_new_cluster() {
    let mut world = World::new();
    let [first, second] = &mut hosts(&mut world);
    join(second, first, "manager");
    await_nodes(first, &["host1 Ready Leader", "host2 Ready Reachable"]);
    let config = json!({"Name": "kept", "Data": "aGk="});
    answers(first, "POST", "/configs/create", config, 201, "");
    second.crash();
    docker(
        first,
        &format!(
            "swarm init --force-new-cluster --advertise-addr {}",
            first.address
        ),
    );
    assert_eq!(docker(first, "config ls --format {{.Name}}"), "kept");
    docker(first, "config rm kept");
}
