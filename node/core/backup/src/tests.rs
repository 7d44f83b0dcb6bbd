mod plain_containers;

use crate::scope::Scope;
use crate::sets::Set;
use crate::wanted::Wanted;
use crate::{approval, containers, outcomes, records, retention, status, target, timing};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::*;
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::mount::{MountPoint, MountType};
use shoal_raft_objects::{BackupSource, BackupTarget};
use shoal_tests_mutate::{Dice, mutations};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// Monday, 1 January 2024.
const START: i64 = 1_704_067_200;

fn at(seconds: i64) -> Timestamp {
    Timestamp::from_unix(START + seconds, 0)
}

/// `NAME`, then `KEY=VALUE` for labels and other words for mounts. `c.` abbreviates Compose's prefix.
pub(crate) fn container(line: &str) -> ContainerSummary {
    let (name, rest) = line.split_once(' ').unwrap();
    let mut container = ContainerSummary {
        id: name.into(),
        names: vec![format!("/{name}")],
        ..Default::default()
    };
    for word in rest.split(' ') {
        match word.split_once('=') {
            Some((key, value)) => container
                .labels
                .extend([(key.replace("c.", "com.docker.compose."), value.into())]),
            None => container.mounts.push(MountPoint {
                kind: if word.starts_with('/') {
                    MountType::Bind
                } else {
                    MountType::Volume
                },
                name: word.into(),
                source: word.into(),
                destination: format!("/{}", word.trim_start_matches('/')),
                rw: true,
                ..Default::default()
            }),
        }
    }
    container
}

fn wanted(node: &str, lines: &[&str]) -> Vec<Wanted> {
    Scope::default().wanted(&sets(node, lines))
}

/// A line with the label `service` stands for a service.
pub(crate) fn sets(node: &str, lines: &[&str]) -> Vec<Set> {
    let (services, lines): (Vec<&str>, Vec<&str>) = lines.iter().partition(|line| line.contains(" service="));
    container_sets(node, &lines, &container_sets(node, &services, &[]))
}

fn container_sets(node: &str, lines: &[&str], services: &[Set]) -> Vec<Set> {
    let host = containers::Host {
        services,
        node_id: node,
        node,
        containers: &lines.iter().map(|line| container(line)).collect::<Vec<_>>(),
        volumes: &["a", "b", "x"].map(|name| shoal_api_types::volume::Volume {
            name: name.into(),
            ..Default::default()
        }),
    };
    host.sets()
}

fn snapshot(seconds: i64) -> StoredSnapshot {
    StoredSnapshot {
        id: seconds.to_string(),
        time: at(seconds),
        host: "db".into(),
        complete: true,
        volumes: vec!["a".into()],
        ..Default::default()
    }
}

/// Scheduled for 03:00 each day.
fn source(last: Option<i64>) -> Source {
    Source {
        active: true,
        since: at(0),
        last: last.map(|last| outcomes::backup_of(&snapshot(last))),
        ..wanted("n", &["db shoal.backup=t a"])[0].source()
    }
}

fn kept(last: i64, keep: &str, all: &[StoredSnapshot]) -> Vec<i64> {
    let expired = retention::expired(&source(Some(last)), keep.parse().unwrap(), all);
    all.iter()
        .filter(|snapshot| !expired.contains(&snapshot.id))
        .map(|snapshot| snapshot.time.seconds - START)
        .collect()
}

