//! What a restore's request means: which snapshots, which file, and which names beside the live data.

use crate::records::{contents, is_live, share_data};
use crate::sets::Mount;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{EMPTY_VERSION, KeptCopy, RestoreData, Source, SourceKind, StoredSnapshot};
use std::path::{Component, Path};

/// Refuses options that exclude each other.
pub fn check(request: &RestoreData) -> Result<(), &'static str> {
    let is_plain = |path: &str| {
        Path::new(path)
            .components()
            .all(|part| part != Component::ParentDir)
    };
    let bare = RestoreData {
        name: request.name.clone(),
        cancel: true,
        dry_run: request.dry_run,
        ..RestoreData::default()
    };
    Err(match request {
        _ if request.name.is_empty() => {
            "name a stack, service, container, volume or host folder: see `shoal data ls`"
        }
        _ if request.cancel && *request != bare => "--cancel takes only a name",
        _ if request.at.is_some() && !request.version.is_empty() => "give either --at or --version",
        _ if request.version == EMPTY_VERSION && request.path.is_empty() => {
            "--version empty needs the directory to empty: add its path in the container"
        }
        _ if !is_plain(&request.path) || !is_plain(&request.as_name) => "a path must not contain ..",
        _ if !request.path.is_empty() && (!request.as_name.is_empty() || !request.node.is_empty()) => {
            "a single path is restored into the live data, without --as and --node: fetch it with -o instead"
        }
        _ if request.discard_live && !(request.as_name.is_empty() && request.path.is_empty()) => {
            "--discard-live replaces whole volumes and folders, and cannot be used with --as or a path"
        }
        _ => return Ok(()),
    })
}

/// The command that repeats the request.
pub fn command(request: &RestoreData) -> String {
    let at = request.at.map(|at| at.to_string()).unwrap_or_default();
    let mut command = "shoal data restore".to_owned();
    let parts = [
        ("", &request.name),
        ("", &request.path),
        ("--at ", &at),
        ("--version ", &request.version),
        ("--as ", &request.as_name),
        ("--node ", &request.node),
    ];
    for (flag, value) in parts.into_iter().filter(|(_, value)| !value.is_empty()) {
        command += &match value.chars().all(|c| c.is_alphanumeric() || "-_./:@".contains(c)) {
            true => format!(" {flag}{value}"),
            false => format!(" {flag}'{}'", value.replace('\'', "'\\''")),
        };
    }
    command
        + if request.discard_live {
            " --discard-live"
        } else {
            ""
        }
}

/// The newest of `own` up to the second of `at`. A run counts from its first snapshot among `all`, so that it is never split.
pub fn newest_at<'a>(
    own: &'a [StoredSnapshot],
    all: &[&StoredSnapshot],
    at: Timestamp,
) -> Option<&'a StoredSnapshot> {
    let early = all.iter().filter(|snapshot| snapshot.time.seconds <= at.seconds);
    let runs: std::collections::BTreeSet<&str> = early.filter_map(|snapshot| snapshot.run()).collect();
    let begun = own.iter().filter(|snapshot| {
        snapshot.time.seconds <= at.seconds || snapshot.run().is_some_and(|run| runs.contains(run))
    });
    begun.max_by_key(|snapshot| snapshot.time)
}

/// A removed stack may have been a Compose project of the same name, or the reverse. Of the ended sources, keeps the kind that
/// has the newest `requested` snapshot, or without any the newest backup.
pub fn of_one_kind<'a>(sources: &'a [Source], requested: &[(&Source, Timestamp)]) -> Vec<&'a Source> {
    let times = |source: &&Source| {
        let own = requested.iter().filter(|(other, _)| share_data(other, source));
        (
            own.map(|(_, time)| *time).max(),
            source.last.as_ref().map(|last| last.time),
        )
    };
    let kind = sources.iter().max_by_key(times).map(|source| source.subject.kind);
    sources
        .iter()
        .filter(|source| is_live(source) || Some(source.subject.kind) == kind)
        .collect()
}

