//! A daemon that itself runs in a container: in a user namespace, on an overlay, or without some cgroup controllers.

use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::{Host, busybox_tar, eventually, run_ok};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

/// Makes the host's next daemon start through a shell script, whose arguments are the real command line.
pub fn wrap_daemon(host: &mut Host, script: &str) {
    let dir = host.dir().join("wrapper");
    std::fs::create_dir_all(&dir).unwrap();
    let wrapper = dir.join("shoald");
    std::fs::write(&wrapper, format!("#!/bin/sh -e\n{script}")).unwrap();
    std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755)).unwrap();
    host.stop();
    host.wrapper = Some(wrapper);
}

/// 65,536 ids, as in LXC. They map to themselves, so the cgroups and files of the test stay accessible.
const IN_USER_NAMESPACE: &str = r#"
unshare --user sh -ec '
    until grep -q . /proc/self/uid_map; do sleep 0.05; done
    exec unshare --mount --net --uts --ipc sh -ec "ip link set lo up; exec \"\$@\"" sh "$@"' sh "$@" &
until [ "$(readlink /proc/$!/ns/user)" != "$(readlink /proc/$$/ns/user)" ]; do sleep 0.05; done
echo '0 0 65536' > /proc/$!/gid_map
echo '0 0 65536' > /proc/$!/uid_map
wait $!
"#;

fn engine_in_user_namespace() -> Engine {
    let mut e = Engine::ours();
    let host = e.host().unwrap();
    wrap_daemon(host, IN_USER_NAMESPACE);
    host.start();
    e.ok(&["import", busybox_tar().to_str().unwrap(), IMAGE]);
    e
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn containers_run_under_a_daemon_in_a_user_namespace() {
    let e = engine_in_user_namespace();
    assert!(
        e.ok(&["info", "-f", "{{.DriverStatus}}"])
            .contains("[userxattr true]")
    );
    assert_eq!(e.sh(&["-m", "64m"], "head -c 3 /dev/zero | wc -c"), "3");
    assert_eq!(
        e.sh(
            &["--device", "/dev/zero:/dev/other"],
            "head -c 3 /dev/other | wc -c"
        ),
        "3"
    );
    for options in [
        &["--privileged", "-t"][..],
        &["--network", "host", "--init"],
        &["--oom-score-adj=-500", "-u", "1000"],
    ] {
        assert_eq!(e.sh(options, "echo ran").trim(), "ran", "{options:?}");
    }
    e.ok(&["network", "create", "own"]);
    e.ok(&[
        "run",
        "-d",
        "--name",
        "peer",
        "--network",
        "own",
        "-p",
        "8080:80",
        IMAGE,
        "sleep",
        "1000",
    ]);
    e.sh(&["--network", "own"], "ping -c 1 -W 20 peer");
    e.ok(&["update", "--pids-limit", "50", "peer"]);
    assert_eq!(e.ok(&["exec", "-t", "peer", "echo", "inside"]).trim(), "inside");
    e.ok(&["rm", "-f", "peer"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn layers_work_under_a_daemon_in_a_user_namespace() {
    let mut e = engine_in_user_namespace();
    let dir = e.host().unwrap().dir().join("context");
    std::fs::create_dir(&dir).unwrap();
    let dockerfile = format!(
        "FROM {IMAGE}\nADD nodes.tar /nodes/\nRUN mkdir /d && touch /d/old /gone\nRUN rm -r /d /gone && mkdir /d && touch /d/new\n"
    );
    std::fs::write(dir.join("Dockerfile"), dockerfile).unwrap();
    let with_device = "mknod node c 1 3 && touch plain && tar cf nodes.tar node plain && rm node";
    run_ok(Command::new("sh").args(["-c", with_device]).current_dir(&dir));
    e.ok(&["import", dir.join("nodes.tar").to_str().unwrap()]);
    e.ok(&["build", "-t", "layers", dir.to_str().unwrap()]);
    let saved = dir.join("saved.tar").display().to_string();
    let list = |image: &str| {
        e.ok(&[
            "run",
            "--rm",
            "-v",
            "/d",
            image,
            "sh",
            "-c",
            "echo /d/* /gon* /nodes/*",
        ])
    };
    assert_eq!(list("layers"), "/d/new /gon* /nodes/plain");
    e.ok(&["save", "-o", &saved, "layers"]);
    e.ok(&["system", "prune", "-af"]);
    e.ok(&["load", "-i", &saved]);
    assert_eq!(list("layers"), "/d/new /gon* /nodes/plain");
    e.ok(&[
        "run",
        "--name",
        "changed",
        "layers",
        "sh",
        "-c",
        "rm -r /d; mkdir /d; touch /d/newer",
    ]);
    assert_eq!(e.ok(&["diff", "changed"]), "C /d\nD /d/new\nA /d/newer");
    e.ok(&["commit", "changed", "committed"]);
    assert_eq!(list("committed"), "/d/newer /gon* /nodes/plain");
    e.ok(&["cp", "changed:/d/newer", dir.to_str().unwrap()]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_data_root_on_an_overlay_is_refused_at_start() {
    let mut e = Engine::ours();
    let host = e.host().unwrap();
    let script = r#"
cd "$(dirname "$0")"
mkdir lower upper work
chown --reference=.. upper
exec unshare --mount sh -ec '
    mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work ../data
    exec "$@"' sh "$@"
"#;
    wrap_daemon(host, script);
    host.spawn();
    let refusal = "could not mount an overlay on its file system (overlayfs)";
    eventually("the daemon refuses", Duration::from_secs(30), || {
        (host.log().contains(refusal) && host.processes().is_empty()).then_some(())
    });
    assert_eq!(host.stop(), Some(1));
}

/// On cgroup v2 a controller can only be turned off at boot, which `tests/hosts` does. `tests/run` skips this test there.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn limits_without_a_controller_are_discarded_with_a_warning_on_cgroup_v1() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    assert_eq!(
        e.ok(&["info", "-f", "{{.CgroupVersion}}"]),
        "1",
        "this test needs cgroup v1"
    );
    let limits = ["-m", "64m", "--pids-limit", "50", "--cpuset-cpus", "0"];
    e.ok(&[
        &["create", "--name", "stored"],
        &limits[..],
        &[IMAGE, "sleep", "1000"],
    ]
    .concat());
    let host = e.host().unwrap();
    let script =
        r#"exec unshare --mount sh -ec 'cd /sys/fs/cgroup; umount memory pids cpuset; exec "$@"' sh "$@""#;
    wrap_daemon(host, script);
    host.start();
    e.ok(&["start", "stored"]);
    let (code, _, warnings) = e.code(&[&["run", "--rm"], &limits[..], &[IMAGE, "true"]].concat());
    assert_eq!(code, 0, "{warnings}");
    for expected in [
        "memory limit capabilities",
        "PIDs limit discarded",
        "Cpuset discarded",
    ] {
        assert!(warnings.contains(expected), "{warnings}");
    }
    let (code, out, err) = e.code(&["update", "-m", "32m", "stored"]);
    assert!(
        code == 0 && format!("{out}{err}").contains("Limitation discarded"),
        "{out}{err}"
    );
}
