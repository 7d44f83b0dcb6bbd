//! A shutdown of the host stops containers in order, with or without a running daemon. `tests/hosts` does it under systemd.

use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::{binary, eventually};
use std::path::Path;
use std::process::Output;
use std::time::Duration;

const PATIENT: &str = "trap 'sleep 2; echo saved; exit 0' USR1; echo ready; while :; do sleep 0.1; done";
const STUBBORN: &str = "echo ready; exec sleep 1000";

/// Starts containers with different stop settings and restart policies. Returns their pids.
fn start_containers(e: &Engine) -> Vec<String> {
    let containers = [
        (
            "patient",
            "--restart unless-stopped --stop-signal USR1 --stop-timeout 60",
            PATIENT,
        ),
        ("paused", "--stop-signal USR1 --stop-timeout 60", PATIENT),
        ("stubborn", "--stop-timeout 1", STUBBORN),
        ("stopped", "--restart unless-stopped --stop-timeout 0", STUBBORN),
    ];
    let start = |(name, options, script): (&str, &str, &str)| {
        let mut args = vec!["run", "-d", "--name", name];
        args.extend(options.split(' ').chain([IMAGE, "sh", "-c", script]));
        e.ok(&args);
        eventually("the container is ready", Duration::from_secs(30), || {
            (e.ok(&["logs", name]) == "ready").then_some(())
        });
        e.ok(&["inspect", "-f", "{{.State.Pid}}", name])
    };
    let pids = containers.map(start).to_vec();
    e.ok(&["pause", "paused"]);
    e.ok(&["stop", "stopped"]);
    pids
}

fn assert_stopped_in_order(e: &mut Engine, pids: &[String]) {
    for pid in pids {
        assert!(
            !Path::new(&format!("/proc/{pid}")).exists(),
            "process {pid} still runs"
        );
    }
    e.host().unwrap().start();
    let state = |name| e.ok(&["inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}", name]);
    eventually("unless-stopped starts again", Duration::from_secs(30), || {
        (state("patient") == "running 0").then_some(())
    });
    assert!(e.ok(&["logs", "patient"]).starts_with("ready\nsaved"));
    assert_eq!(e.ok(&["logs", "paused"]), "ready\nsaved");
    assert_eq!(
        ["paused", "stubborn", "stopped"].map(state),
        ["exited 0", "exited 137", "exited 137"]
    );
    e.ok(&["rm", "-f", "patient", "paused", "stubborn", "stopped"]);
}

fn stop_containers(e: &mut Engine) -> Output {
    let host = e.host().unwrap();
    let dir = host.dir();
    let mut shoald = host.user_command(binary("shoald"));
    shoald.arg("--stop-containers");
    shoald.arg("--exec-root").arg(dir.join("run"));
    shoald.arg("--config-file").arg(dir.join("daemon.json"));
    shoald.output().unwrap()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn host_shutdown_gives_containers_their_signal_and_timeout() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    // This setting must not shorten a container's own timeout.
    e.host().unwrap().stop();
    e.host().unwrap().args = vec!["--shutdown-timeout=1".into()];
    e.host().unwrap().start();
    let pids = start_containers(&e);
    assert_eq!(e.host().unwrap().shut_down(), Some(0));
    assert_stopped_in_order(&mut e, &pids);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn containers_are_stopped_without_daemon_or_valid_configuration() {
    let mut e = Engine::start();
    if e.is_reference() {
        return;
    }
    let pids = start_containers(&e);
    let refused = stop_containers(&mut e);
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("another shoald"));

    e.host().unwrap().stop();
    let config = e.host().unwrap().dir().join("daemon.json");
    std::fs::write(&config, "{").unwrap();
    let stopped = stop_containers(&mut e);
    assert!(stopped.status.success(), "{stopped:?}");
    std::fs::write(&config, "{}").unwrap();
    assert_stopped_in_order(&mut e, &pids);
}
