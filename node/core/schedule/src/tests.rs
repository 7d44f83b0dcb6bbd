use super::*;
use shoal_tests_mutate::{Dice, mutations};
use std::collections::BTreeMap;

/// A job with the labels `KEY=VALUE;...`, without their prefix.
fn job(labels: &str) -> ServiceSpec {
    let mut spec = ServiceSpec::default();
    spec.mode.replicated_job = Some(Default::default());
    for (key, value) in labels.split(';').filter_map(|pair| pair.split_once('=')) {
        spec.labels.insert(format!("shoal.{key}"), value.into());
    }
    spec
}

#[test]
fn wrong_labels_are_refused_with_a_reason() {
    for (labels, reason) in [
        ("cron=", "MINUTE HOUR"),
        ("cron=0 3 * *", "MINUTE HOUR"),
        ("cron=61 3 * * *", "shoal.cron=61 3"),
        ("cron=*/0 * * * *", "MINUTE HOUR"),
        ("cron=*/90 * * * *", "exceeds the 60 values"),
        ("cron=@reboot", "MINUTE HOUR"),
        ("cron=0 0 30 2 *", "no date matches"),
        ("cron=@daily;cron.timezone=Mars/Olympus", "a time zone"),
        ("cron=@daily;cron.overlap=allow", "skip or replace"),
        ("cron=@daily;cron.timeout=-5s", "a duration"),
        ("cron.catch-up=1h", "without the label shoal.cron"),
        ("depends-on=db,", "should list services"),
        ("depends-on=db:ready", "condition for db"),
        ("depends-on=db,DB:healthy", "twice"),
        ("rebalance=auto", "only a replicated service"),
        ("rebalance=yes", "auto or off"),
    ] {
        let refusal = check(&job(labels)).expect_err(labels);
        assert!(refusal.contains(reason), "{refusal}");
    }
    let service = ServiceSpec {
        mode: Default::default(),
        ..job("cron=@daily")
    };
    assert!(check(&service).unwrap_err().contains("only a job"));
}

#[test]
fn malformed_labels_cause_no_panic() {
    let seeds = [
        "cron=0/5 1-3,7 L jan-jun *;cron.timezone=America/New_York;cron.timeout=1h",
        "cron=*/10 * * * * MON#2;cron.overlap=replace;cron.catch-up=0",
        "depends-on=db:healthy, migrate : completed,cache;depends-on.settle=0s",
    ];
    for seed in seeds {
        assert_eq!(check(&job(seed)), Ok(()));
    }
    mutations(&seeds, 2000, |input| {
        drop(check(&job(&String::from_utf8_lossy(input))))
    });
}

#[test]
fn the_latest_time_is_found_across_decades() {
    let spec = job("cron=*/2 * * * * *");
    let schedule = cron::Schedule::of(&spec).unwrap().unwrap();
    assert_eq!(schedule.latest(0, 1_800_000_001), 1_800_000_000);
}

#[test]
fn any_graph_gives_an_order_or_a_real_cycle() {
    let mut dice = Dice::new(1);
    for _ in 0..500 {
        let mut edges = || (0..dice.below(3)).map(|_| dice.below(9).to_string()).collect();
        let graph: BTreeMap<String, Vec<String>> = (0..7).map(|n| (n.to_string(), edges())).collect();
        match depends::order(&graph) {
            Ok(sorted) => {
                assert_eq!(sorted.len(), graph.len());
                for (at, name) in sorted.iter().enumerate() {
                    assert!(graph[name].iter().all(|other| !sorted[at..].contains(other)));
                }
            }
            Err(depends::Cycle(cycle)) => {
                assert!(cycle.len() > 1 && cycle.first() == cycle.last());
                assert!(cycle.windows(2).all(|pair| graph[&pair[0]].contains(&pair[1])));
            }
        }
    }
}

#[test]
fn days_that_a_crontab_reads_differently_get_a_warning() {
    for expression in ["0 3 1-7 * */7", "0 3 */2 * MON", "0 0 3 */2 * */2"] {
        let spec = job(&format!("cron={expression}"));
        let warning = cron::days_warning(&spec).expect(expression);
        assert!(warning.contains("SUN#1"), "{warning}");
        assert_eq!(check(&spec), Ok(()));
    }
    // 1970 began on a Thursday.
    for (days, first) in [
        ("*/2 * *", 1),
        ("* * */7", 4),
        ("* * SUN#1", 4),
        ("1-7 * +*/7", 4),
        ("1-31/2 * MON", 1),
    ] {
        let spec = job(&format!("cron=0 3 {days}"));
        assert_eq!(cron::days_warning(&spec), None);
        let next = cron::Schedule::of(&spec).unwrap().unwrap().next_after(0).unwrap();
        assert_eq!(next / 86_400 + 1, first, "{days}");
    }
}

#[test]
fn damaged_backup_and_standby_labels_are_refused_or_valid() {
    use shoal_api_types::labels::{BackupOptions, StandbyOptions};
    let seeds = [
        "backup=s3;backup.keep=3,daily=7;backup.schedule=0 3 * * *;volumes.max-freeze=5s",
        "volumes.standby=1m;volumes.standby.rate=1MB/s;volumes.failover=auto;node-loss.lease=9s",
    ];
    shoal_tests_mutate::mutations(&seeds, 1000, |bytes| {
        let text = String::from_utf8_lossy(bytes);
        let pairs = text.split(';').filter_map(|pair| pair.split_once('='));
        let labels = pairs
            .map(|(key, value)| (format!("shoal.{key}"), value.into()))
            .collect();
        if let Ok(Some(backup)) = BackupOptions::of(&labels) {
            assert_eq!(backup.keep.to_string().parse(), Ok(backup.keep));
            let _ = crate::cron::Schedule::of_backup(backup.schedule, backup.timezone);
        }
        if let Ok(Some(standby)) = StandbyOptions::of(&labels) {
            assert!(
                standby
                    .auto
                    .is_none_or(|auto| auto.max_loss > standby.interval + auto.lease)
            );
        }
    });
}
