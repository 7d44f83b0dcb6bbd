//! `shoal swarm up` after a host was reinstalled.

use super::servers::{Servers, TIMEOUT};
use shoal_tests_harness::{binary, busybox_tar, eventually, run};

const UP: &str = "swarm up host1 host2 host3";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reinstalled_manager_is_replaced_and_no_database_starts_empty() {
    let mut servers = Servers::new(3);
    servers.release("target/package", env!("CARGO_PKG_VERSION"), "");
    servers.shoal(UP);
    servers.hosts[1].docker_ok(&["import", &busybox_tar().display().to_string(), "busybox"]);
    servers.on(2, "shoal node update --label-add disk=ssd host1");
    for name in ["strict", "sticky"] {
        servers.on(2, &format!(
            "shoal service create -d --name {name} --label shoal.volumes.affinity={name} --constraint node.labels.disk==ssd \
             --mount src={name},dst=/data busybox sleep 1000"
        ));
    }
    eventually("both volumes are in use", TIMEOUT, || {
        (servers.on(2, "shoal volume where").matches("current").count() == 2).then_some(())
    });
    servers.on(1, "shoal exec $(shoal ps -qf name=sticky) touch /data/saved");
    servers.shoal("volume backup --live -o FILE host1/sticky");
    let former = servers.on(1, "shoal info -f {{.Swarm.NodeID}}");
    servers.reinstall(1);
    eventually("the node is down", TIMEOUT, || {
        servers
            .on(2, "shoal node ls || true")
            .contains("Down")
            .then_some(())
    });

    let output = run(&mut servers.command(binary("shoal"), UP));
    let [text, warnings] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    println!("{text}{warnings}");
    assert!(output.status.success() && text.contains(&format!("replace node {former}")));
    assert!(warnings.contains("because sticky.1 would otherwise start with empty volumes"));
    assert_eq!(servers.on(1, "shoal volume ls -q"), "");

    let follow = |verb: &str, volume: &str| {
        let mut commands = warnings.split('`').filter_map(|text| text.strip_prefix("shoal "));
        servers.shoal(
            commands
                .find(|line| line.contains(verb) && line.ends_with(volume))
                .unwrap(),
        );
        eventually("the replica starts", TIMEOUT, || {
            servers.on(1, "shoal ps").contains(volume).then_some(())
        });
    };
    follow("restore", "sticky");
    assert_eq!(servers.on(1, "shoal exec $(shoal ps -q) ls /data"), "saved");
    assert!(servers.shoal(UP).contains("Nodes: 3, managers: 3"));
    assert_eq!(
        servers.on(
            2,
            "shoal node inspect -f '{{.Spec.Role}} {{.Spec.Availability}} {{json .Spec.Labels}}' host1"
        ),
        r#"manager active {"disk":"ssd","shoal-ssh":"host1"}"#
    );
    eventually("the strict replica waits", TIMEOUT, || {
        servers
            .on(2, "shoal service ps --no-trunc strict")
            .contains("on a removed node")
            .then_some(())
    });
    assert_eq!(servers.on(1, "shoal volume ls -q"), "sticky");
    follow("release", "strict");

    servers.reinstall(1);
    servers.refuses(
        "swarm up host1",
        &["shoal swarm up host2 host1", "No host was changed"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_host_whose_join_has_failed_joins_as_an_active_node() {
    let servers = Servers::new(2);
    servers.release("target/package", env!("CARGO_PKG_VERSION"), "");
    servers.shoal("swarm up host1 host2");
    servers.on(2, "shoal swarm leave");
    servers.on(1, "shoal node rm --force host2");
    // The host gets its certificate, but the leader cannot connect to it.
    let token = servers.on(1, "shoal swarm join-token -q manager");
    let [first, second] = [0, 1].map(|index| &servers.hosts[index].address);
    servers.on(
        2,
        &format!("! shoal swarm join --token {token} --advertise-addr {second}:9 {first}:2377"),
    );
    let states = || servers.on(1, "shoal node ls --format '{{.Status}} {{.Availability}}'");
    eventually("its record is down", TIMEOUT, || {
        states().contains("Down").then_some(())
    });
    servers.shoal("swarm up host1 host2");
    assert_eq!(states(), "Ready Active\nReady Active");
}
