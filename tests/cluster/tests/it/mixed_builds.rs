//! Managers of two builds in one cluster. `tests/run full upgrades` builds the previous release, and sets `SHOAL_EARLIER` to the
//! directory with its programs. Every test that uses them has `mixed_builds` in its path.

use crate::across_nodes::{has, name, ok, sh, words};
use crate::mesh::{LIMIT, await_whole, servers};
use crate::replica_move::files;
use crate::scheduled_backups::{add_target, refused};
use crate::standby::{await_point, lose_host};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, eventually, run_ok};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// The host still responds to other managers, but its own requests are lost.
const MUTE: &str = "add table inet mute; add chain inet mute out { type filter hook output priority -500; }; \
                    add rule inet mute out oifname eth0 tcp dport 2377 drop";

pub fn earlier() -> Option<PathBuf> {
    Some(PathBuf::from(
        std::env::var_os("SHOAL_EARLIER").expect("SHOAL_EARLIER=FOLDER"),
    ))
}

/// Decides by the version and not by trying a feature, so that a broken feature cannot pass for a missing one.
pub fn earlier_is_before_0_4() -> bool {
    let text = run_ok(Command::new(earlier().unwrap().join("shoald")).arg("--version"));
    let mut numbers = text.trim_start_matches("shoald ").split('.');
    [(); 2].map(|()| numbers.next().and_then(|n| n.parse::<u32>().ok()).expect(&text)) < [0, 4]
}

fn shoal(host: &Host, line: &str) -> String {
    run_ok(&mut host.shoal_command(&words(line)))
}

#[test]
#[ignore = "needs the previous release"]
fn new_managers_take_over_from_an_earlier_build() {
    survives_its_leaders(&[earlier(), None, None]);
}

#[test]
#[ignore = "needs the previous release"]
fn an_earlier_build_takes_over_from_new_managers() {
    survives_its_leaders(&[None, earlier(), earlier()]);
}

#[test]
#[ignore = "needs the previous release"]
fn an_upgrade_and_a_downgrade_replace_no_task() {
    let mut c = Cluster::form_of_builds(&[earlier()]);
    let options = "--stop-signal KILL --ulimit nofile=64:128 -e A={{.Task.Slot}} --mount type=tmpfs,dst=/t --limit-memory 32m";
    c.sleepers(0, "web", 1, &options.split(' ').collect::<Vec<_>>());
    for (replicas, build) in [(2, None), (3, earlier())] {
        let before = c.pids(0);
        c.hosts[0].kill();
        c.hosts[0].programs = build;
        c.hosts[0].start();
        c.await_ready(1);
        // The client sends the whole specification back, and this build stores it in its own way.
        c.hosts[0].docker_ok(&["service", "scale", "--detach", &format!("web={replicas}")]);
        c.await_running(0, "web", replicas, LIMIT);
        assert_eq!(c.tasks(0, "web").len(), replicas);
        let after = c.pids(0);
        assert!(before.iter().all(|(id, pid)| after.get(id) == Some(pid)));
    }
}

#[test]
#[ignore = "needs the previous release"]
fn an_upgrade_node_by_node_restarts_no_task() {
    let mut c = Cluster::form_of_builds(&[earlier(), earlier(), earlier()]);
    ok(&c.hosts[0], "network create -d overlay net");
    servers(&c, "web", 6, &["--network", "net", "--publish", "8080:80"]);
    c.sleepers(0, "data", 3, &["--mount", "src=d{{.Task.Slot}},dst=/d"]);
    c.await_running(0, "data", 3, LIMIT);
    let processes = |c: &Cluster| (0..3).map(|host| c.pids(host)).collect::<Vec<_>>();
    let before = processes(&c);
    for host in 0..3 {
        c.hosts[host].stop();
        c.hosts[host].programs = None;
        c.hosts[host].start();
        c.await_ready(3);
        // A write through the upgraded node makes the leader look at the service again.
        let update = format!("service update --detach --label-add upgraded={host} web");
        eventually("the upgraded node takes a write", LIMIT, || {
            c.hosts[host]
                .docker(&words(&update))
                .status
                .success()
                .then_some(())
        });
        c.await_running(host, "web", 6, LIMIT);
        assert_eq!(processes(&c), before, "after the upgrade of host {host}");
    }
    ok(&c.hosts[0], "service scale --detach web=7 data=4");
    for (service, replicas) in [("web", 7), ("data", 4)] {
        c.await_running(0, service, replicas, LIMIT);
        assert_eq!(c.tasks(0, service).len(), replicas);
    }
    for (before, after) in before.iter().zip(processes(&c)) {
        assert!(before.iter().all(|(id, pid)| after.get(id) == Some(pid)));
    }
}

