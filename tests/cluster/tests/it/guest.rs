//! The daemon in a laptop's virtual machine: its paths, the laptop's name, WSL's mirrored mode, and sleep.

use crate::clocks::Clock;
use crate::mesh::{LIMIT, SERVER, ask, exec, resolve, servers};
use serde_json::{Value, json};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::fs;
use std::time::Duration;

fn restart_with(cluster: &mut Cluster, config: &Value) {
    let host = &mut cluster.hosts[0];
    host.kill();
    fs::write(host.dir().join("daemon.json"), config.to_string()).unwrap();
    host.start();
    cluster.await_ready(1);
}

fn serve_two_ports(cluster: &Cluster) {
    servers(cluster, "web", 1, &["-p", "8080:80"]);
    cluster.hosts[0].docker_ok(&["run", "-d", "-p", "127.0.0.1:8081:80", IMAGE, "sh", "-c", SERVER]);
}

fn await_both_ports(client: &Host) {
    for port in [8081, 8080] {
        eventually(&format!("port {port} responds"), LIMIT, || {
            ask(client, "127.0.0.1", port)
        });
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn binds_use_windows_drives_and_shared_folders() {
    let mut cluster = Cluster::form(1, 0);
    let drives = cluster.hosts[0].dir().join("drives");
    fs::create_dir_all(drives.join("c/Users/a b")).unwrap();
    fs::write(drives.join("c/Users/a b/file"), "text").unwrap();
    restart_with(
        &mut cluster,
        &json!({"windows-drives": drives, "shared-folders": [drives]}),
    );
    let host = &cluster.hosts[0];
    let mount = r"--mount=type=bind,src=C:\Users\a b,dst=/x";
    host.docker_ok(&[
        "volume",
        "create",
        "-o=type=none",
        "-o=o=bind",
        r"-o=device=C:\Users\a b",
        "bound",
    ]);
    for option in [r"-v=C:\Users\a b:/x:ro", mount, "-v=bound:/x"] {
        assert_eq!(
            host.docker_ok(&["run", "--rm", option, IMAGE, "cat", "/x/file"]),
            "text"
        );
    }
    cluster.sleepers(0, "app", 1, &[mount]);
    assert_eq!(exec(host, "app", "cat /x/file").as_deref(), Some("text"));

    host.docker_ok(&["run", "--rm", r"-v=C:\new\data:/x", IMAGE, "touch", "/x/made"]);
    assert!(drives.join("c/new/data/made").exists());
    let error = host.docker_err(&["run", "--rm", r"-v=Z:\data:/x", IMAGE, "true"]);
    assert!(error.contains("drive is not mounted"), "{error}");
    let outside = host.dir().join("outside");
    let run = [
        "run",
        "--rm",
        &format!("-v={}:/x", outside.display()),
        IMAGE,
        "true",
    ];
    let error = host.docker_err(&run);
    assert!(error.contains("outside the folders that are shared"), "{error}");
    fs::create_dir(&outside).expect("the refusal created nothing");
    host.docker_ok(&run);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn host_gateway_names_resolve_in_every_container() {
    const NAME: &str = "host.docker.internal";
    let config = json!({"host-gateway-ips": ["192.0.2.2"], "host-gateway-names": [NAME]});
    let cluster = Cluster::form_with(1, 0, &config.to_string());
    let host = &cluster.hosts[0];
    for (option, address) in [
        ("--network=bridge", "192.0.2.2"),
        ("--add-host=host.docker.internal:host-gateway", "192.0.2.2"),
        ("--add-host=host.docker.internal:192.0.2.9", "192.0.2.9"),
    ] {
        let line = host.docker_ok(&["run", "--rm", option, IMAGE, "grep", NAME, "/etc/hosts"]);
        assert_eq!(line, format!("{address}\t{NAME}"));
    }
    host.docker_ok(&["network", "create", "-d", "overlay", "mesh"]);
    cluster.sleepers(0, "app", 1, &["--network", "mesh"]);
    assert_eq!(resolve(host, "app", NAME), ["192.0.2.2".to_owned()].into());
}

/// A second host imitates Windows: it reaches the daemon's 127.0.0.1 over a link named `loopback0`.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn published_ports_respond_on_wsls_mirrored_loopback() {
    let mut cluster = Cluster::form(1, 0);
    let windows = cluster.world.host();
    let sh = |host: &Host, script: &str| run_ok(host.command("sh").args(["-ec", script]));
    let pid = cluster.hosts[0].daemon_pid().unwrap();
    sh(
        &windows,
        &format!("ip link add loopback0 type veth peer name loopback0 netns {pid}"),
    );
    for host in [&windows, &cluster.hosts[0]] {
        sh(
            host,
            "echo 1 >/proc/sys/net/ipv4/conf/loopback0/route_localnet; ip link set loopback0 up",
        );
    }
    sh(
        &windows,
        "ip address flush lo; ip address add 127.0.0.9/8 dev loopback0 scope global",
    );
    sh(
        &cluster.hosts[0],
        "ip route add 127.0.0.9 dev loopback0 table local",
    );
    restart_with(&mut cluster, &json!({}));
    serve_two_ports(&cluster);
    await_both_ports(&windows);
    restart_with(&mut cluster, &json!({}));
    await_both_ports(&windows);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_single_manager_keeps_its_task_after_sleep() {
    let mut cluster = Cluster::form(1, 0);
    let clock = Clock::of(&mut cluster.hosts[0]);
    cluster.await_ready(1);
    serve_two_ports(&cluster);
    let (host, before) = (&cluster.hosts[0], cluster.pids(0));
    host.freeze(true);
    // Longer than the time after which a node is marked down.
    std::thread::sleep(Duration::from_secs(8));
    clock.set(3 * 86_400);
    host.freeze(false);
    await_both_ports(host);
    cluster.await_ready(1);
    cluster.sleepers(0, "later", 1, &[]);
    let after = cluster.pids(0);
    assert!(
        before.iter().all(|(id, pid)| after.get(id) == Some(pid)),
        "{before:?} {after:?}"
    );
    assert_eq!(host.docker_ok(&["service", "ps", "-q", "web"]).lines().count(), 1);
}