#[test]
fn addresses_are_normalized_or_refused() {
    let good = [
        ("s3://bucket/a/", "s3:https://s3.amazonaws.com/bucket/a"),
        (
            "s3:http://Store.test:9000/bucket",
            "s3:http://store.test:9000/bucket",
        ),
        ("//mnt/my disk/", "/mnt/my disk"),
    ];
    for (text, url) in good {
        assert_eq!(target::parse_url(text).unwrap(), url);
    }
    for text in [
        "",
        "/",
        "dir",
        "/a/../b",
        "/a\n",
        "s3://",
        "s3://h:1/b",
        "s3://b/a?x",
        "sftp://h/a",
        "s3:https://h",
        "s3:https://u:hunter2@h/b",
    ] {
        assert!(!target::parse_url(text).unwrap_err().contains("hunter2"));
    }
    mutations(&good.map(|(text, _)| text), 5_000, |bytes| {
        if let Ok(url) = target::parse_url(&String::from_utf8_lossy(bytes)) {
            assert_eq!(target::parse_url(&url), Ok(url));
        }
    });
    assert!(target::overlaps("/a", "/a/b") && !target::overlaps("/a", "/ab"));
    assert!(target::credentials(good[0].1, None).is_err());
}

#[test]
fn a_password_is_what_sha256sum_prints() {
    assert_eq!(
        target::password("services/db", &Secret("key".into())).0,
        "f17d2692c74e07f6f242fbba878d488445e24ac2cbce8b695e34ba47432b5862"
    );
}

#[test]
fn backups_are_due_soon_then_on_schedule_and_after_failures() {
    let next = |source: &Source, now| timing::next(source, at(now)).map(|next| next.seconds - START);
    assert_eq!(next(&source(None), 0), Some(30));
    assert_eq!(next(&source(Some(30)), 9 * DAY), Some(3 * HOUR), "a missed run");
    assert_eq!(next(&source(Some(9 * DAY)), 9 * DAY), Some(9 * DAY + 3 * HOUR));
    assert_eq!(
        next(&source(Some(900 * DAY)), 5),
        Some(5),
        "a clock that was wrong"
    );

    let mut failing = source(None);
    for delay in [30, 60, 120, 240, 480, 960, 1920].into_iter().chain([HOUR; 80]) {
        outcomes::attempted(
            &mut failing.failure,
            Some(&JobError::new(FailureKind::Target, "")),
            at(0),
        );
        assert_eq!(next(&failing, 0), Some(delay));
    }
    let mut target = BackupTarget::default();
    assert_eq!(
        [4, 6].map(|hours| status(&source(Some(30)), &target, at(hours * HOUR)).overdue),
        [false, true]
    );
    target.paused = Some(PauseReason::User);
    assert_eq!(status(&failing, &target, at(0)).next, None);
    failing.subject.schedule = "off".into();
    assert_eq!(next(&failing, 0), None);
    assert!(!status(&failing, &target, at(9 * DAY)).overdue);
}

#[test]
fn a_new_volume_is_backed_up_soon_and_once() {
    let mut saved = source(Some(30));
    saved.identities.insert("a".into(), "1".into());
    let mut all = vec![BackupSource::from(saved)];
    let deploy = |all: &mut Vec<BackupSource>, line: &str, now: i64| {
        records::reconcile(all, &wanted("n", &[line]), &records::Nodes::default(), at(now));
        timing::next(&all[0].source, at(now)).map(|next| next.seconds - START)
    };
    assert_eq!(deploy(&mut all, "db shoal.backup=t a", 100), Some(3 * HOUR));
    assert_eq!(deploy(&mut all, "db shoal.backup=t b", 200), Some(230));
    assert_eq!(deploy(&mut all, "db shoal.backup=t b", 210), Some(230));
    all[0].source.last = Some(outcomes::backup_of(&snapshot(230)));
    assert_eq!(deploy(&mut all, "db shoal.backup=t b", 300), Some(3 * HOUR));
}

#[test]
fn the_state_follows_a_first_backup_at_once_and_others_later() {
    for (last, due) in [(None, 61), (Some(5), 611)] {
        let state = Source {
            active: true,
            last: source(Some(10)).last,
            ..Wanted::cluster("t").source()
        };
        let mut all = vec![state.into()];
        outcomes::succeeded(
            &mut all,
            &source(last),
            &GoodBackup::default(),
            &Default::default(),
            at(60),
        );
        assert_eq!(timing::next(&all[0].source, at(60)), Some(at(due)));
    }
}

