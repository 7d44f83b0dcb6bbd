//! The files that `shoal swarm backup` and `shoal volume backup` wrote.

use super::commands::{in_volume, shoal, sorted_lines};
use super::one_host::await_secret;
use super::sample::Sample;
use super::shop::await_tick;
use super::{BUILD_8A535D1, BUILD_35DE545};
use crate::across_nodes::{has, ok, words};
use serde_json::Value;
use shoal_tests_harness::Host;

fn restore_swarm(sample: &mut Sample, services: &str) -> Host {
    let mut host = sample.host_with_images("data");
    sample.start(&mut host);
    shoal(&host, "swarm restore --key-file backup.key -i swarm.backup");
    assert_eq!(
        sorted_lines(&ok(&host, "service ls --format {{.Name}}")),
        words(services)
    );
    await_secret(&host, "two");
    has(&ok(&host, "service ls -f name=job"), "2/2 completed");
    assert_eq!(ok(&host, "service ps -q job").lines().count(), 2);
    // Anchored, because any task's random ID may contain the name.
    let containers = ok(&host, "ps -a -f name=^job --format {{.Names}}");
    assert_eq!(containers, "", "the job ran again");
    host
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_swarm_backup_of_8a535d1_restores() {
    let mut sample = Sample::unpack(BUILD_8A535D1);
    restore_swarm(&mut sample, "db job opts st_app sticky");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_swarm_and_volume_backups_of_35de545_restore() {
    let mut sample = Sample::unpack(BUILD_35DE545);
    let host = restore_swarm(
        &mut sample,
        "db job opts shop_db shop_migrate shop_report shop_tick shop_web st_app sticky waiter",
    );
    let policy: Value = serde_json::from_str(&sample.read("data/trust/cluster-policy.json")).unwrap();
    assert_eq!(
        host.api("GET", "/shoal/trust/policy", None).json()["Cluster"],
        policy
    );
    let report = host.api("GET", "/services/shop_report", None).json();
    assert_eq!(report["Spec"]["Labels"]["shoal.cron"], "0 3 29 2 *");
    assert_eq!(report["Spec"]["Labels"]["shoal.cron.timezone"], "Europe/Berlin");

    shoal(&host, "volume restore -i volume.backup saved");
    assert_eq!(ok(&host, "volume inspect -f {{.Labels.c}} saved"), "d");
    let script = "[ f -ef hard ] && cat f; stat -c %u:%g:%a:%Y f; readlink soft; stat -c %s:%b holes";
    assert_eq!(
        in_volume(&host, "saved", script),
        "saved\n1000:1001:640:1000000000\nf\n67108864:0"
    );
    await_tick(&host);
}
