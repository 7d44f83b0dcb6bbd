//! Data that is old, gone or uncovered although no command has failed.

use super::mishaps::script;
use super::owners::add_default_target;
use super::{LIMIT, shoal};
use crate::across_nodes::{ok, sh, words};
use crate::released::commands::await_exec;
use crate::scheduled_backups::single_host;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, eventually, run};

#[track_caller]
fn await_problem(host: &Host, phrase: &str) {
    eventually(phrase, LIMIT, || {
        let output = run(&mut host.shoal_command(&["status"]));
        String::from_utf8_lossy(&output.stdout)
            .contains(phrase)
            .then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_host_or_disk_is_reported_at_the_start() {
    for (disk, phrase) in [
        ("data", "a later backup"),
        ("data/volumes", "older than its newest backup"),
    ] {
        let mut world = World::new();
        let mut host = single_host(&mut world);
        add_default_target(&host, &world);
        ok(&host, &format!("create --name db -v db:/d {IMAGE} sleep 999"));
        script(&host, "echo rows >data/volumes/db/_data/f");
        for change in [
            format!("cp -ax {disk} image"),
            format!("mv {disk} lost; mv image {disk}"),
        ] {
            shoal(&host, "backup run", 0, &[]);
            host.stop();
            script(&host, &change);
            host.start();
        }
        await_problem(&host, phrase);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn without_managers_no_replica_starts_on_a_reverted_disk() {
    let mut c = Cluster::form_with_tool(1, 1, Tool::Restic);
    add_default_target(&c.hosts[0], &c.world);
    let options = "--constraint node.role==worker -l shoal.volumes.affinity=strict --mount src=data,dst=/d";
    c.sleepers(0, "db", 1, &words(options));
    await_exec(&c.hosts[0], "db.1", "echo old | tee /d/f", "old");
    shoal(&c.hosts[0], "backup run db", 0, &[]);
    script(&c.hosts[1], "cp -a data/volumes/data image");
    sh(&c.hosts[0], "exec db.1", "echo new >/d/f");
    shoal(&c.hosts[0], "backup run db", 0, &[]);
    c.hosts[0].crash();
    let host = &mut c.hosts[1];
    host.shut_down();
    let swap = "mv data/volumes/data other; mv image data/volumes/data; mv other image";
    script(host, swap);
    host.start();
    let start = |status, phrases: &[&str]| {
        eventually("the replica waits", LIMIT, || {
            let info = host.api("GET", "/info", None).text();
            info.contains("start-replicas db").then_some(())
        });
        shoal(host, "swarm start-replicas -f db", status, phrases);
    };
    start(1, &["older than its newest backup"]);
    script(host, swap);
    start(0, &["whole host was reverted"]);
    await_exec(host, &ok(host, "ps -q"), "cat /d/f", "new");
    host.shut_down();
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_paused_update_ends_no_backup_and_a_copy_outlasts_prunes() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_default_target(host, &c.world);
    script(host, "mkdir folder");
    let options = format!(
        "--mount type=bind,src={}/folder,dst=/d --mount src=data,dst=/v",
        host.dir().display()
    );
    c.sleepers(0, "db", 1, &words(&options));
    await_exec(host, "db.1", "echo old | tee /d/f /v/f", "old");
    shoal(host, "backup run db", 0, &[]);
    let update = "service update --mount-rm /d --mount-add type=bind,src=/dev/missing,dst=/m,readonly db";
    shoal(host, update, 1, &["paused"]);
    sh(host, "exec db.1", "echo new >/d/f");
    shoal(host, "backup run db", 0, &[]);

    let restore = format!("data restore {}/folder --as copy", host.dir().display());
    shoal(host, &restore, 0, &[]);
    ok(host, "volume prune -af");
    script(host, "grep new data/volumes/copy/_data/f");

    // The copy becomes a service's data, which is then removed.
    c.sleepers(0, "reader", 1, &["--mount", "src=copy,dst=/d"]);
    await_exec(host, "reader.1", "cat /d/f", "new");
    shoal(host, &restore, 1, &["remove"]);
    ok(host, "service rm reader");
    eventually("the volume is removed", LIMIT, || {
        let output = run(&mut host.shoal_command(&["volume", "rm", "copy"]));
        output.status.success().then_some(())
    });
    shoal(host, &restore, 0, &[]);
}
