//! The backups of plain containers whose host joins or leaves a swarm.

use super::{join, shoal};
use crate::across_nodes::{name, ok, sh};
use crate::problems::await_problem;
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool};

const ENDED: &str = "its backups ended";

fn run_with_data(host: &Host, name: &str) {
    ok(
        host,
        &format!("run -d --name {name} --stop-signal KILL -v {name}:/d {IMAGE} sleep 999"),
    );
    sh(host, &format!("exec {name}"), "echo rows >/d/f");
}

/// Each host gets a directory of its own.
fn back_up_all(host: &Host) {
    add_target(host, &host.dir().with_extension("target"));
    shoal(host, "backup target update --default store", 0, &[]);
    shoal(host, "backup run", 0, &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_reports_the_backups_that_end_with_its_membership() {
    let mut c = Cluster::form_with_tool(2, 2, Tool::Restic);
    for (index, host) in c.hosts.iter().enumerate().skip(1) {
        run_with_data(host, &format!("db{index}"));
    }
    back_up_all(&c.hosts[0]);
    shoal(&c.hosts[2], "swarm leave", 0, &["db2", ENDED]);
    ok(&c.hosts[0], &format!("node rm --force {}", name(&c.hosts[3])));
    await_problem(&c.hosts[3], "db3=backup-ended", true);
    ok(&c.hosts[1], "swarm leave --force");
    c.hosts[2].kill();
    c.hosts[2].start();
    for host in &c.hosts[1..3] {
        shoal(host, "status", 1, &[ENDED, "backup target add"]);
        assert_eq!(
            host.api("GET", "/shoal/backups/targets", None).text().trim(),
            "[]"
        );
    }

    back_up_all(&c.hosts[2]);
    shoal(&c.hosts[2], "status", 0, &[]);
    ok(&c.hosts[1], "rm -f db1");
    shoal(&c.hosts[1], "status", 0, &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_swarm_reports_the_backups_that_a_join_has_ended() {
    let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let (host, manager) = (&single_host(&mut c.world), &c.hosts[0]);
    run_with_data(host, "db");
    back_up_all(host);
    join(host, manager, "worker");
    await_problem(manager, "db=backup-ended", true);
    back_up_all(manager);
    await_problem(manager, "db=backup-ended", false);

    // What a user has ended is only advice, also after the next change.
    shoal(manager, "backup target rm --force store", 0, &[]);
    ok(host, "swarm leave");
    shoal(host, "backup target rm --force store", 0, &[]);
    shoal(host, "status", 0, &["has no backup"]);
}
