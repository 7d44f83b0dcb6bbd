//! `network doctor` finds broken paths between nodes, and what another program of a host has taken.

use crate::mesh::*;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run_ok};

fn sh(host: &Host, script: &str) {
    run_ok(host.command("sh").args(["-ec", script]));
}

/// Waits until the doctor's findings contain all of these texts, or until there are none.
fn await_findings(host: &Host, texts: &[&str]) {
    eventually(&format!("the doctor finds {texts:?}"), LIMIT, || {
        let report = host.api("GET", "/shoal/networks/doctor?all=true", None).json();
        let nodes = report["Nodes"].as_array()?;
        let healthy = nodes
            .iter()
            .all(|node| node["Differences"] == serde_json::json!([]) && node["Error"] == "");
        let report = report.to_string();
        (healthy == texts.is_empty() && texts.iter().all(|text| report.contains(text))).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_doctor_reports_a_blocked_or_narrow_data_path() {
    let cluster = Cluster::form(1, 1);
    let (host, other) = (&cluster.hosts[0], &cluster.hosts[1]);
    let block = |packets: &str| {
        let chain = format!("chain input {{ type filter hook input priority 0; {packets}; }}");
        sh(
            other,
            &format!("nft 'table inet test; delete table inet test; table inet test {{ {chain}; }}'"),
        );
    };
    await_findings(host, &[]);
    block("udp dport 4789 drop");
    await_findings(
        host,
        &["no reply from node host2", "no reply from node host1", "4789/udp"],
    );
    // No MTU is small enough for this path.
    block("udp dport 4789 meta length > 600 drop");
    let narrow = "packets of 1400 bytes get no reply from node host2";
    await_findings(host, &[narrow]);
    eventually("the status has the same finding", 2 * LIMIT, || {
        let problems = host.api("GET", "/shoal/problems", None).text();
        (problems.contains("network-fault") && problems.contains(narrow)).then_some(())
    });

    block("accept");
    host.docker_ok(&["network", "create", "-d", "overlay", "-o", "encrypted", "sealed"]);
    cluster.sleepers(
        0,
        "app",
        2,
        &["--network", "sealed", "--replicas-max-per-node", "1"],
    );
    await_findings(host, &[]);
    block("udp dport 4790 drop");
    await_findings(host, &["on network sealed", "4790/udp"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn vxlan_ids_and_ports_of_docker_are_not_shared_silently() {
    let cluster = Cluster::form(1, 0);
    let host = &cluster.hosts[0];
    // Docker's first ids are free for it.
    sh(
        host,
        "for id in 4096 4097; do ip link add vx$id up type vxlan id $id dstport 4789; done",
    );
    host.docker_ok(&["network", "create", "-d", "overlay", "mesh"]);
    let _dockers = host.within(|| std::net::TcpListener::bind("0.0.0.0:8080").expect("a port"));
    let create = ["service", "create", "-d", "--no-resolve-image", "--name"];
    host.docker_ok(
        &[
            &create[..],
            &["web", "--network", "mesh", "-p", "8080:80", IMAGE, "httpd", "-f"],
        ]
        .concat(),
    );
    cluster.await_running(0, "web", 1, LIMIT);
    let shared = "port 8080/tcp is published by a service and also in use";
    await_findings(host, &[shared]);
    assert!(
        host.api("GET", "/info", None).json()["Warnings"]
            .to_string()
            .contains(shared)
    );
    assert!(host.log().contains(shared));

    let id = "com.docker.network.driver.overlay.vxlanid_list=4097";
    host.docker_ok(&["network", "create", "-d", "overlay", "-o", id, "taken"]);
    host.docker_ok(
        &[
            &create[..],
            &["app", "--network", "taken", IMAGE, "sleep", "1000"],
        ]
        .concat(),
    );
    eventually("the task is rejected with the reason", LIMIT, || {
        let tasks = host.docker_ok(&["service", "ps", "--no-trunc", "app"]);
        tasks
            .contains("VXLAN id 4097 is in use on this host")
            .then_some(())
    });
}
