//! Managers whose state is from before a move.

use super::mishaps::script;
use super::{DEPLOY, LIMIT, Project, join, shoal};
use crate::across_nodes::{name, ok, sh};
use crate::released::commands::await_exec;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, Tool, eventually};
use std::fs;
use std::path::{Path, PathBuf};

const FILE: &str = r#"
x-quick: &quick
  image: IMAGE
  command: sleep 999
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, restart_policy: {delay: 1s}}
services:
  folder: {<<: *quick, volumes: ["FOLDER:/d"]}
  volume: {<<: *quick, volumes: ["data:/d"]}
volumes: {data: }
"#;
const REPLICAS: [&str; 2] = ["app_folder.1", "app_volume.1"];

/// Gives a stopped host its own files at `srv`.
fn separate(host: &mut Host, srv: &Path) {
    let wrapper = format!(
        "#!/bin/sh\nexec unshare -m sh -ec 'mount --bind {}/srv {}; exec \"$@\"' - \"$@\"",
        host.dir().display(),
        srv.display()
    );
    fs::write(host.dir().join("wrapper"), wrapper).unwrap();
    script(host, "mkdir srv; chmod +x wrapper");
    host.wrapper = Some(host.dir().join("wrapper"));
}

/// A manager and two workers, the first of which has the data. Returns the folder too.
fn deployed() -> (Cluster, PathBuf) {
    let mut c = Cluster::form_with_tool(1, 2, Tool::Restic);
    let srv = c.hosts[1].dir().join("srv");
    fs::create_dir_all(srv.join("app")).unwrap();
    for n in [0, 2] {
        c.hosts[n].stop();
        separate(&mut c.hosts[n], &srv);
        c.hosts[n].start();
    }
    c.await_ready(3);
    let (manager, folder) = (&c.hosts[0], srv.join("app"));
    let deploy = format!("{DEPLOY} --data-node {}", name(&c.hosts[1]));
    Project::new(manager, "app", &FILE.replace("FOLDER", folder.to_str().unwrap())).expect(&deploy, 0, &[]);
    for replica in REPLICAS {
        sh(manager, &format!("exec {replica}"), "echo first >/d/f");
    }
    (c, folder)
}