#[test]
fn retention_counts_only_the_replicas_good_snapshots() {
    let mut all: Vec<_> = (0..10).map(|day| snapshot(day * DAY)).collect();
    assert_eq!(
        kept(9 * DAY, "daily=2,weekly=2", &all),
        [6, 8, 9].map(|day| day * DAY)
    );
    assert_eq!(kept(9 * DAY, "all", &all).len(), 10);
    assert_eq!(
        kept(10 * DAY, "1", &all).len(),
        10,
        "the last backup is not listed"
    );
    all[8].complete = false;
    all[7].host = "other".into();
    all[2].volumes.push("b".into());
    assert_eq!(kept(9 * DAY, "2", &all), [2, 6, 7, 9].map(|day| day * DAY));
}

#[test]
fn no_clock_makes_retention_drop_the_last_backup() {
    let mut dice = Dice::new(1);
    for _ in 0..200 {
        let times: Vec<i64> = (0..20)
            .map(|index| (dice.below(20_000) as i64 - 10_000) * DAY + index)
            .collect();
        let all: Vec<_> = times.iter().copied().map(snapshot).collect();
        let kept = kept(times[19], "3", &all);
        assert!(kept.contains(&times[19]) && kept.len() >= 3);
        assert_eq!(
            retention::choose(&source(Some(times[19])), &BackupTarget::default(), &all, ""),
            Ok(&all[19])
        );
    }
}

#[test]
fn a_deploy_makes_the_saved_state_due_at_most_every_ten_minutes() {
    let next = |changed: i64, now: i64| {
        let state = Source {
            active: true,
            last: source(Some(10)).last,
            ..Wanted::cluster("t").source()
        };
        let mut all: Vec<BackupSource> = vec![state.into()];
        // A later discovery does not postpone it.
        for now in [now, now + 5] {
            timing::refresh_after_change(&mut all, at(changed), at(now));
        }
        timing::next(&all[0].source, at(now)).map(|next| next.seconds - START)
    };
    assert_eq!(next(50, 60), Some(611));
    assert_eq!(next(HOUR, HOUR), Some(HOUR + 1));
    // The state has the change, or the time comes from a wrong clock.
    assert_eq!([next(5, 60), next(DAY, 60)], [Some(3 * HOUR); 2]);
}

#[test]
fn data_that_is_later_than_an_outdated_state_makes_that_due_at_once() {
    let next = |changed: i64, target: &str, began: i64| {
        let state = Source {
            active: true,
            last: source(Some(10)).last,
            ..Wanted::cluster("t").source()
        };
        let mut data = source(Some(began));
        (data.target, data.subject.kind) = (target.into(), SourceKind::Service);
        data.last.as_mut().unwrap().duration_ms = 4000;
        let mut all: Vec<BackupSource> = vec![state.into()];
        timing::refresh_after_change(&mut all, at(changed), at(55));
        all.push(data.into());
        // A later discovery does not postpone it.
        for now in [100, 105] {
            timing::refresh_after_change(&mut all, at(changed), at(now));
        }
        timing::next(&all[0].source, at(105)).map(|next| next.seconds - START)
    };
    // The second backup ended after the state was saved.
    assert_eq!([next(50, "t", 90), next(50, "t", 8)], [Some(101); 2]);
    assert_eq!([next(50, "t", 2), next(50, "other", 90)], [Some(611); 2]);
    assert_eq!(next(5, "t", 90), Some(3 * HOUR));
}

#[test]
fn a_recovery_finds_the_snapshots_that_its_state_does_not_know() {
    let all = [snapshot(10), snapshot(20)];
    let later = |last: i64| crate::serials::later(&source(Some(last)), &all);
    assert_eq!(later(10), [&all[1]]);
    assert!(later(20).is_empty());
}