#[test]
#[ignore = "needs the previous release"]
fn service_logs_come_from_nodes_of_both_builds() {
    for builds in [[earlier(), None], [None, earlier()]] {
        let c = Cluster::form_of_builds(&builds);
        let (first, second) = (&c.hosts[0], name(&c.hosts[1]));
        let create = "service create -d --no-resolve-image --mode global --name web shoaltest:latest";
        sh(first, create, "echo up; exec sleep 1000");
        c.await_running(0, "web", 2, LIMIT);
        let both = || (first.docker(&words("service logs --raw web")).stdout == b"up\nup\n").then_some(());
        eventually("both managers' tasks are heard", LIMIT, both);
        // 0.1.0 serves no container to other nodes.
        let top = first.docker(&["top", &format!("web.{second}")]);
        if builds[0].is_none() && !top.status.success() {
            has(&String::from_utf8_lossy(&top.stderr), "older version");
        }
        ok(first, &format!("node demote {second}"));
        eventually("it is a worker", LIMIT, || {
            (ok(first, "info -f {{.Swarm.Managers}}") == "1").then_some(())
        });
        eventually("the worker's task is heard too", LIMIT, both);
    }
}

/// Kills the leader's host until managers of both builds have taken over.
fn survives_its_leaders(builds: &[Option<PathBuf>]) {
    let mut c = Cluster::form_of_builds(builds);
    let client = c.world.host();
    // An earlier leader would choose the hosts' subnet.
    ok(
        &c.hosts[0],
        "network create --driver overlay --subnet 10.99.0.0/24 mesh",
    );
    let file = c.hosts[0].dir().join("file");
    std::fs::write(&file, "kept").expect("a file");
    let file = file.display().to_string();
    c.hosts[0].docker_ok(&["secret", "create", "s1", &file]);
    c.hosts[0].docker_ok(&["config", "create", "c1", &file]);
    // b149a57 stores a service with secrets, but rejects its tasks.
    servers(&c, "stored", 0, &["--secret", "s1", "--config", "c1"]);
    servers(&c, "web", 3, &["--network", "mesh", "--publish", "8080:80"]);
    servers(
        &c,
        "probe",
        3,
        &["--network", "mesh", "--replicas-max-per-node", "1"],
    );
    await_whole(&c, &[0, 1, 2], &client);

    let (mut earlier_led, mut this_led) = (false, false);
    for round in 0..12 {
        let leader = eventually("there is a leader", LIMIT, || c.leader(round % 3));
        let other = (leader + 1) % 3;
        let before = versions(&c.hosts[leader]);
        // This build notices a dead leader first, so an earlier one wins only while this one cannot ask for votes.
        let muted = (0..3).find(|host| this_led && *host != leader && builds[*host].is_none());
        let nft = |host: &Host, rules: &str| run_ok(host.command("nft").arg(rules));
        if let Some(host) = muted {
            nft(&c.hosts[host], MUTE);
        }
        c.hosts[leader].crash();
        if let Some(host) = muted {
            std::thread::sleep(Duration::from_secs(2));
            nft(&c.hosts[host], "delete table inet mute");
        }
        let next = eventually("another manager leads", LIMIT, || {
            c.leader(other).filter(|next| *next != leader)
        });
        // Each manager has applied the log by itself: what it came to must be the same.
        assert_eq!(
            versions(&c.hosts[next]),
            before,
            "host {next} after host {leader}"
        );
        match &builds[next] {
            Some(_) => earlier_led = true,
            None => this_led = true,
        }
        c.hosts[other].docker_ok(&["config", "create", &format!("round{round}"), &file]);
        c.await_running(other, "web", 3, LIMIT);
        c.hosts[leader].start();
        c.await_ready(3);
        if this_led && earlier_led {
            break;
        }
    }
    assert!(this_led && earlier_led, "managers of one build alone took over");

    let update = [
        "service",
        "update",
        "--detach",
        "--force",
        "--update-parallelism",
        "3",
        "web",
    ];
    c.hosts[0].docker_ok(&update);
    eventually("a rolling update is complete", 3 * LIMIT, || {
        let format = "{{if .UpdateStatus}}{{.UpdateStatus.State}}{{end}}";
        let state = ["service", "inspect", "--format", format, "web"];
        (c.hosts[1].docker_ok(&state) == "completed").then_some(())
    });
    c.await_running(2, "probe", 3, LIMIT);
    await_whole(&c, &[0, 1, 2], &client);
    c.hosts[1].docker_ok(&["service", "rm", "web", "probe"]);
    eventually("no task is left", LIMIT, || {
        c.hosts
            .iter()
            .all(|host| host.docker_ok(&["ps", "-q"]).is_empty())
            .then_some(())
    });
}

/// Versions of the objects that change only when a user changes them, as the leader has them.
fn versions(leader: &Host) -> Vec<(String, u64)> {
    let mut found = Vec::new();
    for list in ["/services", "/secrets", "/configs"] {
        for object in leader.api("GET", list, None).json().as_array().expect("a list") {
            let id = object["ID"].as_str().unwrap_or_default();
            found.push((id.to_owned(), object["Version"]["Index"].as_u64().unwrap_or(0)));
        }
    }
    found.sort();
    found
}

