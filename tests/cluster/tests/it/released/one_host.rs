//! The data root of `8a535d1`, and the same objects in that of `35de545`.

use super::commands::{await_exec, await_output, command, in_volume, shoal, sorted_lines};
use super::sample::{Sample, set_address};
use super::{BUILD_8A535D1, BUILD_35DE545, shop};
use crate::across_nodes::{LIMIT, has, ok, sh, words};
use serde_json::Value;
use shoal_tests_harness::{Host, Tool, eventually, require};
use std::fs;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_data_of_8a535d1_opens_at_another_address() {
    let mut sample = Sample::unpack_locked(BUILD_8A535D1);
    let mut host = sample.host("data");
    sample.start(&mut host);
    check_common_objects(&sample, &host);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_data_of_35de545_opens_whole() {
    let mut sample = Sample::unpack_locked(BUILD_35DE545);
    let mut host = sample.host("data");
    set_address(&mut host, "10.77.0.1");
    sample.start(&mut host);
    shop::check(&sample, &host);
    check_common_objects(&sample, &host);
}

fn check_common_objects(sample: &Sample, host: &Host) {
    check_web(sample, host);
    check_images(host);
    install_buildx(host);
    check_build_history(host);
    check_build_cache(sample, host);
    check_services(sample, host);
    // These come late, so that a wrong start would have happened by now.
    check_stopped_containers(host);
    check_job(host);
    check_drain(host);
}

fn check_web(sample: &Sample, host: &Host) {
    await_output(sample.curl(host, &format!("{}:18080", host.address)), "page");
    await_output(
        command(host, "inspect -f {{.State.Health.Status}} web"),
        "healthy",
    );
    let web = host.api("GET", "/containers/web/json", None).json();
    assert_eq!(web["Config"]["Image"], "built:1");
    assert_eq!(web["HostConfig"]["RestartPolicy"]["Name"], "unless-stopped");
    assert_eq!(web["HostConfig"]["Memory"], 64 << 20);
    assert_eq!(
        web["NetworkSettings"]["Networks"]["appnet"]["IPAddress"],
        "172.30.5.9"
    );
    assert_eq!(
        ok(host, "run --rm --network appnet built:1 wget -qO- www"),
        "page"
    );
    assert_eq!(
        sh(host, "exec web", "cat /d/file; stat -c %u /d/file"),
        "kept\n1000"
    );
    assert_eq!(ok(host, "volume inspect -f {{.Labels.a}} data"), "b");
}

fn check_stopped_containers(host: &Host) {
    let states = ok(
        host,
        "inspect -f {{.State.Status}}:{{.State.ExitCode}} done halted never",
    );
    assert_eq!(states, "exited:7\nexited:137\ncreated:0");
    let log = host.docker(&["logs", "done"]);
    assert_eq!([log.stdout, log.stderr], [b"out\n", b"err\n"]);
    assert_eq!(ok(host, "diff done"), "A /changed");
    assert_eq!(ok(host, "start -a never"), "first");
    let lines: Vec<_> = (1..=3000).map(|n| n.to_string()).collect();
    assert_eq!(ok(host, "logs rotated"), lines.join("\n"));
}

fn check_images(host: &Host) {
    let id = |name: &str| host.docker_ok(&["image", "inspect", "-f", "{{.Id}}", name]);
    assert_eq!(id("busybox"), id("registry.example.com:5000/team/app:1.2"));
    assert_eq!(
        ok(host, "run --rm --network none committed:1 cat /changed"),
        "layer"
    );
    let script = "[ ! -L /bin/vi ] && cat /classic /www/index.html";
    assert_eq!(
        sh(host, "run --rm --network none classic:1", script),
        "classic\npage"
    );
}

fn install_buildx(host: &Host) {
    let plugins = host.dir().join("docker-config/cli-plugins");
    fs::create_dir_all(&plugins).unwrap();
    std::os::unix::fs::symlink(require(Tool::Buildx), plugins.join("docker-buildx")).unwrap();
}

fn check_build_history(host: &Host) {
    let listed = ok(host, "buildx history ls --format json");
    let mut builds: Vec<Value> = listed
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    builds.sort_by_key(|build| build["status"].to_string());
    let states: Vec<_> = builds.iter().map(|build| &build["status"]).collect();
    assert_eq!(states, ["Completed", "Error"], "{listed}");
    let failed = builds[1]["ref"].as_str().unwrap().rsplit('/').next().unwrap();
    let log = host.docker(&words(&format!("buildx history logs {failed}")));
    has(
        &String::from_utf8_lossy(&[log.stdout, log.stderr].concat()),
        "broken-step",
    );
}

fn check_build_cache(sample: &Sample, host: &Host) {
    let context = sample.path("ctx");
    let build = || host.docker_ok(&["buildx", "build", "-t", "again", context.to_str().unwrap()]);
    build();
    // A step that ran again would write another random id.
    assert_eq!(
        ok(host, "run --rm --network none again cat /once /twice"),
        sample.read("built.txt")
    );
    let dockerfile = "FROM built:1\nRUN --mount=type=cache,id=kept,target=/cache grep -x warm /cache/file";
    fs::write(context.join("Dockerfile"), dockerfile).unwrap();
    build();
}

/// Waits until both replicas of `st_app` have this version of their secret.
pub fn await_secret(host: &Host, secret: &str) {
    for slot in 1..=2 {
        await_exec(
            host,
            &format!("st_app.{slot}"),
            "stat -c %u:%a /run/secrets/pw; cat /run/secrets/pw; echo; cat /etc/conf",
            &format!("1000:400 {secret} st_app {slot} {secret}"),
        );
    }
}

fn check_services(sample: &Sample, host: &Host) {
    await_secret(host, "two");
    await_output(sample.curl(host, &format!("{}:18090", host.address)), "page");
    let swarm = host.api("GET", "/swarm", None).json();
    assert_eq!(swarm["Spec"]["Orchestration"]["TaskHistoryRetentionLimit"], 4);
    await_output(
        command(
            host,
            "node inspect -f {{.Spec.Labels.zone}},{{.ManagerStatus.Addr}} self",
        ),
        &format!("a,{}:2377", host.address),
    );
    ok(host, "service rollback -d st_app");
    await_exec(host, "db.1", "cat /db/file", "rows");
    await_exec(host, "sticky.1", "cat /s/starts", "start start");
    await_exec(
        host,
        "opts.1",
        "grep /dev/shm /proc/mounts | grep -o 'size=[0-9]*k'; stat -c %t:%T /dev/mine; cat /proc/sys/kernel/domainname",
        "size=16384k 1:7 example.com",
    );
    await_secret(host, "one");
}

fn check_job(host: &Host) {
    has(&ok(host, "service ls -f name=job"), "2/2 completed");
    assert_eq!(sorted_lines(&ok(host, "service logs --raw job")), ["job-said"; 2]);
    assert_eq!(in_volume(host, "jobdata", "cat runs"), "ran\nran");
}

fn check_drain(host: &Host) {
    has(
        &ok(host, "service inspect db"),
        r#""shoal.volumes.affinity": "strict""#,
    );
    ok(host, &format!("node update --availability drain {}", host.name));
    eventually("db waits for the node with its volume", LIMIT, || {
        let tasks = shoal(host, "service ps --no-trunc db");
        (tasks.contains("Pending") && tasks.contains("volume")).then_some(())
    });
}
