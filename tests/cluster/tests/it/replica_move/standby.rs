//! Moves between a replica's node and its standby's.

use super::{CREATE, DESCRIBE, files, home, python, shoal};
use crate::across_nodes::{LIMIT, name, ok, words};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run_ok};
use std::os::unix::fs::FileExt;

const TABLE_BYTES: u64 = 32 << 20;

/// Received and sent, on all links but the loopback.
fn traffic(host: &Host) -> u64 {
    let table = std::fs::read_to_string(format!("/proc/{}/net/dev", host.daemon_pid().unwrap())).unwrap();
    let links = table
        .lines()
        .filter_map(|line| line.split_once(':'))
        .filter(|(link, _)| link.trim() != "lo");
    let counters = links.flat_map(|(_, counters)| counters.split_whitespace().step_by(8));
    counters.map(|bytes| bytes.parse::<u64>().unwrap()).sum()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_move_to_the_standby_and_back_sends_only_the_difference() {
    let c = Cluster::form(1, 1);
    c.sleepers(
        0,
        "db",
        1,
        &words("--mount src=data,dst=/data --update-monitor 100ms"),
    );
    let (manager, first, second) = (&c.hosts[0], &c.hosts[home(&c)], &c.hosts[1 - home(&c)]);
    python(&files(first, "data"), CREATE);
    python(
        &files(first, "data"),
        &format!("import os; open('table', 'wb').write(os.urandom({TABLE_BYTES}))"),
    );
    let original = python(&files(first, "data"), DESCRIBE);
    let await_standby = |host: &Host| {
        eventually("a complete standby copy", LIMIT, || {
            let status = &manager.api("GET", "/shoal/standbys", None).json()[0];
            (status["State"] == "ready" && status["Standby"] == name(host)).then_some(())
        })
    };
    let before = traffic(manager);
    ok(
        manager,
        "service update -d --label-add shoal.volumes.standby=1h db",
    );
    await_standby(second);
    assert!(traffic(manager) - before > TABLE_BYTES);

    let there = format!("service move db.1 {}", name(second));
    let back = format!("node drain --move-volumes {}", name(second));
    for (from, to, line) in [(first, second, &there), (second, first, &back)] {
        let table = files(from, "data").join("table");
        let file = std::fs::File::options().write(true).open(&table).unwrap();
        file.write_all_at(line.as_bytes(), TABLE_BYTES / 2).unwrap();
        let (expected, before) = (std::fs::read(table).unwrap(), traffic(manager));
        run_ok(&mut shoal(manager, line));
        if *line == there {
            await_standby(from);
        }
        let bytes = traffic(manager) - before;
        println!("{line}: {bytes} bytes");
        assert!(bytes < TABLE_BYTES / 8, "{line}: {bytes} bytes");
        assert!(std::fs::read(files(to, "data").join("table")).unwrap() == expected);
        assert_eq!(python(&files(to, "data"), DESCRIBE), original);
        assert_eq!(ok(from, "volume ls -q"), "");
    }
}
