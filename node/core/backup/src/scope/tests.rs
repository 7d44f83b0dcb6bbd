use super::*;
use crate::tests::sets;
use crate::{coverage, runs};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{GoodBackup, SourceStatus};

/// The target `t` is for labels, and `d` may be the default.
fn scope(has_default: bool) -> Scope {
    let target = |name: &str, default| BackupTarget {
        name: name.into(),
        url: format!("/mnt/{name}"),
        default,
        ..BackupTarget::default()
    };
    Scope {
        targets: vec![target("t", false), target("d", has_default)],
        ..Scope::default()
    }
}

/// Each source with what it saves, `-` before what it excludes, and `!` before what it names as omitted.
fn show(scope: &Scope, lines: &str) -> String {
    let show = |wanted: &Wanted| {
        let subject = &wanted.subject;
        let mut words = vec![format!("{}/{}", wanted.target, wanted.name)];
        words.extend((subject.dump || subject.adds_dump).then(|| "dump".to_owned()));
        words.extend(contents(subject).filter(|_| !subject.dump).cloned());
        words.extend(wanted.exclude.iter().map(|location| format!("-{location}")));
        words.extend(
            subject
                .skipped
                .iter()
                .map(|mount| format!("!{}", mount.rsplit(' ').next().unwrap())),
        );
        words.join(" ")
    };
    Vec::from_iter(wanted(scope, lines).iter().map(show)).join("; ")
}

/// `B` abbreviates `shoal.backup`.
fn wanted(scope: &Scope, lines: &str) -> Vec<Wanted> {
    let lines = lines.replace('B', BACKUP);
    scope.wanted(&sets("n", &Vec::from_iter(lines.split("; "))))
}

fn backed_up(wanted: &Wanted) -> Source {
    Source {
        active: true,
        last: Some(GoodBackup {
            files: 1,
            ..GoodBackup::default()
        }),
        ..wanted.source()
    }
}

#[test]
fn a_label_saves_all_data_or_names_what_it_omits() {
    for (lines, expected) in [
        (
            "db B=t a /srv /srv/db /srv2 /dev anonymous",
            "t/db a /srv /srv2 !/anonymous",
        ),
        ("db B=t,d a; other b", "t/db a; d/db a"),
        ("db B=t B.dump=x a", "t/db dump"),
        ("db B=t B.dump=x a b /srv", "t/db dump !a !b !/srv"),
        ("db B=t B.dump=x B.exclude=/a a b", "t/db dump !b"),
        (
            "db B=t B.dump=x c.project=p a; web c.project=p a b",
            "t/db dump !b",
        ),
        ("db B=t B.dump=x B.scope=all a b /srv", "t/db dump a b /srv"),
        ("db B=t B.dump=x B.scope=all B.exclude=/a/ a b", "t/db dump b"),
        (
            "db B=t B.exclude=/a/tmp,/srv/tmp,/anonymous a /srv /srv/tmp anonymous",
            "t/db a /srv -/srv/tmp -a/tmp",
        ),
        ("db B=t /mnt", "t/db /mnt -/mnt/t -/mnt/d"),
        ("db B=t shoal.data=disposable a", "t/db a"),
    ] {
        assert_eq!(show(&scope(false), lines), expected, "{lines}");
    }
    let dump = wanted(&scope(false), "db B=t B.dump=x B.exclude=/typo a").remove(0);
    assert_eq!(dump.lacks, ["volume a"]);
    assert!(dump.notes[0].contains("volume a") && dump.notes[1].contains("/typo"));
}

#[test]
fn a_default_target_gets_the_rest_once() {
    for (lines, expected) in [
        (
            "db a /srv; stateless /dev; cache shoal.data=disposable b",
            "d/db a /srv",
        ),
        (
            "browser /srv; db /srv/db; sync /srv",
            "d/browser /srv; d/db /srv/db",
        ),
        ("db B=t a; visitor a", "t/db a"),
        ("db c.project=p a /srv; web c.project=p b /srv", "d/db a b /srv"),
        (
            "db c.project=p a; web c.project=p shoal.data=disposable a b",
            "d/db a",
        ),
        ("db B=t B.dump=x c.project=p a; web c.project=p a", "t/db dump"),
        (
            "db B=t B.dump=x c.project=p a; web c.project=p a b",
            "t/db dump; d/web a b",
        ),
        (
            "db B=t B.exclude=/srv/b /srv; other /srv/a /srv/b",
            "t/db /srv -/srv/b; d/other /srv/a /srv/b",
        ),
        (
            "task com.docker.swarm.task.id=1 a; db service=1 a; visitor a; sync /mnt/d",
            "",
        ),
        (
            "task com.docker.swarm.task.id=1 a; tool service=1 shoal.data=disposable a; vault a",
            "d/vault a",
        ),
    ] {
        assert_eq!(show(&scope(true), lines), expected, "{lines}");
    }
    let mut scope = scope(true);
    scope.sources = vec![backed_up(&wanted(&scope, "db a")[0])];
    assert_eq!(show(&scope, "admin a; db a"), "d/db a");
    let all = sets("n", &["db a b", "cache shoal.data=disposable x"]);
    let omitted = |set| coverage::of(set, scope.sources.iter()).omitted;
    assert!(all[0].is_disposable() && omitted(&all[0]).is_empty());
    assert_eq!(omitted(&all[1]), ["volume b"]);
}

