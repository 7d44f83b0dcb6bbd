//! A node that asks another one for a service of which it runs a task itself.

use crate::mesh::*;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Provider, World, eventually, run_ok};
use std::collections::BTreeSet;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_reaches_its_own_tasks_by_way_of_another_node() {
    let cluster = Cluster::form(1, 1);
    servers(
        &cluster,
        "web",
        2,
        &["--publish", "8080:80", "--replicas-max-per-node", "1"],
    );
    let (asking, asked) = (&cluster.hosts[0], &cluster.hosts[1]);
    let mut heard = BTreeSet::new();
    eventually("both tasks answer", LIMIT, || {
        let answer = ask(asking, &asked.address, 8080)?;
        heard.insert(answer.split_whitespace().last()?.to_owned());
        (heard.len() == 2).then_some(())
    });
    for n in 0..12 {
        assert!(
            ask(asking, &asked.address, 8080).is_some(),
            "question {n} was not answered"
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_and_its_containers_reach_their_task_at_another_public_address() {
    let mut cluster = Cluster::form_in(World::on(Provider::Hetzner), 1, 1, |_| {});
    let visitor = cluster.world.outsider();
    let (asking, asked) = (&cluster.hosts[0], &cluster.hosts[1]);
    for (host, address) in [(asking, "2001:db8::1/64"), (asked, "2001:db8::2/64")] {
        run_ok(
            host.command("ip")
                .args(["address", "add", address, "dev", "eth0", "nodad"]),
        );
    }
    servers(
        &cluster,
        "web",
        1,
        &["--publish=80:80", "--constraint=node.role==manager"],
    );
    for (client, address, seen_as) in [
        (&visitor, asked.public_address.as_str(), visitor.address.as_str()),
        (
            asking,
            asked.public_address.as_str(),
            asking.public_address.as_str(),
        ),
        (asking, "[2001:db8::2]", "2001:db8::1"),
    ] {
        let what = format!("{} is served at {address}", client.name);
        let reply = eventually(&what, LIMIT, || ask(client, address, 80));
        assert_eq!(reply.trim_start_matches('[').split(' ').next(), Some(seen_as));
    }
    let reply = exec(asking, "web", &get(&asked.public_address, "cgi-bin/who")).unwrap_or_default();
    assert!(reply.contains(&asking.public_address), "the task got {reply:?}");
}
