//! Which plain containers are backed up, and under which source.

use super::*;
use crate::{continuity, selection};

#[test]
fn a_label_covers_the_containers_that_share_volumes() {
    let all = wanted(
        "n",
        &[
            "12ab_p-db-1 shoal.backup=t c.project=p c.service=db c.container-number=1 a /dev /srv",
            "web shoal.backup=t c.project=p c.service=web c.container-number=1 b",
            "bridge c.project=p a b anonymous",
            "visitor a x",
            "run shoal.backup=t c.project=p c.oneoff=True a x",
        ],
    );
    let [only] = &all[..] else { panic!("{all:?}") };
    assert_eq!([&only.name, &only.repository], ["p-db-1", "compose/p/db"]);
    assert_eq!(only.subject.volumes, ["a", "b"]);
    assert_eq!(only.subject.folders, ["/srv"]);
    assert_eq!(only.subject.skipped.len(), 1);
    for name in ["p-db-1", "t/p-db-1", "bridge", "p", "db"] {
        assert_eq!(selection::select(&[only.source()], name).len(), 1, "{name}");
    }
    let odd = wanted(
        "n",
        &["db shoal.backup=t c.project=.. c.service=cluster c.container-number=1 a"],
    );
    assert_eq!(odd[0].repository, "containers/db");
    for line in [
        "db shoal.backup=t /dev",
        "db shoal.backup=t shoal.backup.keep=0 a",
    ] {
        assert_eq!(
            wanted("n", &[line])[0].job(&source(None)).unwrap_err().kind,
            FailureKind::Config
        );
    }
}

#[test]
fn a_source_follows_its_container_but_no_namesake() {
    let mut all: Vec<BackupSource> = vec![source(Some(1)).into()];
    let mut step = |nodes: &[&str], silent: &str, line: &str| {
        let wanted: Vec<_> = nodes.iter().flat_map(|node| wanted(node, &[line])).collect();
        let nodes = records::Nodes {
            silent: [silent.to_owned()].into(),
            ..Default::default()
        };
        records::reconcile(&mut all, &wanted, &nodes, at(2));
        let show = |BackupSource { source, .. }: &BackupSource| {
            format!("{} {} {}", source.name, source.subject.node, source.active)
        };
        all.iter().map(show).collect::<Vec<_>>()
    };
    let db = "db shoal.backup=t a";
    assert_eq!(step(&["m"], "n", db), ["db n true", "db@m m true"]);
    assert_eq!(step(&[], "", db), ["db n false"]);
    assert_eq!(step(&["m"], "", db), ["db m true"]);
    assert_eq!(
        step(&["m"], "", "db shoal.backup=t c.project=p a"),
        ["db m false", "db@m m true"]
    );
}

#[test]
fn a_new_host_supersedes_no_backup_that_it_cannot_verify() {
    let accepts = |source: &Source, seconds| {
        !continuity::is_unverifiable(source)
            || continuity::check_history(source, &[snapshot(seconds)]).is_ok()
    };
    assert!(!accepts(&source(None), -5), "the catalog lacked it");
    assert!(accepts(&source(None), 5), "its own interrupted attempt");
    assert!(!accepts(&continuity::recovered(source(None)), 5));
    let mut known = continuity::recovered(source(Some(5)));
    assert!(!accepts(&known, 5));
    known.identities.insert("a".into(), "id".into());
    assert!(accepts(&known, 5), "the node compares the identity");
}

/// Its last snapshot has `files` files, with the manifest or the dump.
fn with_files(files: u64, dump: bool) -> Source {
    let last = StoredSnapshot {
        tags: vec![format!("{FILES_TAG}{files}")],
        dump,
        ..snapshot(5)
    };
    Source {
        last: Some(outcomes::backup_of(&last)),
        identities: [("a".into(), "id".into())].into(),
        ..source(None)
    }
}

#[test]
fn only_a_volume_without_saved_files_may_be_replaced() {
    let files = wanted("n", &["db shoal.backup=t a"]).remove(0);
    let is_guarded = |wanted: &Wanted, source: &Source| wanted.job(source).unwrap().volumes["a"].is_some();
    let empty = with_files(1, false);
    assert!(!is_guarded(&files, &empty));
    assert!(is_guarded(&files, &with_files(2, false)));
    assert!(is_guarded(&files, &with_files(0, false)), "the count is unknown");
    assert!(is_guarded(&files, &with_files(1, true)), "it is a dump");
    assert!(is_guarded(&files, &continuity::recovered(empty.clone())));
    let mut dumped = files.clone();
    dumped.subject.adds_dump = true;
    assert!(is_guarded(&dumped, &empty));
}

#[test]
fn a_replaced_empty_volume_needs_no_restore() {
    let is_done = |source: &Source, found: &JobReport| {
        continuity::needs_no_restore(source, source.last.as_ref().unwrap(), found)
    };
    let found = JobReport {
        identities: [("a".into(), Default::default())].into(),
        ..Default::default()
    };
    let mut empty = with_files(1, false);
    assert!(is_done(&empty, &found));
    assert!(!is_done(&empty, &JobReport::default()), "the node lacks it");
    assert!(!is_done(&with_files(2, false), &found));
    assert!(!is_done(&with_files(1, true), &found));
    empty.subject.volumes.push("b".into());
    assert!(!is_done(&empty, &found), "nothing is known of b");
}

