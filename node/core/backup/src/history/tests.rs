use super::*;
use crate::{continuity, outcomes, retention, target, timing};
use shoal_api_types::backup::{JobReport, StoredSnapshot};

const DAY: i64 = 24 * 3600;
const NIGHTLY: &str = "0 0 * * *";
const FAST: &str = "* * * * *";

fn policy(schedule: &str, keep: &str) -> Policy {
    with_defaults(&Policy {
        schedule: schedule.into(),
        keep: keep.into(),
        ..Policy::default()
    })
}

/// A source with its repository.
#[derive(Default)]
struct Series {
    source: Source,
    all: Vec<StoredSnapshot>,
    now: i64,
}

impl Series {
    /// With the backups of the days 1 to 5.
    fn new(schedule: &str, keep: &str) -> Self {
        let mut series = Self::default();
        series.deploy(schedule, keep);
        series.back_up(5, DAY, 1 << 20);
        series
    }

    fn deploy(&mut self, schedule: &str, keep: &str) {
        let now = Timestamp::from_unix(self.now, 1);
        hold(&mut self.source, &policy(schedule, keep), now);
        (self.source.subject.schedule, self.source.subject.keep) = (schedule.into(), keep.into());
    }

    fn back_up(&mut self, count: usize, interval: i64, bytes: u64) {
        for _ in 0..count {
            self.now += interval;
            let snapshot = StoredSnapshot {
                id: self.now.to_string(),
                time: Timestamp::from_unix(self.now, 0),
                complete: true,
                bytes,
                ..StoredSnapshot::default()
            };
            let (mut stored, backup) = (Vec::new(), outcomes::backup_of(&snapshot));
            outcomes::succeeded(&mut stored, &self.source, &backup, &Labels::new(), snapshot.time);
            self.source = stored.remove(0).source;
            self.all.push(snapshot);
            let keep = self.source.subject.keep.parse().unwrap();
            let expired = retention::expired(&self.source, keep, &self.all);
            self.all.retain(|snapshot| !expired.contains(&snapshot.id));
        }
    }

    /// The days whose backup of midnight is left.
    fn days(&self) -> Vec<i64> {
        let times = self.all.iter().map(|snapshot| snapshot.time.seconds);
        times
            .filter(|time| time % DAY == 0)
            .map(|time| time / DAY)
            .collect()
    }
}

#[test]
fn a_shorter_keep_applies_once_an_admin_agrees() {
    let mut series = Series::new(NIGHTLY, "daily=3");
    series.deploy(NIGHTLY, "daily=4");
    assert!(series.source.held.is_empty());
    series.deploy(NIGHTLY, "1");
    series.back_up(2, DAY, 1 << 20);
    assert_eq!(series.days(), [4, 5, 6, 7]);
    assert_eq!(overriding(&series.source).unwrap().keep, "daily=4");
    release(&mut series.source);
    series.back_up(1, DAY, 1 << 20);
    assert_eq!(series.days(), [8]);
}

#[test]
fn no_sequence_of_schedules_floods_the_history() {
    for (schedule, keep) in [
        (NIGHTLY, "3"),
        (NIGHTLY, "hourly=3"),
        (NIGHTLY, "daily=3"),
        ("off", "3"),
    ] {
        let mut series = Series::new(schedule, keep);
        for next in [FAST, schedule].repeat(HOLDS_MAX) {
            series.deploy(next, keep);
            series.back_up(4, 600, 1 << 20);
        }
        assert_eq!(series.days(), [3, 4, 5], "{schedule} {keep}");
        assert_eq!(series.source.held.len(), HOLDS_MAX);
        assert!(series.all.len() <= 3 * (HOLDS_MAX + 1));
        assert_eq!(overriding(&series.source), None);
    }
}

#[test]
fn shrunk_data_expires_nothing_older_until_it_is_back() {
    let mut series = Series::new(NIGHTLY, "2");
    series.back_up(9, DAY, 200);
    assert_eq!(series.days(), [4, 5, 13, 14]);
    series.back_up(1, DAY, 600 << 10);
    assert_eq!(series.days(), [4, 5, 14, 15]);
    series.back_up(1, DAY, 1 << 20);
    assert_eq!(series.days(), [15, 16]);

    let size = |(bytes, files)| GoodBackup {
        bytes,
        files,
        ..GoodBackup::default()
    };
    for (old, new, expected) in [
        ((205, 2), (200, 1), true),
        ((900, 4), (300, 2), false),
        ((1 << 30, 5000), (1 << 30, 900), true),
        ((1 << 30, 0), (600 << 20, 1), false),
    ] {
        assert_eq!(has_shrunk(&size(old), &size(new)), expected, "{old:?}");
    }
}

