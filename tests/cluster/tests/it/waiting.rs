//! Tasks that wait, for their volume's node or for any node, and what the user is told.

use crate::mesh::{SHORT_GRACE, ask, resolve, servers};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, binary, eventually, run_ok};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);

fn typed(host: &Host, words: &str) -> String {
    host.docker_ok(&words.split_whitespace().collect::<Vec<_>>())
}

/// What `shoal service explain db` prints, once that contains `part`.
fn explained(host: &Host, part: &str) -> String {
    let text = eventually(&format!("the explanation has {part:?}"), SOON, || {
        std::thread::sleep(Duration::from_millis(100));
        let text =
            run_ok(
                host.command(binary("shoal"))
                    .args(["-H", &host.url(), "service", "explain", "db"]),
            );
        text.contains(part).then_some(text)
    });
    println!("{text}\n");
    text
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn replica_waits_for_its_volume_and_says_so() {
    let c = Cluster::form_by(1, 1, "{}", |host| {
        typed(host, &format!("volume create of-host{}", host.number));
        Vec::new()
    });
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let node = format!("host{}", worker.number);
    // Without the volume, the emptier node would get the task.
    c.sleepers(0, "busy", 1, &["--constraint", "node.role==worker"]);
    let mount = format!("src=of-{node},dst=/data");
    c.sleepers(0, "db", 1, &["--mount", &mount, "--stop-signal", "KILL"]);
    assert!(c.spread(0, "db").contains_key(&node));

    typed(manager, &format!("node update --availability pause {node}"));
    typed(manager, "service update -d --force db");
    let reason = format!("no suitable node (volume of-{node} is on {node}; {node}: node is paused)");
    let text = explained(worker, &reason);
    for part in [
        "db: 1 running, 1 waiting",
        &reason,
        "no: node is paused",
        "drain the node",
    ] {
        assert!(text.contains(part), "no {part:?}");
    }
    assert!(typed(manager, "service ps --no-trunc db").contains(&reason));

    typed(manager, &format!("node update --availability drain {node}"));
    explained(manager, "db: 1 running, 0 waiting");

    typed(
        manager,
        "service update -d --reserve-cpu 9999 --label-add shoal.volumes.affinity=none db",
    );
    explained(manager, "insufficient resources on 1 node");
    let task = typed(manager, "service ps -q db");
    let messages = typed(
        manager,
        &format!("inspect --type task -f {{{{.Status.Message}}}} {task}"),
    );
    assert!(
        messages.contains(&format!("cannot reserve 9999 CPU; {node}: node is drained")),
        "{messages}"
    );

    for label in ["shoal.volumes.affinity=yes", "shoal.update.progress-deadline=5"] {
        let refusal = manager.docker_err(&["service", "update", "-d", "--label-add", label, "db"]);
        assert!(refusal.contains(&format!("invalid label {label}")), "{refusal}");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn impossible_updates_fail_beside_the_running_replica() {
    let c = Cluster::form(1, 1);
    let host = &c.hosts[0];
    let options = "--mount src=data,dst=/data --label shoal.volumes.affinity=strict --stop-signal KILL \
                   --constraint node.role==manager --publish mode=host,published=8080,target=80";
    c.sleepers(0, "db", 1, &options.split_whitespace().collect::<Vec<_>>());
    let old = std::cell::RefCell::new(typed(host, "ps -q"));
    let shoal = |words: &str| host.shoal_command(&words.split_whitespace().collect::<Vec<_>>());
    let fails = |change: &str, reason: &str| {
        let output = shoal(&format!("service update {change} db"))
            .output()
            .expect("shoal runs");
        let error = typed(host, "service ps --no-trunc db") + &String::from_utf8_lossy(&output.stderr);
        assert!(
            !output.status.success() && error.contains(reason),
            "{change}: {error}"
        );
        run_ok(&mut shoal("service rollback db"));
        assert_eq!(typed(host, "ps -q"), *old.borrow(), "{change}");
    };
    let stuck = |change: &str, reason: &str| {
        fails(
            &format!("--label-add shoal.update.progress-deadline=1s {change}"),
            reason,
        );
    };
    let to_worker = "--constraint-rm node.role==manager --constraint-add node.role==worker";
    stuck("--constraint-add node.hostname==typo", "does not meet");
    stuck("--reserve-cpu 9999", "cannot reserve");
    stuck(to_worker, "volume data is on host1");
    stuck(
        "--update-failure-action continue --no-resolve-image --image 127.0.0.1:1/app:typo",
        "progress deadline",
    );
    fails(
        "--mount-add type=bind,src=/missing,dst=/conf,ro",
        "bind source path does not exist",
    );
    fails("--user typo", "unable to find user typo");
    fails("--entrypoint typo", "executable file not found");
    fails("--init --entrypoint /etc/passwd", "make it executable");
    fails("--sysctl-add net.core.somaxcon=1024", "kernel does not have it");
    fails(
        "--mount-add type=bind,src=/etc,dst=/bin/sleep,ro",
        "the image has a file there",
    );
    fails(
        "--mount-add src=nfs,dst=/nfs,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/missing",
        "no such file or directory",
    );
    let listener = host.within(|| std::net::TcpListener::bind("0.0.0.0:9000").expect("a free port"));
    fails(
        "--publish-add mode=host,published=9000,target=90",
        "address already in use",
    );
    drop(listener);

    // Only a start finds this out, so the replica returns in a new container.
    let mut update = shoal("service update --sysctl-add net.ipv4.ip_default_ttl=typo db");
    assert!(!update.output().expect("shoal runs").status.success());
    explained(host, "db: 1 running, 0 waiting");
    let text = explained(host, "starting container failed");
    assert!(text.contains("shoal service rollback db"), "{text}");
    assert_eq!(
        typed(host, "service inspect -f {{.UpdateStatus.State}} db"),
        "paused"
    );
    // A second failure does not displace the version to return to.
    let mut update = shoal("service update --mount-add src=data,dst=/part,volume-subpath=typo db");
    assert!(!update.output().expect("shoal runs").status.success());
    explained(host, "db: 1 running, 0 waiting");
    explained(host, "starting container failed: cannot access path");
    run_ok(&mut shoal("service rollback db"));
    old.replace(typed(host, "ps -q"));

    typed(host, "node update --availability pause host1");
    stuck("--env-add A=1", "node is paused");
    typed(host, "node update --availability active host1");

    typed(host, &format!("exec {} touch /data/kept", old.borrow()));
    typed(host, &format!("service update -d {to_worker} db"));
    explained(host, "db: 1 running, 1 waiting");
    run_ok(&mut shoal("service move db.1 host2"));
    explained(host, "update completed");
    let worker = &c.hosts[1];
    assert_eq!(
        typed(worker, &format!("exec {} ls /data", typed(worker, "ps -q"))),
        "kept"
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_successor_takes_the_ports_of_its_own_service() {
    let c = Cluster::form(1, 0);
    c.sleepers(0, "db", 1, &["--publish", "8080:80", "--update-monitor", "1s"]);
    for change in [
        "--publish-rm 80 --publish-add mode=host,published=8080,target=80",
        "--force",
    ] {
        let words = format!("service update {change} db");
        run_ok(&mut c.hosts[0].shoal_command(&words.split(' ').collect::<Vec<_>>()));
    }
    assert!(typed(&c.hosts[0], "ps").contains(":8080->80/tcp"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_failed_update_keeps_the_alias_and_the_port_of_the_running_task() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    typed(host, "network create -d overlay back");
    let options = ["--publish=8080:80", "--network=name=back,alias=old", SHORT_GRACE];
    servers(&c, "db", 1, &options);
    let address = eventually("the alias resolves", SOON, || {
        Some(resolve(host, "db", "old")).filter(|found| !found.is_empty())
    });
    let update = |change: &str| {
        let words = format!("service update --update-monitor 1s {change} db");
        let mut command = host.shoal_command(&words.split_whitespace().collect::<Vec<_>>());
        command.output().expect("shoal runs").status.success()
    };
    assert!(!update(
        "--publish-rm 80 --publish-add mode=host,published=8080,target=80 \
         --network-rm back --network-add name=back,alias=new --user typo"
    ));
    eventually("the port responds", SOON, || ask(host, &host.address, 8080));
    assert_eq!(resolve(host, "db", "old"), address);

    assert!(update("--user 0"));
    eventually("the host port responds", SOON, || ask(host, &host.address, 8080));
    assert!(resolve(host, "db", "old").is_empty());
    eventually("the service leaves the routing mesh", SOON, || {
        let service = host.api("GET", "/services/db", None).json();
        (service["Endpoint"]["VirtualIPs"].as_array()?.len() == 1).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_removed_port_serves_until_the_update_ends_or_another_service_takes_it() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    servers(
        &c,
        "web",
        1,
        &["--publish=8080:80", "--publish=8081:80", SHORT_GRACE],
    );
    let responder = |port| Some(ask(host, &host.address, port)?.rsplit(' ').next()?.to_owned());
    let old = eventually("the port responds", SOON, || responder(8080));
    let update = |change: &str| {
        let words = format!("service update --update-monitor 1s {change} web");
        let mut command = host.shoal_command(&words.split_whitespace().collect::<Vec<_>>());
        command.output().expect("shoal runs").status.success()
    };
    assert!(!update("--publish-rm 80 --user typo"));
    assert_eq!(responder(8080).as_ref(), Some(&old));

    servers(&c, "other", 1, &["--publish=8081:80", SHORT_GRACE]);
    eventually("the other service has its port", SOON, || {
        responder(8081).filter(|name| *name != old)
    });
    assert_eq!(responder(8080), Some(old));

    assert!(update("--user 0"));
    eventually("the service leaves the routing mesh", SOON, || {
        let service = host.api("GET", "/services/web", None).json();
        service["Endpoint"]["VirtualIPs"][0].is_null().then_some(())
    });
    assert_eq!(responder(8080), None);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_update_names_the_hold_that_delays_it() {
    let mut c = Cluster::form(1, 1);
    let options = ["--stop-signal", "KILL", "--update-monitor", "1s"];
    typed(&c.hosts[0], "node update --availability pause host1");
    c.sleepers(0, "db", 1, &options);
    typed(&c.hosts[0], "node update --availability active host1");
    c.hosts[1].stop();
    let manager = &c.hosts[0];
    let remedy = "node update --availability drain host2";
    explained(manager, &format!("shoal {remedy}"));

    let mut update = manager.shoal_command(&["service", "update", "--force", "db"]);
    let mut update = update.stdout(Stdio::piped()).spawn().expect("shoal runs");
    let mut lines = BufReader::new(update.stdout.take().expect("a pipe")).lines();
    let is_named = lines.any(|line| line.is_ok_and(|line| line.contains("replacement is delayed")));
    run_ok(&mut manager.shoal_command(&remedy.split(' ').collect::<Vec<_>>()));
    assert!(update.wait().expect("shoal ends").success() && is_named);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_restarts_with_a_secret_that_was_removed_during_its_update() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let file = host.data_root().with_file_name("password");
    std::fs::write(&file, "old").unwrap();
    let id = typed(host, &format!("secret create old {}", file.display()));
    c.sleepers(0, "db", 1, &["--secret", "old"]);
    let first = typed(host, "ps -q");
    typed(
        host,
        "service update -d --secret-rm old --constraint-add node.role==wroker db",
    );
    typed(host, "secret rm old");
    assert_eq!(typed(host, "secret ls -q"), "");

    typed(host, &format!("kill {first}"));
    let second = eventually("the replica runs again", SOON, || {
        Some(typed(host, "ps -q")).filter(|now| !now.is_empty() && *now != first)
    });
    assert_eq!(typed(host, &format!("exec {second} cat /run/secrets/old")), "old");

    typed(host, "service update --constraint-rm node.role==wroker db");
    eventually("the secret is deleted", SOON, || {
        let found = host.docker(&["secret", "inspect", id.trim()]);
        (!found.status.success()).then_some(())
    });
}
