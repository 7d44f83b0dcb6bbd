//! Joining with labels, the number of managers, and hosts that come back empty.

use super::*;
use shoal_tests_cluster::Cluster;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_token_labels_nodes_until_it_expires_or_rotates() {
    let c = Cluster::form(1, 1);
    let (first, second) = (&c.hosts[0], &c.hosts[1]);
    let derive = "swarm join-token -q --label zone=a --ttl 1h worker";
    let old = [shoal(second, derive), docker(first, "swarm join-token -q worker")];
    docker(second, "swarm leave");
    docker(first, "swarm join-token --rotate worker");
    for token in old {
        refused(
            second,
            &join_line(first, &token),
            "A valid join token is necessary",
        );
    }
    let expired = shoal(first, "swarm join-token -q --ttl 1ms worker");
    refused(second, &join_line(first, &expired), "has expired");
    docker(second, &join_line(first, &shoal(first, derive)));
    assert_eq!(
        docker(second, "node inspect -f {{.Spec.Labels}}{{.Spec.Role}} self"),
        "map[zone:a]worker"
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn three_managers_are_kept_and_a_wiped_one_returns() {
    let mut c = Cluster::form(1, 3);
    let [first, _, third, _] = &mut c.hosts[..] else {
        unreachable!()
    };
    refused(
        first,
        "node demote host1",
        "attempting to demote the last manager",
    );
    docker(first, "node update --availability pause host4");
    shoal(first, "swarm update --managers 3");
    await_managers(first, 3);
    docker(first, "node update --availability active host4");
    docker(first, "node demote host2");
    let managers = || docker(first, "node ls -f role=manager --format {{.Hostname}}");
    eventually("another worker takes its role", LIMIT, || {
        (managers() == "host1\nhost3\nhost4").then_some(())
    });
    await_managers(first, 3);

    // The same name and address, and nothing else.
    let old = docker(third, "info -f {{.Swarm.NodeID}}");
    third.crash();
    std::fs::remove_dir_all(third.data_root().join("swarm")).expect("a wiped host");
    third.start();
    await_managers(first, 2);
    docker(
        third,
        &join_line(first, &docker(first, "swarm join-token -q manager")),
    );
    refused(first, &format!("node rm --force {old}"), "must be demoted");
    docker(first, &format!("node demote {old}"));
    await_nodes(first, 2, "ManagerStatus", &[""]);
    docker(first, &format!("node rm --force {old}"));
    await_managers(first, 3);
    assert_eq!(managers(), "host1\nhost3\nhost4");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_manager_votes_when_its_join_returns() {
    let mut c = Cluster::form(2, 0);
    let mut third = c.world.host();
    third.start();
    let token = docker(&c.hosts[0], "swarm join-token -q manager");
    docker(&third, &join_line(&c.hosts[0], &token));
    c.hosts[0].kill();
    await_nodes(&third, 1, "ManagerStatus", &["Leader"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_follower_forwards_calls_right_after_its_demotion() {
    let c = Cluster::form(3, 0);
    let leader = crate::slow::settled_leader(&c);
    let follower = &c.hosts[(leader + 1) % 3];
    c.hosts[leader].docker_ok(&["node", "demote", &follower.name]);
    crate::recovery::await_managers(&c.hosts[leader], 2);
    follower.docker_ok(&["node", "ls"]);
}