fn move_and_write(c: &Cluster) {
    let (manager, target) = (&c.hosts[0], name(&c.hosts[2]));
    for replica in REPLICAS {
        shoal(manager, &format!("service move {replica} {target}"), 0, &[]);
        sh(manager, &format!("exec {replica}"), "echo moved >>/d/f");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_manager_does_not_start_on_the_original() {
    let (mut c, folder) = deployed();
    c.hosts[0].stop();
    script(&c.hosts[0], "cp -ax data image");
    c.hosts[0].start();
    c.await_ready(3);
    move_and_write(&c);
    c.hosts[0].stop();
    script(&c.hosts[0], "mv data lost; mv image data");
    c.hosts[0].start();

    let (manager, source) = (&c.hosts[0], &c.hosts[1]);
    let choose = |host: &Host| format!("volume use {}/{}", name(host), folder.display());
    let advice = choose(&c.hosts[2]);
    eventually("the moved folder is named", LIMIT, || {
        assert_eq!(ok(source, "ps -q"), "", "the original is served");
        let problems = manager.api("GET", "/shoal/problems", None).text();
        (problems.contains("data-missing") && problems.contains(&advice)).then_some(())
    });
    shoal(manager, &advice, 0, &[]);
    for replica in REPLICAS {
        await_exec(manager, replica, "cat /d/f", "first moved");
    }

    // A user can still return to the original.
    ok(manager, "service scale app_folder=0");
    eventually("the task has ended", LIMIT, || {
        ok(&c.hosts[2], "ps -q -f name=app_folder")
            .is_empty()
            .then_some(())
    });
    shoal(manager, &choose(source), 0, &[]);
    ok(manager, "service scale -d app_folder=1");
    await_exec(manager, REPLICAS[0], "cat /d/f", "first");
}

/// Moves the volume, and writes to its copy while the new task is watched.
fn watched(monitor: &str) -> Cluster {
    let (c, _) = deployed();
    let manager = &c.hosts[0];
    ok(
        manager,
        &format!("service update -d --update-monitor {monitor} app_volume"),
    );
    let command = format!("service move --detach app_volume.1 {}", name(&c.hosts[2]));
    shoal(manager, &command, 0, &[]);
    eventually("the replica runs on the target", LIMIT, || {
        (!ok(&c.hosts[2], "ps -q").is_empty()).then_some(())
    });
    await_exec(manager, REPLICAS[1], "cat /d/f", "first");
    sh(manager, "exec app_volume.1", "echo moved >>/d/f; sync /d/f");
    c
}

fn await_move(manager: &Host, text: &str) {
    eventually(text, 2 * LIMIT, || {
        let explained = manager.api("GET", "/services/app_volume/explain", None).json();
        explained["Moves"][0].to_string().contains(text).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn one_command_returns_from_a_target_that_dies_during_the_watch() {
    let mut c = watched("5s");
    c.hosts[2].crash();
    std::thread::sleep(std::time::Duration::from_secs(6));
    await_move(&c.hosts[0], "goes back to the original");
    let stays = format!("stays on {}", name(&c.hosts[1]));
    shoal(
        &c.hosts[0],
        "service move --cancel --force app_volume.1",
        0,
        &[&stays],
    );
    await_exec(&c.hosts[0], REPLICAS[1], "cat /d/f", "first");

    c.hosts[2].start();
    c.await_ready(3);
    let copy = c.hosts[2].data_root().join("volumes/app_data/_data/f");
    assert_eq!(fs::read_to_string(copy).unwrap(), "first\nmoved\n");
    await_exec(&c.hosts[0], REPLICAS[1], "cat /d/f", "first");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn volume_use_unlocks_a_kept_original() {
    let c = watched("1h");
    let (manager, choose) = (&c.hosts[0], format!("volume use {}/app_data", name(&c.hosts[1])));
    shoal(manager, &choose, 1, &["being moved"]);
    ok(manager, "service scale -d app_volume=0");
    await_move(manager, "are kept");
    eventually("the task has ended", LIMIT, || {
        ok(&c.hosts[2], "ps -aq").is_empty().then_some(())
    });
    eventually("the original is chosen", LIMIT, || {
        let mut command = manager.shoal_command(&Vec::from_iter(choose.split(' ')));
        command.output().unwrap().status.success().then_some(())
    });
    ok(manager, "service scale -d app_volume=1");
    await_exec(manager, REPLICAS[1], "cat /d/f", "first");
}

/// Reverts the manager to the first phase of moves whose target has taken writes since. The source still has the originals.
fn revert_to_unfinished_moves(is_target_down: bool) {
    let (mut c, _) = deployed();
    let target = name(&c.hosts[2]);
    for service in ["app_folder", "app_volume"] {
        ok(
            &c.hosts[0],
            &format!("service update -d --update-monitor 1h {service}"),
        );
    }
    c.hosts[2].kill();
    for replica in REPLICAS {
        let command = format!("service move --detach {replica} {target}");
        shoal(&c.hosts[0], &command, 0, &[]);
    }
    c.hosts[0].stop();
    script(&c.hosts[0], "cp -ax data image");
    c.hosts[0].start();
    c.hosts[2].start();
    eventually("the replicas run on the target", 2 * LIMIT, || {
        (ok(&c.hosts[2], "ps -q").lines().count() == 2).then_some(())
    });
    for replica in REPLICAS {
        await_exec(&c.hosts[0], replica, "cat /d/f", "first");
        sh(&c.hosts[0], &format!("exec {replica}"), "echo moved >>/d/f");
    }
    if is_target_down {
        c.hosts[2].crash();
    }
    c.hosts[0].stop();
    script(&c.hosts[0], "mv data lost; mv image data");
    c.hosts[0].start();
    for replica in REPLICAS.iter().filter(|_| is_target_down) {
        let path = format!("/services/{}/explain", replica.trim_end_matches(".1"));
        eventually("the move waits for its target", LIMIT, || {
            assert_eq!(ok(&c.hosts[1], "ps -q"), "", "the original is served");
            (c.hosts[0].api("GET", &path, None).json()["Moves"][0]["Phase"] == "starting").then_some(())
        });
    }
    if is_target_down {
        c.hosts[2].start();
    }
    for replica in REPLICAS {
        await_exec(&c.hosts[0], replica, "cat /d/f", "first moved");
    }
    assert_eq!(ok(&c.hosts[1], "ps -q"), "", "the original is served");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_manager_undoes_no_move_that_was_used() {
    revert_to_unfinished_moves(false);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_manager_waits_for_the_target_of_a_move() {
    revert_to_unfinished_moves(true);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_recovery_does_not_restore_over_moved_data() {
    let (mut c, folder) = deployed();
    let target = format!("{} --key-file key", c.world.dir().join("target").display());
    let add = format!("backup target add --default --schedule off safe {target}");
    shoal(&c.hosts[0], &add, 0, &[]);
    shoal(&c.hosts[0], "backup run", 0, &[]);
    move_and_write(&c);
    c.hosts[0].crash();

    let mut manager = c.world.host();
    manager.name = "new".into();
    manager.install(Tool::Restic);
    separate(&mut manager, folder.parent().unwrap());
    manager.start();
    shoal(&manager, &format!("backup recover {target}"), 0, &REPLICAS);
    for worker in &c.hosts[1..] {
        ok(worker, "swarm leave");
        join(worker, &manager, "worker");
    }
    eventually("the workers are ready", LIMIT, || {
        (ok(&manager, "node ls").matches("Ready").count() == 3).then_some(())
    });
    let advice =
        [folder.to_str().unwrap(), "app_data"].map(|data| format!("volume use {}/{data}", name(&c.hosts[2])));
    shoal(&manager, "backup restore --all", 1, &[&advice[0], &advice[1]]);
    assert_eq!(ok(&c.hosts[1], "ps -q"), "", "older data is served");
    for (replica, advice) in REPLICAS.iter().zip(&advice) {
        shoal(&manager, advice, 0, &[]);
        await_exec(&manager, replica, "cat /d/f", "first moved");
    }
    shoal(&manager, "backup restore --all", 0, &[]);
    shoal(&manager, "backup resume -y", 0, &[]);
    shoal(&manager, "backup run app", 0, &[]);
    for replica in REPLICAS {
        await_exec(&manager, replica, "cat /d/f", "first moved");
    }
}