#[test]
fn a_restore_follows_renames_and_includes_projects_that_are_down() {
    let of = |name: &str, volume: &str, day: i64| Source {
        last: source(Some(day * DAY)).last,
        ..wanted("n", &[&format!("{name} shoal.backup=t {volume}")])[0].source()
    };
    let names = |all: Vec<Source>| all.into_iter().map(|source| source.name).collect::<Vec<_>>();
    let mut all = vec![of("gone", "b", 0), of("new", "a", 41), of("old", "a", 40)];
    assert_eq!(names(selection::to_restore(all.clone())), ["gone", "new"]);
    let mut awaited = continuity::recovered_catalog(&all);
    awaited.retain(|source| source.awaits_restore);
    assert_eq!(names(awaited), ["new"]);

    all[1].active = true;
    assert_eq!(names(selection::to_restore(all.clone())), ["new"]);
    all[1].last = None;
    assert_eq!(selection::former_holder(&all, &["a".into()]), Some(&all[2]));
    assert_eq!(names(selection::to_restore(all)), ["old"]);
}

#[test]
fn a_former_name_yields_to_a_newer_dump() {
    let of = |name: &str, day: i64| {
        let mut one = wanted("n", &[&format!("{name} shoal.backup=t a")])[0].source();
        (one.last, one.subject.members) = (source(Some(day * DAY)).last, vec![name.into()]);
        one
    };
    let (mut all, volumes) = (vec![of("old", 1), of("new", 2)], ["a".to_owned()]);
    (all[1].subject.dump, all[1].awaits_restore) = (true, true);
    assert_eq!(selection::newer_holder(&all, &all[0]), Some(&all[1]));
    assert_eq!(selection::newer_holder(&all, &all[1]), None);
    assert_eq!(selection::former_holder(&all, &volumes), None);

    all[1].awaits_restore = false;
    assert_eq!(selection::former_holder(&all, &volumes), Some(&all[1]));
    all[1].subject.members = all[0].subject.members.clone();
    assert_eq!(
        selection::newer_holder(&all, &all[0]),
        None,
        "they have ended together"
    );

    all[1] = of("new", 0);
    (all[1].subject.dump, all[1].awaits_restore) = (true, true);
    assert_eq!(selection::former_holder(&all, &volumes), Some(&all[0]));
}

/// Each of `nodes` has the container `db`. Those named `v` and `w` are restricted.
fn discover(all: &mut Vec<BackupSource>, nodes: &[&str]) -> Vec<String> {
    let wanted: Vec<_> = nodes
        .iter()
        .flat_map(|node| wanted(node, &["db shoal.backup=t a"]))
        .collect();
    let nodes = records::Nodes {
        restricted: ["v", "w"].map(String::from).into(),
        ..Default::default()
    };
    records::reconcile(all, &wanted, &nodes, at(2));
    let once = all.clone();
    records::reconcile(all, &wanted, &nodes, at(3));
    assert_eq!(*all, once);
    let active = sources(all).into_iter().filter(|source| source.active);
    active
        .map(|source| format!("{} {}", source.name, source.repository))
        .collect()
}

fn sources(all: &[BackupSource]) -> Vec<Source> {
    all.iter().map(|record| record.source.clone()).collect()
}

#[test]
fn a_restricted_worker_inherits_nothing_and_awaits_approval() {
    let mut all = vec![source(Some(1)).into()];
    let waiting = ["db@v unapproved/containers/db", "db@w unapproved/containers/db"];
    assert_eq!(discover(&mut all, &["v", "w"]), waiting);
    let known = sources(&all);
    assert_eq!(timing::next(&known[1], at(DAY)), None);
    assert!(!continuity::recovered(known[1].clone()).awaits_restore);
    assert!(approval::approve(&mut all, &approval::waiting(&known, "db"), at(4)).is_err());
    approval::approve(&mut all, &approval::waiting(&known, "db@w"), at(4)).unwrap();
    assert_eq!(
        discover(&mut all, &["v", "w"]),
        [waiting[0], "db@w nodes/w/containers/db"]
    );
}

#[test]
fn existing_backups_continue_and_leave_a_shared_repository() {
    let mut old = source(Some(1));
    (old.name, old.subject.node_id) = ("db@w".into(), "w".into());
    let mut all = vec![old.clone().into()];
    assert_eq!(discover(&mut all, &["w"]), ["db@w containers/db"]);
    assert_eq!(discover(&mut all, &["n"]), ["db nodes/n/containers/db"]);

    let mut all = vec![source(Some(1)).into(), old.into()];
    assert_eq!(
        discover(&mut all, &["n", "w"]),
        ["db containers/db", "db@w@own_repo nodes/w/containers/db"]
    );
    for (last, restored) in [(None, "db@w"), (source(Some(5)).last, "db@w@own_repo")] {
        all[2].source.last = last;
        let meant = selection::select(&sources(&all), "db@w")
            .into_iter()
            .cloned()
            .collect();
        assert_eq!(
            Vec::from_iter(selection::to_restore(meant).iter().map(|source| &source.name)),
            [restored]
        );
    }
}
