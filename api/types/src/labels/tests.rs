use super::*;
use std::collections::{BTreeMap, BTreeSet};

const HEADER: &str = "| label | on | values | role | effect |\n|---|---|---|---|---|\n";
const RUN_OPTIONS: &str = "| `shoal.run.OPTION` | a service's containers | | by option | [options of `docker run` for services](../reference/service-options.md) |\n";

fn manual_row(label: &Label) -> String {
    let places = label.places.iter().map(|place| match place {
        Place::Swarm => "the swarm".into(),
        Place::ContainerSpec => "a service's containers".into(),
        other => format!("a {other:?}").to_lowercase(),
    });
    let values = match label.values {
        Values::OneOf(all) => format!("`{}`", all.join("`, `")),
        Values::Count => "a number".into(),
        Values::Duration => "a duration such as `90s`, or `0`".into(),
        Values::Name => "a name".into(),
        Values::Paths => "absolute paths with commas between them".into(),
        Values::Parsed => String::new(),
        Values::StackState => "set by `shoal stack deploy`".into(),
        Values::Internal => "set by Shoal".into(),
    };
    let places = places.collect::<Vec<String>>().join(", ");
    let role = format!("{:?}", label.role).to_lowercase();
    format!(
        "| `{}` | {places} | {values} | {role} | {} |\n",
        label.key, label.description
    )
    .replace("|  |", "| |")
}

#[test]
fn the_manual_is_current() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/labels.md");
    let stored = std::fs::read_to_string(path).unwrap();
    let start = stored.find("| label |").unwrap();
    let end = start + stored[start..].find("\n\n").unwrap() + 1;
    let rows: String = ALL.iter().map(manual_row).collect();
    let page = [&stored[..start], HEADER, &rows, RUN_OPTIONS, &stored[end..]].concat();
    match std::env::var_os("UPDATE_DOCS") {
        Some(_) => std::fs::write(path, page).unwrap(),
        None => assert!(
            stored == page,
            "docs/reference/labels.md is outdated: run this test with UPDATE_DOCS=1"
        ),
    }
}

#[test]
fn each_key_has_one_row() {
    let constants = include_str!("keys.rs")
        .lines()
        .filter(|line| line.starts_with("pub const"));
    let mut keys: BTreeSet<_> = constants.filter_map(|line| line.split('"').nth(1)).collect();
    keys.remove(IPAM_CAPACITY);
    keys.remove(STACK_OWN_ROUTES);
    assert_eq!(keys, ALL.iter().map(|label| label.key).collect());
    assert_eq!(keys.len(), ALL.len());
}

#[test]
fn options_read_wrong_values_as_defaults_and_paths_by_component() {
    let labels = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()))
            .collect()
    };
    let wrong = labels(&[
        (VOLUME_AFFINITY, "Strict"),
        (VOLUME_GROUP, ""),
        (VOLUME_SHARED, "yes"),
    ]);
    assert_eq!(ServiceOptions::of(&wrong), ServiceOptions::default());
    assert!(!ServiceOptions::default().is_shared_path("/mnt"));

    let given = labels(&[
        (VOLUME_AFFINITY, "strict"),
        (VOLUME_SHARED, "true"),
        (SHARED_PATHS, "/a, /mnt/nfs/"),
    ]);
    let options = ServiceOptions::of(&given);
    assert_eq!(
        (options.affinity, options.shared),
        (Affinity::Strict, Shared::All)
    );
    for path in ["/a", "/mnt/nfs", "/mnt/nfs/db"] {
        assert!(options.is_shared_path(path), "{path}");
    }
    for path in ["/mnt", "/mnt/nfs2", "/mnt/nfs/../db", "a"] {
        assert!(!options.is_shared_path(path), "{path}");
    }
}

/// `text` has `KEY=VALUE` without the prefix `shoal.`, with spaces between them.
fn labelled(text: &str) -> BTreeMap<String, String> {
    let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(key, value)| (format!("shoal.{key}"), value.into()))
        .collect()
}

#[test]
fn retention_never_parses_to_keeping_nothing() {
    for (text, meaning) in [
        ("7", "last=7"),
        ("all", "all"),
        ("weekly=4, daily=7", "daily=7,weekly=4"),
    ] {
        assert_eq!(text.parse::<Retention>().unwrap().to_string(), meaning);
    }
    for text in [
        "",
        "0",
        "-1",
        "7d",
        "daily=0",
        "days=7",
        "daily=1,daily=2",
        "7,",
        "7,4",
    ] {
        assert!(text.parse::<Retention>().is_err(), "{text}");
    }
    let manual = Label::named(BACKUP_KEEP).unwrap().description;
    assert!(manual.contains(&Retention::default().to_string()));
}

#[test]
fn protected_data_is_strict_and_the_default_loss_fits_the_interval() {
    for text in ["backup=s3", "volumes.standby=1m"] {
        assert_eq!(ServiceOptions::of(&labelled(text)).affinity, Affinity::Strict);
    }
    for (interval, lease, seconds) in [("1m", "30s", 300), ("1h", "30s", 10_830), ("1s", "1h", 3603)] {
        let text = format!("volumes.failover=auto volumes.standby={interval} node-loss.lease={lease}");
        let options = StandbyOptions::of(&labelled(&text)).unwrap().unwrap();
        assert_eq!(options.auto.unwrap().max_loss.as_secs(), seconds);
    }
}

#[test]
fn wrong_backup_and_standby_labels_are_named() {
    for (text, expected) in [
        ("backup=s3://id:hidden@bucket", "should name a target"),
        ("backup.dump=hidden", "no effect without shoal.backup"),
        ("backup=s3 backup.dump=", "a shell command"),
        ("backup=s3 volumes.max-freeze=0", "from 1ms to 10m"),
        ("volumes.max-freeze=1s", "no effect without"),
        ("volumes.standby=true", "from 1s to 24h"),
        ("volumes.failover=auto", "no effect without shoal.volumes.standby"),
        ("volumes.standby=1m volumes.standby.rate=20", "bytes per second"),
        ("volumes.standby=1m volumes.failover.max-loss=5m", "failover=auto"),
        (
            "volumes.standby=1m volumes.failover=auto volumes.failover.max-loss=90s",
            "plus the lease (30s)",
        ),
    ] {
        let labels = labelled(text);
        let error = BackupOptions::of(&labels)
            .and(StandbyOptions::of(&labels))
            .unwrap_err();
        assert!(
            error.contains(expected) && !error.contains("hidden"),
            "{text}: {error}"
        );
    }
}
