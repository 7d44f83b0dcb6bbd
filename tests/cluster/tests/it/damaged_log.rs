//! A manager that boots with a damaged Raft log.

use crate::across_nodes::{LIMIT, has, ok, words};
use crate::conditions::await_text;
use crate::recovery::await_managers;
use crate::slow::write;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually};
use std::fs;

/// Boots the host with 64 wrong bytes in the middle of its log. Returns a check that a directory of `swarm` has that very file.
fn boot_damaged(host: &mut Host) -> impl Fn(&str) -> bool + use<> {
    host.crash();
    let swarm = host.data_root().join("swarm");
    let files = fs::read_dir(swarm.join("raft/db"))
        .unwrap()
        .map(|file| file.unwrap().path());
    let path = files
        .filter(|path| path.extension().is_some_and(|e| e == "log"))
        .max()
        .unwrap();
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle..middle + 64].iter_mut().for_each(|byte| *byte ^= 1);
    fs::write(&path, &bytes).unwrap();
    host.start();
    move |dir| {
        fs::read(swarm.join(dir).join("db").join(path.file_name().unwrap())).is_ok_and(|kept| kept == bytes)
    }
}

fn error(host: &Host) -> String {
    ok(host, "info -f {{.Swarm.Error}}")
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_damaged_log_is_replaced_only_by_a_quorum() {
    let mut c = Cluster::form(3, 0);
    let pinned = format!("--constraint node.hostname=={}", c.hosts[2].name);
    c.sleepers(0, "db", 1, &words(&pinned));
    c.hosts[1].stop();
    let is_kept_in = boot_damaged(&mut c.hosts[2]);
    has(&error(&c.hosts[2]), "runs as a worker");
    has(&c.hosts[2].docker_err(&words("node ls")), "leader");
    assert!(is_kept_in("raft"));

    c.hosts[1].start();
    eventually("its replica runs", LIMIT, || c.pids(2).pop_first());
    eventually("the manager runs", LIMIT, || {
        error(&c.hosts[2]).is_empty().then_some(())
    });
    await_managers(&c.hosts[0], 3);
    assert!(is_kept_in("raft.damaged"));
    c.hosts[0].crash();
    write(&c.hosts[2]);

    ok(&c.hosts[2], "swarm update --autolock");
    let key = c.hosts[2].data_root().join("swarm/raft.damaged/key");
    eventually("no key is left in the clear", LIMIT, || {
        (!key.exists()).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_sole_locked_manager_keeps_its_damaged_log() {
    let mut c = Cluster::form(1, 0);
    ok(&c.hosts[0], "swarm update --autolock");
    let wrong = ok(&c.hosts[0], "swarm unlock-key -q");
    let right = ok(&c.hosts[0], "swarm unlock-key -q --rotate");
    c.sleepers(0, "db", 1, &[]);
    let is_kept_in = boot_damaged(&mut c.hosts[0]);
    let host = &c.hosts[0];
    for (key, shown) in [(wrong, "needs to be unlocked"), (right, "log is damaged")] {
        host.api(
            "POST",
            "/swarm/unlock",
            Some(&serde_json::json!({"UnlockKey": key})),
        );
        await_text(shown, true, || error(host));
    }
    has(&host.docker_err(&words("service ls")), "from a backup");
    has(&host.docker_err(&words("swarm leave")), "--force");
    has(
        &host.docker_err(&words("swarm init --force-new-cluster")),
        "shoal backup recover",
    );
    assert!(is_kept_in("raft"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_lost_key_file_counts_as_damage() {
    let mut c = Cluster::form(3, 0);
    let pinned = format!("--constraint node.hostname=={}", c.hosts[2].name);
    c.sleepers(0, "db", 1, &words(&pinned));
    let swarm = c.hosts[2].data_root().join("swarm");
    let wrong = [&b"shoal-key 1\n"[..], &[7; 32]].concat();
    for content in [Some(Vec::new()), Some(wrong), None] {
        c.hosts[2].crash();
        match &content {
            Some(bytes) => fs::write(swarm.join("raft/key"), bytes).unwrap(),
            None => fs::remove_file(swarm.join("raft/key")).unwrap(),
        }
        c.hosts[2].start();
        eventually("its replica runs", LIMIT, || c.pids(2).pop_first());
        eventually("the manager runs", LIMIT, || {
            error(&c.hosts[2]).is_empty().then_some(())
        });
        await_managers(&c.hosts[0], 3);
        assert_eq!(fs::read(swarm.join("raft.damaged/key")).ok(), content);
    }
}