/// The one of `items` that has `path`, and the rest of the path in it.
pub fn locate(path: &str, items: &[String], mounts: &[Mount]) -> Result<(String, String), String> {
    let path = Path::new(path);
    let path = path.strip_prefix(".").unwrap_or(path);
    let in_item = |location: &Path| {
        let mut found = items
            .iter()
            .filter_map(|item| Some((item.clone(), location.strip_prefix(item).ok()?)));
        found.next().map(|(item, rest)| {
            (
                item,
                rest.components()
                    .collect::<std::path::PathBuf>()
                    .display()
                    .to_string(),
            )
        })
    };
    let mounted = || {
        mounts
            .iter()
            .filter(|mount| !mount.path.is_empty() && path.starts_with(&mount.path))
    };
    let deepest = mounted().map(|mount| mount.path.len()).max();
    let mut found: Vec<_> = mounted()
        .filter(|mount| Some(mount.path.len()) == deepest)
        .filter_map(|mount| in_item(&Path::new(&mount.item).join(path.strip_prefix(&mount.path).ok()?)))
        .collect();
    if deepest.is_none() {
        found.extend(in_item(path).or_else(|| match items {
            [only] => in_item(&Path::new(only).join(path.strip_prefix("/").unwrap_or(path))),
            _ => None,
        }));
    }
    found.sort();
    found.dedup();
    match found.pop() {
        Some(only) if found.is_empty() => Ok(only),
        _ => Err(format!(
            "could not tell which saved volume or folder has {}: begin the path with one of {}",
            path.display(),
            items.join(", ")
        )),
    }
}

/// The name that `--as` gives a volume or folder of `stack`. `is_alone` if the request has nothing else. A folder's name begins with
/// as many parents as distinguish it from the `others`.
pub fn name_beside(
    request: &RestoreData,
    stack: &str,
    item: &str,
    others: &[&str],
    is_alone: bool,
) -> String {
    let mut ends = item.rmatch_indices('/').map(|(index, _)| &item[index..]);
    let end = ends.find(|end| others.iter().all(|other| *other == item || !other.ends_with(end)));
    let base = &end.unwrap_or(item).trim_start_matches('/').replace('/', "-");
    let new = request.as_name.trim_end_matches('/');
    if request.name == item || (is_alone && new.starts_with('/')) {
        return new.to_owned();
    } else if new.starts_with('/') {
        return format!("{new}/{base}");
    }
    let own = item.strip_prefix(&format!("{stack}_")).unwrap_or(base);
    format!(
        "{new}_{}",
        own.replace(|c: char| !c.is_ascii_alphanumeric() && !"_.-".contains(c), "-")
    )
}

/// Whether `other` has the backups of a service's data from before its Compose project became a stack.
pub fn is_predecessor(source: &Source, other: &Source) -> bool {
    let (x, y) = (&source.subject, &other.subject);
    (x.kind, y.kind) == (SourceKind::Service, SourceKind::Container)
        && is_live(source)
        && !(is_live(other) || other.awaits_approval() || y.dump || x.stack.is_empty())
        && (&x.stack, &x.node_id) == (&y.stack, &y.node_id)
        && contents(x).any(|name| contents(y).any(|old| old == name))
}

/// Whether a snapshot of either can take the place of the other's.
pub fn is_same_data(a: &Source, b: &Source) -> bool {
    share_data(a, b) || is_predecessor(a, b) || is_predecessor(b, a)
}

/// Whether `other` has the backups of the same container from a time when it had another name.
pub fn is_other_name(source: &Source, other: &Source) -> bool {
    let (x, y) = (&source.subject, &other.subject);
    source.name != other.name
        && source.target == other.target
        && x.kind == SourceKind::Container
        && !(x.dump || y.dump || other.awaits_approval())
        && (&x.stack, &x.volumes, &x.folders) == (&y.stack, &y.volumes, &y.folders)
        // A later volume of the same name has other data.
        && !source.identities.is_empty()
        && source.identities == other.identities
        && share_data(source, other)
}

/// Whether `other` has backups of all of a service's data from a time when the service had another name.
pub fn is_former_name(source: &Source, other: &Source) -> bool {
    let (x, y) = (&source.subject, &other.subject);
    // An anonymous volume is named after its service.
    let is_anonymous = |item: &str| x.members.iter().any(|own| item.starts_with(&format!("{own}.")));
    x.kind == SourceKind::Service
        && is_live(source)
        && source.last.is_some()
        && !(is_live(other) || other.awaits_approval() || x.dump || y.dump)
        && (&source.target, &x.stack) == (&other.target, &y.stack)
        // Outside a stack, a volume of the same name on another node is unrelated.
        && (!x.stack.is_empty() || x.node_id == y.node_id)
        && share_data(source, other)
        && contents(x).all(|item| is_anonymous(item) || contents(y).any(|old| old == item))
}

/// The one of `all` that continues `former` under the service's present name.
pub fn present_name<'a>(all: &'a [Source], former: &Source) -> Option<&'a Source> {
    all.iter().find(|source| is_former_name(source, former))
}

/// The id of one node's copies of a kept version. Nodes that set data aside in the same second give it the same id.
pub fn kept_id_on(version: &str, node: &str) -> String {
    format!("{version}@{node}")
}