#[test]
#[ignore = "needs the previous release"]
fn a_container_moves_between_builds_with_its_volume() {
    let c = Cluster::form_of_builds(&[None, earlier()]);
    let (new, old) = (&c.hosts[0], &c.hosts[1]);
    let run = "run -d --name db --stop-timeout 0 -v data:/data shoaltest:latest sleep 1000";
    ok(new, run);
    sh(new, "exec db", "echo kept > /data/file");
    for (from, to) in [(new, old), (old, new)] {
        run_ok(&mut new.shoal_command(&["container", "move", &format!("{}/db", name(from)), &name(to)]));
        assert_eq!(ok(to, "exec db cat /data/file"), "kept");
        assert_eq!(ok(from, "volume ls -q"), "");
    }
}

#[test]
#[ignore = "needs the previous release"]
fn a_user_builds_only_if_all_managers_keep_the_grant() {
    for builds in [[None, earlier()], [earlier(), None]] {
        let c = Cluster::form_of_builds(&builds);
        let host = &c.hosts[usize::from(builds[0].is_some())];
        let add = "user add ci --role deployer --stack shop --allow-build";
        if earlier_is_before_0_4() {
            refused(host, add, "newer version");
            continue;
        }
        shoal(host, add);
        for host in &c.hosts {
            assert_eq!(shoal(host, "user ls --format {{.Name}}={{.Build}}"), "ci=yes");
        }
    }
}

#[test]
#[ignore = "needs the previous release"]
fn a_replica_moves_between_builds_with_its_volume() {
    for builds in [[None, earlier()], [earlier(), None]] {
        let c = Cluster::form_of_builds(&builds);
        c.sleepers(
            0,
            "db",
            1,
            &words("--mount src=data,dst=/data --update-monitor 100ms"),
        );
        let file = |host: usize| c.hosts[host].data_root().join("volumes/data/_data/file");
        let home = usize::from(c.pids(0).is_empty());
        std::fs::write(file(home), "kept").unwrap();
        for to in [1 - home, home] {
            run_ok(&mut c.hosts[0].shoal_command(&["service", "move", "db.1", &name(&c.hosts[to])]));
            assert_eq!(std::fs::read(file(to)).unwrap(), b"kept");
            assert!(!file(1 - to).exists());
        }
    }
}

#[test]
#[ignore = "needs the previous release"]
fn each_build_promotes_and_restores_the_data_of_the_other() {
    let form = |manager| {
        let mut builds = [manager, earlier(), None].into_iter();
        Cluster::form_prepared(1, 2, |host| {
            host.programs = builds.next().unwrap();
            host.install(Tool::Restic);
        })
    };
    if earlier_is_before_0_4() {
        let c = form(None);
        add_target(&c.hosts[0], c.world.dir());
        for label in ["shoal.volumes.standby=1s", "shoal.backup=store"] {
            let create =
                format!("service create -d --no-resolve-image --mount src=data,dst=/data -l {label} {IMAGE}");
            refused(&c.hosts[0], &create, "newer version");
        }
        return;
    }
    for manager in [None, earlier()] {
        let mut c = form(manager);
        add_target(&c.hosts[0], c.world.dir());
        let options = "--constraint node.role==worker --update-monitor 100ms --mount src=data,dst=/data \
                       -l shoal.volumes.standby=1s -l shoal.volumes.max-freeze=20s -l shoal.backup=store -l shoal.backup.schedule=off";
        c.sleepers(0, "db", 1, &words(options));
        let mut owners = [(); 2].map(|()| promote_and_restore(&mut c));
        owners.sort_unstable();
        assert_eq!(owners, [1, 2]);
    }
}

/// Backs `db` up, loses its host, and checks the standby copy and the backup on the new owner, which it returns.
fn promote_and_restore(c: &mut Cluster) -> usize {
    let command = |c: &Cluster, line| shoal(&c.hosts[0], line);
    let (owner, standby) = await_point(c);
    let [original, copy] = [owner, standby].map(|host| files(&c.hosts[host], "data").join("file"));
    let [saved, copied] = ["saved", "copied"].map(|verb| format!("{verb} by {owner}"));
    std::fs::write(&original, &saved).unwrap();
    command(c, "backup run db");
    std::fs::write(&original, &copied).unwrap();
    await_point(c);

    lose_host(c, owner);
    command(c, "service promote -y db.1");
    eventually("db runs on the standby", 6 * LIMIT, || {
        (c.spread(0, "db") == [(name(&c.hosts[standby]), 1)].into()).then_some(())
    });
    assert_eq!(std::fs::read_to_string(&copy).unwrap(), copied);
    c.hosts[owner].start();
    c.await_ready(3);

    command(c, "service stop db");
    eventually("db has stopped", LIMIT, || {
        ok(&c.hosts[standby], "ps -q").is_empty().then_some(())
    });
    command(c, "backup restore --force db");
    assert_eq!(std::fs::read_to_string(&copy).unwrap(), saved);
    command(c, "service start db");
    c.await_running(0, "db", 1, LIMIT);
    standby
}
