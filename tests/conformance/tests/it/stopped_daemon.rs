//! What a daemon that ends leaves in the kernel: what its containers need, and nothing without any.

use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::{Host, World, busybox_tar, run_ok};
use std::path::{Path, PathBuf};

fn tables(host: &Host) -> String {
    run_ok(host.engine_command("nft").args(["list", "tables"]))
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stopped_daemon_leaves_containers_what_they_need_and_nothing_else() {
    let mut e = Engine::start();
    let Some(host) = e.host() else { return };
    let sid = host.short_id().unwrap();
    let parent = format!("shoal-{sid}");
    assert!(!host.cgroups_named(&parent).is_empty());
    host.docker_ok(&["network", "create", "own"]);
    host.docker_ok(&["run", "--rm", "--network", "own", IMAGE, "true"]);
    let socket = format!("{}:/var/run/docker.sock:ro", host.socket().display());
    host.docker_ok(&[
        "run", "-d", "--name", "lives", "-v", &socket, IMAGE, "sleep", "1000",
    ]);
    assert_eq!(host.stop(), Some(0));
    assert!(!host.cgroups_named(&parent).is_empty(), "a container runs on");
    host.start();
    assert_eq!(host.docker_ok(&["exec", "lives", "echo", "alive"]), "alive");
    // What a container has mounted of the daemon before leads to the one that runs now.
    let pid = host.docker_ok(&["inspect", "-f", "{{.State.Pid}}", "lives"]);
    let inside = format!("/proc/{pid}/root/var/run/docker.sock");
    let ping = shoal_tests_harness::request(Path::new(&inside), "GET", "/_ping", None);
    assert_eq!(ping.expect("an answer").text(), "OK");
    host.docker_ok(&["rm", "-f", "lives"]);
    assert!(tables(host).contains(&sid));
    assert_eq!(host.stop(), Some(0));
    assert_eq!(host.cgroups_named(&parent), [""; 0].map(PathBuf::from));
    assert!(!tables(host).contains(&sid), "{}", tables(host));
    let links = run_ok(host.engine_command("ip").args(["-o", "link"]));
    assert!(!links.contains("docker0") && !links.contains("br-"), "{links}");
    // Nor does one that cannot start.
    host.args.push("--userns-remap=nosuchuser".into());
    host.spawn();
    let code = shoal_tests_harness::eventually("it refuses", std::time::Duration::from_secs(20), || {
        (host.log().contains("nosuchuser") && host.processes().is_empty()).then(|| host.stop())
    });
    assert_eq!(code, Some(1), "{}", host.log());
    assert_eq!(host.cgroups_named(&parent), [""; 0].map(PathBuf::from));
}

/// Backups and standby copies freeze containers, so any of their tests may end with a frozen one.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_discarded_test_host_leaves_no_frozen_container() {
    let mut world = World::new();
    let mut host = world.host();
    host.start();
    host.docker_ok(&["import", busybox_tar().to_str().unwrap(), IMAGE]);
    host.docker_ok(&["run", "-d", "--name", "frozen", IMAGE, "sleep", "1000"]);
    host.docker_ok(&["pause", "frozen"]);
    let mut groups = host.cgroups_named(&format!("shoal-{}", host.short_id().unwrap()));
    assert!(!groups.is_empty());
    drop(host);
    groups.retain(|group| group.exists());
    assert_eq!(groups, [""; 0].map(PathBuf::from));
}
