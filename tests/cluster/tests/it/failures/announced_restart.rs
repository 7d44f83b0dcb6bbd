//! A daemon that stops in order announces its return.

use crate::across_nodes::{LIMIT, has};
use crate::slow::settled_leader;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{eventually, run_ok};
use std::time::Instant;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stopping_leader_or_follower_announces_its_return() {
    let mut c = Cluster::form(3, 0);
    c.await_ready(3);
    c.sleepers(0, "web", 3, &["--replicas-max-per-node", "1"]);
    for offset in [0, 1] {
        let stopped = (settled_leader(&c) + offset) % 3;
        let (before, began) = (c.pids(stopped), Instant::now());
        c.hosts[stopped].stop();
        println!("stopped in {:?}", began.elapsed());
        let nodes = eventually("the node is down", LIMIT, || {
            let nodes = run_ok(&mut c.hosts[(stopped + 1) % 3].shoal_command(&["node", "ls"]));
            nodes.contains("Down").then_some(nodes)
        });
        has(&nodes, "daemon-restart");
        c.hosts[stopped].start();
        c.await_ready(3);
        assert_eq!(c.pids(stopped), before);
    }
}