#[test]
fn the_structure_is_checked_after_each_days_first_backup() {
    let source = Series::new(NIGHTLY, "1").source;
    let is_due = |seconds| timing::is_structure_check_due(&source, Timestamp::from_unix(seconds, 0));
    assert_eq!([6 * DAY - 1, 6 * DAY].map(is_due), [false, true]);
}

#[test]
fn a_default_targets_policy_is_for_data_without_a_label() {
    let store = BackupTarget {
        name: "store".into(),
        default: true,
        policy: policy(FAST, "9"),
        ..BackupTarget::default()
    };
    for labels in [Labels::new(), target::labels(&store)] {
        assert_eq!(requested(&labels, &store), Some(policy(FAST, "9")));
    }
    let named = |name: &str| requested(&[(BACKUP.to_owned(), name.to_owned())].into(), &store);
    assert_eq!([named("store"), named("other")], [Some(policy("", "")), None]);
    assert!(target::check_policy(&store.policy, true).is_ok());
    for (schedule, keep, is_default) in [(FAST, "9", false), ("soon", "9", true), (FAST, "0", true)] {
        assert!(target::check_policy(&policy(schedule, keep), is_default).is_err());
    }
}

#[test]
fn a_catalogs_series_continues_only_on_the_same_data() {
    // The node ids then and now, the data, and its identity now.
    for (old, new, name, id, expected) in [
        ("a", "b", "data", "1", true),
        ("a", "a", "data", "2", false),
        ("", "", "/srv", "1", true),
        ("a", "b", "/srv", "1", false),
        ("a", "a", "", "", true),
        ("", "", "", "", false),
    ] {
        let (mut saved, mut present, mut found) = <(Source, Subject, JobReport)>::default();
        (saved.subject.node_id, present.node_id) = (old.into(), new.into());
        match name {
            "" => saved.subject.dump = true,
            "/srv" => saved.subject.folders.push(name.into()),
            _ => saved.subject.volumes.push(name.into()),
        }
        saved.identities.insert(name.into(), "1".into());
        found.identities.entry(name.into()).or_default().id = id.into();
        assert_eq!(
            continuity::is_continued(&saved, &present, &found),
            expected,
            "{old} {new} {name}"
        );
    }
}

#[test]
fn a_small_volume_does_not_shrink_unnoticed_beside_a_large_one() {
    let mut source = Source {
        name: "app".into(),
        ..Source::default()
    };
    let lost = Some("volume db of app");
    for (parts, expected) in [
        (&[("db", 9000), ("logs", 9000)][..], None),
        (&[("db", 100), ("logs", 9000)], lost),
        (&[("db", 5000), ("logs", 9000)], lost),
        (&[("logs", 9000)], Some("app")),
        (&[("db", 9000), ("logs", 6000)], None),
    ] {
        let size = |&(name, bytes): &(&str, u64)| (name.to_owned(), SavedSize { bytes, files: 1 });
        let new = GoodBackup {
            bytes: 1 << 30,
            sizes: parts.iter().map(size).collect(),
            ..GoodBackup::default()
        };
        compare_size(&mut source, &new);
        source.last = Some(new);
        assert_eq!(
            loss(&source).map(|loss| loss.what).as_deref(),
            expected,
            "{parts:?}"
        );
    }
}

#[test]
fn a_failing_dump_expires_no_dump_and_is_no_loss_of_data() {
    use shoal_api_types::backup::{FailureKind, JobError, LACKED_DUMP, lacks_tag};
    let mut series = Series::default();
    series.deploy(NIGHTLY, "2");
    series.source.held.clear();
    (series.source.active, series.source.subject.adds_dump) = (true, true);
    series.source.subject.volumes = vec!["a".into()];
    series.source.subject.timezone = "UTC".into();
    let back_up = |series: &mut Series, dump: Option<u64>| {
        series.now += DAY;
        let (source, time) = (&series.source, Timestamp::from_unix(series.now, 0));
        let size = |bytes| SavedSize { bytes, files: 1 };
        let mut report = JobReport::default();
        report.sizes.insert("a".into(), size(10));
        report
            .sizes
            .extend(dump.map(|bytes| (DUMP_ITEM.into(), size(bytes))));
        let snapshot = StoredSnapshot {
            id: series.now.to_string(),
            time,
            tags: Vec::from_iter(dump.is_none().then(|| lacks_tag(LACKED_DUMP))),
            complete: true,
            dump: dump.is_some(),
            bytes: 10 + dump.unwrap_or(0),
            ..StoredSnapshot::default()
        };
        let (mut stored, backup) = (Vec::new(), outcomes::reported(source, &snapshot, &report));
        outcomes::succeeded(&mut stored, source, &backup, &Labels::new(), time);
        if dump.is_none() {
            outcomes::lacked_dump(&mut stored, source, &JobError::new(FailureKind::Dump, ""), time);
        }
        series.source = stored.remove(0).source;
        series.all.push(snapshot);
        let expired = retention::expired(&series.source, "2".parse().unwrap(), &series.all);
        series.all.retain(|snapshot| !expired.contains(&snapshot.id));
    };
    for day in 1..=7 {
        back_up(&mut series, (day <= 3).then_some(1 << 20));
    }
    assert_eq!(series.days(), [2, 3, 6, 7]);
    assert!(series.source.shrunk.is_empty());
    assert_eq!(series.source.failure.as_ref().unwrap().count, 4);
    let retries = |seconds| timing::retries_dump(&series.source, Timestamp::from_unix(seconds, 0));
    assert!(retries(8 * DAY - 1) && !retries(8 * DAY));

    back_up(&mut series, Some(100));
    assert!(series.source.failure.is_none() && loss(&series.source).is_some());
    assert_eq!(series.days(), [2, 3, 6, 7, 8]);
}

