//! Which disk errors use up a service's restart attempts.

use crate::across_nodes::{LIMIT, ok};
use crate::unsaved_state::SmallDisk;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::eventually;

#[test]
fn only_a_tasks_own_disk_errors_use_up_attempts() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let create = |name: &str, options: &str| {
        let policy = "--restart-max-attempts 1 --restart-delay 100ms";
        ok(
            host,
            &format!(
                "service create -d --no-resolve-image --name {name} {policy} {options} {IMAGE} sleep 1000"
            ),
        );
    };
    let await_two_errors = |name: &str, text: &str| {
        eventually(text, LIMIT, || {
            let tasks = ok(host, &format!("service ps --no-trunc {name}"));
            (tasks.lines().filter(|line| line.contains(text)).count() >= 2).then_some(())
        });
    };
    // The second mount point cannot be created.
    create(
        "own",
        "--mount type=volume,dst=/a,readonly --mount type=tmpfs,dst=/a/b",
    );
    await_two_errors("own", "read-only file system");

    let disk = SmallDisk::mount(host);
    disk.fill();
    create("full", "--read-only");
    await_two_errors("full", "no space left on device");
    disk.make_room();
    c.await_running(0, "full", 1, LIMIT);
    assert_eq!(c.tasks(0, "own").len(), 2);
}
