//! Commands whose daemon does not respond, behind a socket that accepts as systemd's does.

use shoal_tests_harness::{Host, World, run};
use std::process::Stdio;
use std::time::{Duration, Instant};

fn activated(world: &mut World) -> Host {
    let mut host = world.host();
    host.activate_by_socket();
    host
}

/// Returns the error of a command that must fail within `limit`. `meanwhile` is called until then.
fn error_of(host: &mut Host, args: &[&str], limit: Duration, meanwhile: impl Fn(&mut Host)) -> String {
    let mut command = host.shoal_command(args);
    let mut client = command
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let begun = Instant::now();
    while client.try_wait().unwrap().is_none() {
        if begun.elapsed() > limit {
            client.kill().unwrap();
        }
        meanwhile(host);
        std::thread::sleep(Duration::from_millis(100));
    }
    let output = client.wait_with_output().unwrap();
    assert!(
        output.status.code().is_some_and(|code| code != 0),
        "{args:?}: {output:?}"
    );
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// An ssh client sees the errors of `dial-stdio`.
const COMMANDS: [&[&str]; 2] = [&["status"], &["system", "dial-stdio"]];

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_command_prints_the_error_of_a_daemon_that_cannot_start() {
    let mut world = World::new();
    let mut host = activated(&mut world);
    let restart = |host: &mut Host| {
        host.spawn();
        std::thread::sleep(Duration::from_secs(2));
        host.kill();
    };
    std::fs::create_dir_all(host.data_root()).unwrap();
    std::fs::write(host.data_root().join("format"), "999").unwrap();
    for (config, expected) in [("{}", "failed to start daemon"), (r#"{"no-such": 1}"#, "no-such")] {
        std::fs::write(host.dir().join("daemon.json"), config).unwrap();
        for args in COMMANDS {
            let error = error_of(&mut host, args, Duration::from_secs(12), restart);
            assert!(error.contains(expected), "{error}");
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_silent_daemon_ends_a_command_but_a_slow_request_does_not() {
    let mut world = World::new();
    let (mut silent, mut slow) = (activated(&mut world), world.host());
    slow.start();
    std::thread::scope(|scope| {
        let events = scope.spawn(|| run(&mut slow.shoal_command(&["events", "--until=-20s"])));
        let error = error_of(&mut silent, &["status"], Duration::from_secs(30), |_| {});
        assert!(error.contains("no response within 15 seconds"), "{error}");
        assert!(events.join().unwrap().status.success());
    });
}