#[test]
fn a_dump_alone_is_recognised_without_its_parts() {
    let backup = |bytes, files| GoodBackup {
        bytes,
        files,
        ..GoodBackup::default()
    };
    let mut files = backup(1 << 30, 500);
    files.sizes.insert(
        "db".into(),
        SavedSize {
            bytes: 1 << 30,
            files: 499,
        },
    );
    for (last, is_held) in [
        (files, false),
        (backup(1 << 30, 500), false),
        (backup(1 << 30, 1), true),
    ] {
        let mut source = Source {
            last: Some(last),
            ..Source::default()
        };
        source.subject.dump = true;
        compare_size(&mut source, &backup(1 << 20, 1));
        assert_eq!(source.shrunk.len(), usize::from(is_held));
    }
}

#[test]
fn a_dump_in_the_place_of_files_is_compared_only_with_a_dump() {
    let backup = |parts: &[(&str, u64)]| {
        let size = |&(name, bytes): &(&str, u64)| (name.to_owned(), SavedSize { bytes, files: 1 });
        GoodBackup {
            bytes: parts.iter().map(|part| part.1).sum(),
            sizes: parts.iter().map(size).collect(),
            ..GoodBackup::default()
        }
    };
    let (files, dump) = (("db", 1 << 30), (DUMP_ITEM, 1 << 20));
    assert!(!has_shrunk(&backup(&[files]), &backup(&[dump])));
    assert!(!has_shrunk(&backup(&[files, dump]), &backup(&[dump])));
    assert!(has_shrunk(&backup(&[files, dump]), &backup(&[(DUMP_ITEM, 9)])));
    assert!(has_shrunk(&backup(&[files]), &backup(&[("other", 9)])));
}

#[test]
fn a_stack_that_starts_afresh_is_backed_up_and_keeps_its_former_backups() {
    let mut series = Series::new(NIGHTLY, "daily=3");
    let (source, now) = (&mut series.source, Timestamp::from_unix(5 * DAY + 100, 0));
    (source.active, source.subject.stack) = (true, "shop".into());
    (source.subject.volumes, source.subject.timezone) = (vec!["data".into()], "UTC".into());
    source.identities.insert("data".into(), "old".into());
    assert!(may_start_afresh(source, now) && !may_start_afresh(source, Timestamp::from_unix(DAY, 0)));
    for (id, filled, is_new) in [
        ("old", false, false),
        ("restored", true, false),
        ("new", false, true),
    ] {
        let identity = shoal_api_types::transfer::VolumeIdentity {
            id: id.into(),
            filled,
        };
        let found = JobReport {
            identities: [("data".to_owned(), identity)].into(),
            ..JobReport::default()
        };
        assert_eq!(start_afresh(source, &found, now), is_new, "{id}");
        assert_eq!(has_only_former_data(source), is_new, "{id}");
    }
    assert!(source.identities.is_empty());
    assert_eq!(timing::next(source, now).unwrap().seconds, now.seconds + 30);

    series.back_up(5, DAY, 1);
    assert_eq!(series.days(), [3, 4, 5, 8, 9, 10]);
    assert!(!has_only_former_data(&series.source) && loss(&series.source).is_none());
    assert_eq!(abandoned(&series.source).unwrap().0, "data");
    accept_size(&mut series.source);
    series.back_up(1, DAY, 1);
    assert_eq!(series.days(), [9, 10, 11]);
}
