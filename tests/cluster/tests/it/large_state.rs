//! A state that is much larger than a message, and than the rest of a manager's memory.

use serde_json::json;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually};
use std::time::Duration;

const STATE_MIB: u64 = 80;

/// A line of the daemon's `/proc/PID/status`, in MiB.
fn memory(host: &Host, name: &str) -> u64 {
    let pid = host.daemon_pid().expect("a daemon");
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("its status");
    let kib = status.split_whitespace().skip_while(|word| *word != name).nth(1);
    kib.expect(name).parse::<u64>().expect("a number") >> 10
}

/// Waits until the daemon writes nothing for a second.
fn await_quiet(host: &Host) {
    let file = format!("/proc/{}/io", host.daemon_pid().expect("a daemon"));
    let written = || {
        let counts = std::fs::read_to_string(&file).expect("its counts");
        counts
            .lines()
            .find(|line| line.starts_with("write_bytes"))
            .map(str::to_owned)
    };
    eventually("the last snapshot is saved", Duration::from_secs(120), || {
        let before = written();
        std::thread::sleep(Duration::from_secs(1));
        (written() == before).then_some(())
    });
}

#[test]
fn snapshots_and_joins_keep_no_second_copy_in_memory() {
    let mut c = Cluster::form(1, 0);
    let mut second = c.world.host();
    second.start();
    let first = &c.hosts[0];
    let idle = memory(first, "RssAnon:");
    let labels = json!({"filling": "x".repeat(512 << 10)});
    for n in 0..2 * STATE_MIB {
        let config = json!({"Name": format!("c{n}"), "Data": "aGk=", "Labels": labels});
        let answer = first.api("POST", "/configs/create", Some(&config));
        assert_eq!(answer.status, 201, "{}", answer.text());
    }
    // A manager that gets a second snapshot holds the first until that one is whole.
    await_quiet(first);
    let token = first.docker_ok(&["swarm", "join-token", "-q", "manager"]);
    second.docker_ok(&["swarm", "join", "--token", &token, &first.address]);
    assert_eq!(
        second.docker_ok(&["config", "inspect", "-f", "{{len .Spec.Labels.filling}}", "c0"]),
        "524288"
    );
    for host in [first, &second] {
        // The program's own pages do not count: the daemon unmaps them soon after its start, and reads them again.
        let grown = memory(host, "VmHWM:") - memory(host, "RssFile:") - idle;
        eprintln!(
            "host {} grew by {grown} MiB for a state of {STATE_MIB}",
            host.number
        );
        assert!(
            grown < STATE_MIB * 7 / 4,
            "host {} grew by {grown} MiB",
            host.number
        );
    }
}
