//! Bounded freezes of a volume's writers.

use crate::setup::*;
use shoal_api_types::container::{HealthConfig, HostConfig};
use shoal_node_engine::{FreezeBroken, Frozen};
use std::thread::sleep;
use std::time::Duration;

const WRITER: &str = "while :; do echo >> /data/log; usleep 10000; done";
const LONG: Duration = Duration::from_secs(600);

fn mounting(bind: &str) -> HostConfig {
    HostConfig {
        binds: list(&[bind]).into(),
        ..HostConfig::default()
    }
}

fn freeze(lab: &Lab, bound: Duration) -> Frozen {
    lab.run(async |e| e.containers.freeze(&list(&["data"]), bound).await)
        .unwrap()
}

fn grows(lab: &Lab) -> bool {
    let size = || std::fs::metadata(lab.data().join("volumes/data/_data/log")).map_or(0, |file| file.len());
    let before = size();
    sleep(Duration::from_millis(200));
    size() > before
}

fn await_growth(lab: &Lab) {
    assert!((0..150).any(|_| grows(lab)), "the writers stay frozen");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_freeze_covers_all_writers_and_is_independent_of_a_pause() {
    let mut lab = Lab::new();
    let id = lab.start("writer", sh(WRITER), mounting("data:/data")).unwrap();
    let bind = format!("{}/volumes/data/_data:/data", lab.data().display());
    let binder = lab.start("binder", sh(WRITER), mounting(&bind)).unwrap();
    let reader = lab
        .start("reader", sh("sleep 1000"), mounting("data:/data:ro"))
        .unwrap();
    await_growth(&lab);
    let frozen = freeze(&lab, LONG);
    assert!(!grows(&lab));
    assert_eq!(lab.status(&id), "running");
    assert_eq!(lab.exec(&reader, &["true"]).0, 0);
    lab.remove(&binder);

    lab.run(async |e| e.containers.pause(&id).await).unwrap();
    drop(frozen);
    assert!(!grows(&lab));
    let frozen = freeze(&lab, LONG);
    lab.run(async |e| e.containers.unpause(&id).await).unwrap();
    assert!(!grows(&lab));
    frozen.thaw().unwrap();
    await_growth(&lab);

    let frozen = freeze(&lab, LONG);
    lab.output("true", mounting("data:/data"));
    assert!(matches!(frozen.thaw(), Err(FreezeBroken::Disturbed(_))));

    let frozen = freeze(&lab, LONG);
    lab.crash();
    lab.up();
    assert_eq!(lab.status(&id), "running");
    drop(frozen);
    await_growth(&lab);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn execs_and_health_checks_outlast_a_freeze() {
    let lab = Lab::new();
    let mut config = sh(WRITER);
    config.healthcheck = Some(HealthConfig {
        test: list(&["CMD", "sleep", "0.5"]).into(),
        interval: 1_000_000,
        timeout: 4_000_000_000,
        ..HealthConfig::default()
    });
    let id = lab.start("writer", config, mounting("data:/data")).unwrap();
    await_growth(&lab);
    let frozen = freeze(&lab, Duration::from_secs(5));
    assert_eq!(lab.exec(&id, &["sleep", "0.3"]).0, 0);
    assert_eq!(frozen.thaw(), Err(FreezeBroken::Expired));
    let state = lab
        .run(async |e| e.containers.inspect(&id, false).await)
        .unwrap()
        .state;
    assert!(state.health.unwrap().log.iter().all(|check| check.exit_code == 0));
}
