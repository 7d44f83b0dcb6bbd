use super::*;
use crate::sets::Owner;
use shoal_api_types::backup::{Failure, GoodBackup, SavedSize, UnsavedPath};

fn container(name: &str, volume: &str) -> Set {
    Set {
        name: name.into(),
        stack: "shop".into(),
        kind: SourceKind::Container,
        node: "a".into(),
        members: vec![name.into()],
        volumes: vec![volume.into()],
        owners: vec![Owner::default()],
        ..Set::default()
    }
}

fn backup(set: &Set, active: bool, seconds: i64) -> SourceStatus {
    let last = GoodBackup {
        snapshot: format!("s{seconds}"),
        time: Timestamp::from_unix(seconds, 0),
        ..GoodBackup::default()
    };
    let source = Source {
        name: set.name.clone(),
        subject: set.valued(),
        active,
        last: Some(last),
        ..Source::default()
    };
    SourceStatus {
        source,
        ..SourceStatus::default()
    }
}

fn listed(facts: &Facts, name: &str) -> Vec<String> {
    let line = |entry: Entry| {
        let set = entry.finish(|_| None);
        assert!(!format!("{set:?}").contains("hush"));
        let ids: Vec<_> = set.versions.iter().map(|version| version.id.as_str()).collect();
        format!("{} {}: {}", set.name, set.protection.name(), ids.join(" "))
    };
    entries(facts, name).into_iter().map(line).collect()
}

#[test]
fn every_version_is_listed_with_its_data() {
    let db = container("db", "data");
    let kept = |node: &str, until: i64| KeptCopy {
        name: "data".into(),
        node: node.into(),
        until,
        ..KeptCopy::default()
    };
    let facts = Facts {
        sources: vec![
            backup(&container("renamed", "data"), false, 1),
            backup(&db, true, 3),
            backup(&container("removed", "other"), false, 4),
        ],
        containers: vec![db, container("web", "uploads")],
        kept: vec![kept("a", 2), kept("b", 5)],
        ..Facts::default()
    };
    let all = [
        "data unused: kept-5",
        "db protected: live s3 kept-2 s1",
        "removed unused: s4",
        "web unprotected: live",
    ];
    assert_eq!(listed(&facts, ""), all);
    assert_eq!(listed(&facts, "shop"), all[1..]);
    assert_eq!(listed(&facts, "data"), all[..2]);
    assert_eq!(listed(&facts, "renamed"), all[1..2]);
    assert!(listed(&facts, "/").is_empty());
}

#[test]
fn kept_versions_of_the_same_second_have_distinct_ids() {
    let kept = |node: &str, until: i64| KeptCopy {
        name: "data".into(),
        node: node.into(),
        until,
        ..KeptCopy::default()
    };
    let mut db = container("db", "data");
    db.kind = SourceKind::Service;
    let facts = Facts {
        containers: vec![db],
        kept: vec![kept("b", 5), kept("c", 5), kept("c", 2)],
        ..Facts::default()
    };
    assert_eq!(
        listed(&facts, "db"),
        ["db unprotected: live kept-5@b kept-5@c kept-2"]
    );
}

#[test]
fn only_a_whole_and_current_backup_protects() {
    let db = container("db", "data");
    let mut facts = Facts {
        sources: vec![backup(&db, true, 1)],
        containers: vec![db],
        ..Facts::default()
    };
    facts.containers[0].folders.push("/srv/files".into());
    assert_eq!(listed(&facts, ""), ["db partial: live s1"]);
    facts.sources[0].source.subject.omits_folders = true;
    assert!(
        entries(&facts, "")[0]
            .status
            .notes
            .concat()
            .contains("shoal.backup.scope=all")
    );
    facts.sources[0].source.subject = facts.containers[0].valued();
    let last = facts.sources[0].source.last.as_mut().unwrap();
    last.sizes.insert("data".into(), SavedSize::default());
    assert_eq!(listed(&facts, ""), ["db pending: live s1"]);
    let last = facts.sources[0].source.last.as_mut().unwrap();
    last.unsaved.push(UnsavedPath {
        path: "/srv/files".into(),
        message: "hush".into(),
    });
    assert_eq!(listed(&facts, ""), ["db partial: live s1"]);
    facts.sources[0].source.failure = Some(Failure {
        message: "hush".into(),
        ..Failure::default()
    });
    assert_eq!(listed(&facts, ""), ["db stale: live s1"]);
    facts.sources[0].source.active = false;
    assert_eq!(listed(&facts, ""), ["db unprotected: live s1"]);
}
