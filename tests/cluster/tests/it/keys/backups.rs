//! The passwords of repositories, and a target's credentials.

use super::{add_worker, shoal};
use crate::across_nodes::{has, name, ok, words};
use crate::mixed_builds::{earlier, earlier_is_before_0_4};
use crate::scheduled_backups::{add_target, refused};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, S3Server, Tool, require, run, run_ok};
use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

const KEY: &str = "the-recovery-key-of-the-target";
const ON_REQUEST: &str = "-l shoal.backup=store -l shoal.backup.schedule=off";

/// A stopped container of the Compose project `shop`, whose volume has the host's name.
fn run_shop(host: &Host) {
    let labels = ["project=shop", "service=db", "container-number=1"]
        .map(|label| format!("-l com.docker.compose.{label}"));
    ok(
        host,
        &format!(
            "run --name shop-db-1 -h {} {ON_REQUEST} {} -v shop_data:/data {IMAGE} cp /etc/hostname /data",
            name(host),
            labels.join(" ")
        ),
    );
}

fn assert_restores(manager: &Host, worker: &Host, arguments: &str) {
    let file = worker.data_root().join("volumes/shop_data/_data/hostname");
    fs::remove_file(&file).unwrap();
    shoal(manager, &format!("backup restore {arguments}"));
    assert_eq!(fs::read_to_string(file).unwrap().trim(), name(worker));
}

#[test]
#[ignore = "needs an S3 server"]
fn a_restricted_worker_receives_only_its_approved_jobs() {
    let mut c = Cluster::form_prepared(1, 0, |host| {
        let path = format!("{}:{}", host.dir().display(), std::env::var("PATH").unwrap());
        host.vars.push(("PATH".into(), path));
    });
    let outside = c.world.host();
    let server = S3Server::start(&outside);
    let transcript = add_worker(&mut c, |_| ());
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let set_restic = |program: &str| {
        let _ = fs::remove_file(manager.dir().join("restic"));
        symlink(program, manager.dir().join("restic")).unwrap();
    };
    let own = format!(
        "nodes/{}/compose/shop/db",
        ok(worker, "info -f {{.Swarm.NodeID}}")
    );
    let mut keys = vec![("key", KEY.to_owned()), ("s3", S3Server::SECRET_KEY.to_owned())];
    for repository in ["cluster", "compose/shop/db", "services/web", &own] {
        let sum = run_ok(Command::new("sh").args(["-c", &format!("printf {repository}:{KEY} | sha256sum")]));
        keys.push((repository, sum[..64].to_owned()));
    }
    let seen = || {
        let text = transcript.text();
        Vec::from_iter(
            keys.iter()
                .filter(|(_, key)| text.contains(key))
                .map(|(name, _)| *name),
        )
    };

    set_restic(&require(Tool::Restic));
    let key_file = manager.dir().join("key");
    fs::write(&key_file, KEY).unwrap();
    let add = format!(
        "backup target add --key-file {} store s3:{}/bucket",
        key_file.display(),
        server.endpoint
    );
    run_ok(manager.shoal_command(&words(&add)).envs(S3Server::CREDENTIALS));
    let temporary = run(manager
        .shoal_command(&words(&add))
        .envs(S3Server::CREDENTIALS)
        .env("AWS_SESSION_TOKEN", "a"));
    has(
        &String::from_utf8_lossy(&temporary.stderr),
        "will fail when it expires",
    );
    c.hosts.iter().for_each(run_shop);
    let service = format!("{ON_REQUEST} --constraint node.role==worker --mount src=web,dst=/data");
    c.sleepers(0, "web", 1, &words(&service));
    shoal(manager, "backup run shop");

    // The leader's restic is unusable, and only the worker could stand in.
    set_restic("/bin/true");
    for line in [
        "ls cluster",
        "check cluster",
        "ls shop-db-1",
        "check shop-db-1",
        "restore shop-db-1",
        "target ls",
    ] {
        run(manager.shoal_command(&["backup"]).args(words(line)));
    }
    assert_eq!(seen(), [""; 0]);
    refused(manager, "backup ls cluster", "too old");
    set_restic(&require(Tool::Restic));

    let source = format!("shop-db-1@{}", name(worker));
    for line in [format!("backup run {source}"), "status".into()] {
        refused(manager, &line, &format!("shoal backup approve store/{source}"));
    }
    has(&shoal(manager, "backup ls"), "needs approval");
    assert_eq!(shoal(manager, "backup approve shop"), source);
    shoal(manager, &format!("backup run web {source}"));
    assert_restores(manager, worker, &source);
    assert_eq!(seen(), ["s3", "services/web", &own]);
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_keep_the_backups_of_a_restricted_worker() {
    if earlier_is_before_0_4() {
        // That release has no backups.
        return;
    }
    let mut c = Cluster::form_prepared(1, 1, |host| {
        host.install(Tool::Restic);
        host.programs = earlier();
    });
    crate::image_access::restrict_workers(&c);
    add_target(&c.hosts[0], c.world.dir());
    c.hosts.iter().for_each(run_shop);
    shoal(&c.hosts[0], "backup run");
    c.hosts[0].stop();
    c.hosts[0].programs = None;
    c.hosts[0].start();
    c.await_ready(2);

    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let source = format!("shop-db-1@{}", name(worker));
    let old = shoal(manager, &format!("backup ls -q {source}"));
    shoal(manager, &format!("backup run {source}"));
    has(&shoal(manager, "backup ls --format {{.Repository}}"), "nodes/");
    assert_restores(manager, worker, &source);
    refused(
        manager,
        &format!("backup restore --snapshot {old} {source}"),
        "allow that with --node",
    );
    assert_restores(
        manager,
        worker,
        &format!("--snapshot {old} --node {} {source}", name(worker)),
    );
}
