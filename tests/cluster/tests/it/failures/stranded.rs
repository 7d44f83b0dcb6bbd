//! A host that disappears closes no connection. The other ends are reset once its tasks are given up.

use super::lost_replicas::{create_on_last_host, unplug_worker};
use crate::across_nodes::ok;
use crate::mesh::{LIMIT, vip};
use crate::udp_flows::within_service;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::eventually;
use std::io::{ErrorKind, Read};
use std::net::{TcpListener, TcpStream};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn connections_with_a_replaced_task_of_a_lost_node_are_reset() {
    let c = Cluster::form(1, 1);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    ok(manager, "network create -d overlay mesh");
    create_on_last_host(&c, 1, "--network mesh");
    let stays = ["--network", "mesh", "--constraint", "node.role==manager"];
    c.sleepers(0, "stays", 1, &stays);
    let connect = |from: (_, &str), to: (_, &str)| {
        let listener = within_service(to.0, to.1, || TcpListener::bind("0.0.0.0:5432").unwrap());
        let address = vip(manager, to.1);
        let client = eventually("the service accepts", LIMIT, || {
            within_service(from.0, from.1, || {
                TcpStream::connect((address.as_str(), 5432)).ok()
            })
        });
        (client, listener.accept().unwrap().0)
    };
    let (client, _lost_server) = connect((manager, "stays"), (worker, "web"));
    let (_lost_client, server) = connect((worker, "web"), (manager, "stays"));

    unplug_worker(&c);
    for mut end in [client, server] {
        end.set_read_timeout(Some(LIMIT)).unwrap();
        let read = end.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(read, Err(ErrorKind::ConnectionAborted));
    }
}
