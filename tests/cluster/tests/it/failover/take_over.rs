//! Another machine takes over an owner that reaches its standby, but no manager.

use super::clients::Clients;
use super::faults::Fault;
use super::{LIMIT, ON_WORKERS, await_frozen, await_protected, create_server, index_of, is_refused};
use crate::across_nodes::ok;
use crate::clones::copy_of;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{eventually, run, run_ok};
use std::time::Instant;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_take_over_ends_the_renewals_at_the_standby() {
    let mut c = Cluster::form(1, 2);
    create_server(&c, ON_WORKERS);
    let clients = Clients::start(&c);
    let owner = index_of(&c, &await_protected(&c, &clients).owner);
    let mut copy = copy_of(&mut c, owner);
    // A plain writer rules out an automatic failover.
    ok(
        &c.hosts[owner],
        &format!(
            "run -d --name plain -v data:/data {} sleep 1000",
            shoal_tests_cluster::IMAGE
        ),
    );
    eventually("the managers know the plain writer", LIMIT, || {
        let standbys = c.hosts[0].api("GET", "/shoal/standbys", None).text();
        standbys.contains("plain").then_some(())
    });
    Fault::CutFrom(0).inject(&mut c, owner);
    // The managers would wait for a host that replies to probes.
    let rule = "add rule inet fault input udp dport 4789 drop";
    run_ok(c.hosts[owner].command("nft").arg(rule));
    eventually("the failover is refused", LIMIT, || {
        is_refused(&c.hosts[0]).then_some(())
    });
    clients.await_ack();

    copy.start();
    let taken = run(&mut copy.shoal_command(&["swarm", "take-over", "--force"]));
    assert!(taken.status.success(), "{taken:?}");
    let since = Instant::now();
    std::thread::sleep(super::LEASE);
    assert!(clients.ack_since(since).is_none(), "the former machine writes");
    await_frozen(&c.hosts[owner]);
    let said = String::from_utf8_lossy(&taken.stderr);
    assert!(said.contains("Waiting: the former machine"), "{said}");
}
