//! The engine of a rootless host: options that need another mechanism, and refusals with their remedies.

use crate::across_nodes::{has, ok, sh, words};
use shoal_tests_cluster::IMAGE;
use shoal_tests_harness::{Host, World, busybox_tar, run, run_ok};
use std::fs;

fn start(host: &mut Host) {
    host.start();
    ok(host, &format!("import {} {IMAGE}", busybox_tar().display()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn options_work_or_are_refused_with_a_remedy() {
    let mut world = World::new();
    let mut host = world.host();
    host.make_rootless();
    start(&mut host);
    has(&ok(&host, "info -f {{.SecurityOptions}}"), "name=rootless");
    ok(
        &host,
        &format!("run -d --name shared --pid host --ipc host {IMAGE} sleep 1000"),
    );
    ok(&host, &format!("run -d --name own {IMAGE} sleep 1000"));
    ok(&host, &format!("run -d --pid container:own {IMAGE} sleep 1000"));
    ok(&host, "exec own true");
    // A shim could not return from a container's PID namespace to start its watchdog.
    for pid in host.processes() {
        if let [Ok(own), Ok(next)] =
            ["pid", "pid_for_children"].map(|name| fs::read_link(format!("/proc/{pid}/ns/{name}")))
        {
            assert_eq!(own, next);
        }
    }
    let sees_daemon = format!("grep -q shoald /proc/{}/comm", host.daemon_pid().unwrap());
    for (options, script) in [
        ("--pid host --ipc host --uts host", sees_daemon.as_str()),
        ("--pid container:shared --ipc container:shared", &sees_daemon),
        ("--privileged", "mount -t tmpfs none /tmp"),
        ("--device /dev/zero:/dev/other", "head -c1 /dev/other"),
        (
            "-u 65536:65536",
            "grep -q 65536 /proc/sys/net/ipv4/ping_group_range",
        ),
        (
            "--sysctl net.core.somaxconn=99",
            "grep -qx 99 /proc/sys/net/core/somaxconn",
        ),
        ("--ulimit nofile=100", "[ $(ulimit -n) = 100 ]"),
    ] {
        sh(&host, &format!("run --rm {options} {IMAGE}"), script);
    }
    ok(
        &host,
        &format!("create --name client -v /var/run/docker.sock:/s {IMAGE} true"),
    );
    has(
        &ok(&host, "inspect -f {{.Mounts}} client"),
        host.socket().to_str().unwrap(),
    );

    let archive = host.dir().join("high.tar").display().to_string();
    run_ok(
        host.command("tar")
            .args(["--group=:70000", "-cf", &archive, "daemon.json"])
            .current_dir(host.dir()),
    );
    for (line, why) in [
        (
            format!("run -u 100000 {IMAGE} true").as_str(),
            "uid 100000 is outside the range 0 to 65536",
        ),
        (&format!("run --group-add 70000 {IMAGE} true"), "/etc/subgid"),
        (&format!("import {archive}"), "/etc/subgid"),
        (&format!("create --ulimit nofile=-1 {IMAGE} true"), "LimitNOFILE"),
        (&format!("create -p 9000:9000/sctp {IMAGE} true"), "SCTP"),
        ("volume create -o type=nfs -o device=:/x v", "bind that directory"),
        ("volume create -o size=1g v", "quotas"),
        ("network create -d macvlan -o parent=eth0 lan", "rootless"),
    ] {
        has(&host.docker_err(&words(line)), why);
    }
    for (option, warning) in [
        ("--oom-score-adj -1000", "OOM score"),
        ("--network host", "private namespace"),
        ("--device /dev/zero:/dev/z:r", "cannot restrict /dev/zero"),
    ] {
        let output = host.docker(&words(&format!("run --rm {option} {IMAGE} true")));
        assert!(output.status.success(), "{output:?}");
        has(&String::from_utf8_lossy(&output.stderr), warning);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_limit_without_its_controller_is_refused_on_cgroup_v1() {
    let mut world = World::new();
    let mut host = world.host();
    host.make_rootless();
    start(&mut host);
    ok(
        &host,
        &format!("create --name early --cpuset-cpus 0 {IMAGE} true"),
    );
    host.crash();
    host.withhold_controller("cpuset");
    host.start();

    ok(&host, &format!("run -d --name plain -m 64m {IMAGE} sleep 1000"));
    let context = world.dir().join("context");
    fs::create_dir(&context).unwrap();
    fs::write(context.join("Dockerfile"), format!("FROM {IMAGE}\nRUN true\n")).unwrap();
    for line in [
        "start early",
        "update --cpuset-cpus 0 plain",
        &format!("create --cpuset-cpus 0 {IMAGE} true"),
        &format!("build -q --cpuset-cpus 0 {}", context.display()),
    ] {
        let output = run(host.docker_command(&words(line)).env("DOCKER_BUILDKIT", "0"));
        assert!(!output.status.success(), "{line} succeeded");
        has(
            &String::from_utf8_lossy(&output.stderr),
            "cannot enforce cpuset limits",
        );
    }
}