#[test]
fn a_backup_by_the_previous_release_has_no_folder() {
    let mut source = backed_up(&wanted(&scope(true), "db a /srv")[0]);
    source.last = Some(GoodBackup::default());
    let added = coverage::of(&sets("n", &["db a /srv"])[0], [&source].into_iter()).added;
    assert_eq!(added, [crate::sets::describe("/srv")]);
}

#[test]
fn a_series_without_its_folders_keeps_its_scope_until_it_is_widened() {
    let mut scope = scope(true);
    scope.sources = vec![backed_up(&wanted(&scope, "db B=t a")[0])];
    scope.sources[0].subject.skipped = vec!["the bind mount at /srv".into()];
    assert_eq!(show(&scope, "db B=t a /srv"), "t/db a /srv", "not begun by 0.4.0");
    scope.sources[0].last = Some(GoodBackup::default());
    for (line, expected) in [
        ("db B=t a /srv", "t/db a !/srv"),
        ("db B=t a /srv", "t/db a !/srv"),
        ("db B=t B.scope=all a /srv", "t/db a /srv"),
        ("db B=t a /srv", "t/db a /srv"),
    ] {
        assert_eq!(show(&scope, line), expected);
        let notes = wanted(&scope, line)[0].notes.concat();
        assert_eq!(notes.contains("scope=all"), expected.contains('!'), "{notes}");
        scope.sources = vec![backed_up(&wanted(&scope, line)[0])];
    }
    scope.outdated.insert("n".into());
    assert_eq!(
        show(&scope, "db B=t B.dump=x B.scope=all a /srv"),
        "t/db dump !a !/srv"
    );
}

#[test]
fn a_stack_is_one_run_with_one_job_on_each_node() {
    let all = wanted(
        &scope(true),
        "a c.project=p a; b c.project=p b; c c.project=p x; d c.project=q /d; e /e; f /f",
    );
    let status = |(wanted, next): (&Wanted, i64)| SourceStatus {
        source: wanted.source(),
        next: Some(Timestamp::from_unix(next, 0)),
        ..SourceStatus::default()
    };
    let now = Timestamp::from_unix(100, 5_000_000);
    let mut due = runs::due(
        all.iter().zip([90, 100, 105, 105, 95, 95]).map(status).collect(),
        now,
    );
    let sizes = |all: &[Vec<Source>]| Vec::from_iter(all.iter().map(Vec::len));
    assert_eq!(sizes(&due), [3, 1, 1]);
    due[0][1].subject.node_id = "m".into();
    assert_eq!(sizes(&runs::batches(due.remove(0))), [2, 1]);
    assert_eq!(runs::name(now), "19700101-000140.005");
}

#[test]
fn an_exclusion_follows_the_subpath_of_its_mount() {
    for (path, is_all, expected) in [
        ("/a/tmp", false, "a/part/tmp"),
        ("/a", false, "a/part"),
        ("/", false, "a/part"),
        ("/a/tmp", true, "a/part/tmp"),
        ("/a", true, "a"),
    ] {
        let mut set = sets("n", &[&format!("db {BACKUP_EXCLUDE}={path} a")]).remove(0);
        let subpath = crate::sets::Subpath {
            path: "part".into(),
            is_all,
        };
        set.owners[0].subpaths.insert("/a/".into(), subpath);
        assert_eq!(Vec::from_iter(set.excluded()), [expected]);
    }
}

#[test]
fn the_affinity_none_gives_up_only_anonymous_volumes() {
    let mut set = sets("n", &["web shoal.volumes.affinity=none a"]).remove(0);
    set.uncovered = vec!["anonymous volume of the image of web".into()];
    assert!(set.valued().skipped.is_empty() && !set.is_disposable());
    set.volumes.clear();
    assert!(set.is_disposable());
    set.owners[0].labels.clear();
    assert!(!set.is_disposable());
}

#[test]
fn a_containers_labels_are_turned_off_or_named_as_ignored() {
    let mut containers = ["off", "t"].map(|value| crate::tests::container(&format!("db {BACKUP}={value} a")));
    crate::containers::remove_off(&mut containers, &scope(true).targets);
    assert_eq!(
        containers.each_ref().map(crate::containers::is_labelled),
        [false, true]
    );
    let notes = wanted(&scope(true), "db B.keep=all a").remove(0).notes;
    assert_eq!(
        notes,
        ["WARNING: shoal.backup.keep has no effect without the label shoal.backup=d"]
    );
}
