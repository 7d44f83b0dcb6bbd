//! Real databases recover from points that were taken under writes, with every transaction that was committed before.

use super::{LIMIT, allow_standby, cluster_on, copy_by_backup, entries, next_point, volume_path};
use crate::across_nodes::{ok, words};
use shoal_tests_cluster::rounds;
use shoal_tests_harness::{Host, eventually, run_ok};
use std::process::Command;

const IMAGE: &str = "shoal-test/databases";
const VOLUMES: [&str; 2] = ["data", "logs"];

#[test]
#[ignore = "needs the databases' image"]
fn databases_recover_on_ext4() {
    recover_on("ext4");
}

#[test]
#[ignore = "needs the databases' image and XFS"]
fn databases_recover_on_xfs() {
    recover_on("xfs");
}

fn recover_on(file_system: &str) {
    let archive = std::env::var("SHOAL_TEST_DATABASES").expect("SHOAL_TEST_DATABASES");
    let c = cluster_on(file_system, 2048);
    let host = &c.hosts[0];
    ok(host, &format!("load -i {archive}"));
    ok(
        host,
        &format!("run --rm -v data:/data -v logs:/logs {IMAGE} chown postgres /data /logs"),
    );
    let script = |line: &str, step| {
        host.docker_ok(
            &[
                words(line),
                vec!["sh", "-c", include_str!("databases.sh"), "sh", step],
            ]
            .concat(),
        )
    };
    let counts = |line: &str, step| -> [u64; 4] {
        Vec::from_iter(script(line, step).lines().map(|count| count.parse().unwrap()))
            .try_into()
            .unwrap()
    };
    let create = "service create -d --name db -u postgres --mount src=data,dst=/data --mount src=logs,dst=/logs \
                  --mount type=tmpfs,dst=/var/lib/postgresql/data -l shoal.volumes.standby=5s -l shoal.volumes.max-freeze=30s";
    script(&format!("{create} {IMAGE}"), "write");
    allow_standby(&c);
    let check = format!("run --rm --network none -u postgres -v data-copy:/data -v logs-copy:/logs {IMAGE}");
    let mut previous = [0; 4];
    for round in 1..=rounds(2) {
        let committed = counts("exec db.1", "count");
        let (kind, frozen_ms) = match round % 2 {
            0 => ("standby", copy_standby(host, &c.hosts[1])),
            _ => ("backup", copy_by_backup(host, &VOLUMES)),
        };
        let recovered = counts(&check, "check");
        println!(
            "{file_system}, point {round} ({kind}): frozen for {frozen_ms} ms, {recovered:?} transactions"
        );
        assert!(
            (0..4).all(|n| recovered[n] >= committed[n] && recovered[n] > previous[n]),
            "{committed:?} were committed"
        );
        previous = recovered;
        ok(host, "volume rm data-copy logs-copy");
    }
}

/// Copies the standby's next point to the owner's volumes `NAME-copy`. Returns the freeze in milliseconds.
fn copy_standby(owner: &Host, standby: &Host) -> u64 {
    let point = next_point(owner);
    let set = entries(standby.data_root().join("volumes"), ".standby-").remove(0);
    let state = || std::fs::read(set.join(".state.json")).unwrap();
    for volume in VOLUMES {
        ok(owner, &format!("volume create {volume}-copy"));
    }
    // The files change only between a commit and the removal of its journal.
    eventually("a copy between two rounds", LIMIT, || {
        let before = state();
        entries(set.clone(), ".round-").is_empty().then_some(())?;
        for volume in VOLUMES {
            let copy = volume_path(owner, &format!("{volume}-copy"));
            run_ok(
                Command::new("find")
                    .arg(&copy)
                    .args(["-mindepth", "1", "-delete"]),
            );
            Command::new("cp")
                .arg("-aT")
                .args([set.join(volume), copy])
                .status()
                .unwrap()
                .success()
                .then_some(())?;
        }
        (state() == before).then_some(())
    });
    point.freeze_time as u64 / 1_000_000
}