/// The time of a kept version, and the node if the id is from [`kept_id_on`].
pub fn parse_kept_id(id: &str) -> Option<(i64, Option<&str>)> {
    let (version, node) = id
        .split_once('@')
        .map_or((id, None), |(version, node)| (version, Some(node)));
    Some((KeptCopy::parse_version(version)?, node))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::backup::{GoodBackup, Subject, run_tag};

    #[test]
    fn a_former_name_has_all_of_a_services_data() {
        let source = |owner: &str, active, volumes: &[&str]| Source {
            name: format!("{owner}.1"),
            subject: Subject {
                kind: SourceKind::Service,
                owner: owner.into(),
                slot: 1,
                members: vec![owner.into()],
                stack: "s".into(),
                volumes: volumes.iter().map(|name| (*name).to_owned()).collect(),
                ..Subject::default()
            },
            active,
            last: Some(GoodBackup::default()),
            ..Source::default()
        };
        let db = source("s_db", true, &["s_a", "s_b", "s_db.1.tmp-0123abcd"]);
        let mut former = source("s_pg", false, &["s_a", "s_b"]);
        assert!(is_former_name(&db, &former) && !is_former_name(&former, &db));
        assert!(!is_former_name(&db, &source("s_pg", false, &["s_a"])));
        assert!(!is_former_name(&db, &source("s_pg", true, &["s_a", "s_b"])));
        former.subject.slot = 2;
        assert!(!is_former_name(&db, &former));
    }

    #[test]
    fn a_kept_id_may_name_a_node() {
        assert_eq!(parse_kept_id("kept-5"), Some((5, None)));
        assert_eq!(parse_kept_id(&kept_id_on("kept-5", "a")), Some((5, Some("a"))));
        assert_eq!(parse_kept_id("5@a"), None);
    }

    #[test]
    fn a_time_never_splits_a_run() {
        let snapshot = |seconds, run| StoredSnapshot {
            time: Timestamp::from_unix(seconds, 5),
            tags: vec![run_tag(run)],
            ..Default::default()
        };
        let (db, files) = (
            [snapshot(10, "a"), snapshot(50, "b")],
            [snapshot(20, "a"), snapshot(60, "b")],
        );
        let all: Vec<_> = db.iter().chain(&files).collect();
        let runs = [9, 10, 49, 50]
            .map(|at| newest_at(&files, &all, Timestamp::from_unix(at, 0)).and_then(StoredSnapshot::run));
        assert_eq!(runs, [None, Some("a"), Some("a"), Some("b")]);
    }

    #[test]
    fn a_path_is_found_by_mount_host_or_volume() {
        let items = ["shop_db", "/srv/up"].map(String::from);
        let mounts = [
            ("shop_db", "/data"),
            ("/srv/up/a", "/data/up"),
            ("cache", "/data/cache"),
            ("shop_db", "/x"),
            ("/srv/up", "/x"),
        ]
        .map(|(item, path)| Mount {
            item: item.into(),
            path: path.into(),
            writes: true,
        });
        for (path, expected) in [
            ("/data/f", "shop_db f"),
            ("/data/up/b//c/", "/srv/up a/b/c"),
            ("/srv/up/f", "/srv/up f"),
            ("./shop_db/f", "shop_db f"),
            ("/data", "shop_db "),
            ("/data/cache/f", ""),
            ("/x/f", ""),
            ("f", ""),
        ] {
            let found = locate(path, &items, &mounts).map(|(item, rest)| format!("{item} {rest}"));
            assert_eq!(found.unwrap_or_default(), expected, "{path}");
        }
        assert_eq!(locate("a/f", &items[..1], &mounts).unwrap().1, "a/f");
    }

    #[test]
    fn copies_beside_get_the_names_of_a_second_stack() {
        for (name, as_name, item, expected) in [
            ("shop", "old", "shop_data", "old_data"),
            ("shop_data", "old", "shop_data", "old"),
            ("shop", "old", "/srv/pg data", "old_pg-data"),
            ("shop", "/old/", "/srv/pg", "/old/pg"),
            ("shop", "old", "/srv/db/data", "old_db-data"),
            ("shop", "/old", "/srv/up/data", "/old/up-data"),
        ] {
            let request = RestoreData {
                name: name.into(),
                as_name: as_name.into(),
                ..Default::default()
            };
            let others = ["/srv/pg", "/srv/db/data", "/srv/up/data"];
            assert_eq!(name_beside(&request, "shop", item, &others, false), expected);
            assert!(
                check(&request).is_ok()
                    && check(&RestoreData {
                        discard_live: true,
                        ..request
                    })
                    .is_err()
            );
        }
    }
}
