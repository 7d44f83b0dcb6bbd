//! `data ls`.

use super::api::{DATA, explain, name_arg};
use crate::format::{Column, Listing, ago, binary_size, unix_now};
use crate::leaf::{Leaf, Session};
use crate::parse::{on, text};
use anyhow::{Result, ensure};
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_client::query;
use shoal_api_types::backup::{DataList, DataProtection, DataStatus, ListedKind, ListedVersion};
use shoal_api_types::{Timestamp, durations};

const HELP: &str = "\
A stack has data, data has versions, and one version is live. Without NAME, this lists all data,
whether it is protected, and the age of its newest copies. With NAME, it lists each version:

  live       what the services use now
  standby    a recent copy on a second node
  snapshot   a backup at a target; only admins see more than the last one
  kept       what a restore, a failover or a move has replaced

If a node or a target does not respond, the rest is listed with a warning.

Examples:
  shoal data ls
  shoal data ls shop
  shoal data ls --format '{{.Name}} {{.Protection}}'";

const SETS: &[Column] = &[
    Column("NAME", "Name"),
    Column("NODE", "Node"),
    Column("PROTECTION", "Protection"),
    Column("SNAPSHOT", "Snapshot"),
    Column("STANDBY", "Standby"),
    Column("KEPT", "Kept"),
    Column("CONTENTS", "Contents"),
];

const VERSIONS: &[Column] = &[
    Column("NAME", "Name"),
    Column("VERSION", "ID"),
    Column("KIND", "Kind"),
    Column("TIME", "Time"),
    Column("AGE", "Age"),
    Column("LOCATION", "Location"),
    Column("SIZE", "Size"),
    Column("CONTENTS", "Contents"),
];

pub fn leaf() -> Leaf {
    Leaf {
        path: &["data", "ls"],
        also: &[&["data", "list"]],
        about: "List all data and its protection, or the versions of a stack's data",
        args: |c| {
            Listing::unfiltered_args(c)
                .mut_arg("quiet", |arg| arg.help("Print names or version IDs only"))
                .arg(name_arg().required(false))
                .after_help(HELP)
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = text(m, "name");
    let is_table = !on(m, "quiet") && text(m, "format").is_none();
    let list = fetch(s, name)
        .await
        .map_err(|error| explain(error, "shoal backup ls"))?;
    for warning in &list.warnings {
        eprintln!("WARNING: {warning}");
    }
    if let Some(name) = name {
        ensure!(
            !list.sets.is_empty(),
            "found no data of {name}: `shoal data ls` lists all data"
        );
        let rows = list.sets.iter().flat_map(|set| {
            set.versions
                .iter()
                .map(move |version| version_row(set, version, on(m, "no-trunc")))
        });
        Listing::show(m, VERSIONS, "ID", rows.collect())?;
    } else {
        let shown = list.sets.iter().filter(|set| !is_table || !is_empty(set));
        Listing::show(m, SETS, "Name", shown.map(set_row).collect())?;
    }
    if is_table {
        print_notes(&list.sets);
    }
    Ok(0)
}

async fn fetch(s: &Session, name: Option<&str>) -> shoal_api_client::Result<DataList> {
    let Some(name) = name else {
        return s.client.get(DATA).await;
    };
    let name = [("name", name)];
    match s.client.get(&query(&format!("{DATA}/versions"), &name)).await {
        Err(error) if error.status() == Some(403) => {
            let mut list: DataList = s.client.get(&query(DATA, &name)).await?;
            list.warnings
                .push("only the last snapshot is listed: the others need the admin role".into());
            Ok(list)
        }
        result => result,
    }
}

/// Such as a stateless replica whose image has a `VOLUME`.
fn is_empty(set: &DataStatus) -> bool {
    set.protection == DataProtection::Disposable
        && set.contents.is_empty()
        && set
            .versions
            .iter()
            .all(|version| version.kind == ListedKind::Live)
}

fn print_notes(sets: &[DataStatus]) {
    for set in sets {
        for note in &set.notes {
            eprintln!("{}: {note}", set.name);
        }
    }
    let unprotected = sets
        .iter()
        .filter(|set| set.protection == DataProtection::Unprotected);
    let names: Vec<&str> = unprotected.map(|set| set.name.as_str()).collect();
    if !names.is_empty() {
        eprintln!(
            "Unprotected: {}. A default target backs up all data (see `shoal backup target add --help`); label what you can lose \
             shoal.data=disposable.",
            names.join(", ")
        );
    }
}

fn set_row(set: &DataStatus) -> Json {
    let of_kind = |kind: ListedKind| set.versions.iter().filter(move |version| version.kind == kind);
    let newest = |kind: ListedKind| {
        let time = of_kind(kind).find_map(|version| version.time);
        time.map_or("-".into(), |time| ago(time.seconds).to_lowercase())
    };
    json!({
        "Name": set.name, "Stack": set.stack, "Node": set.node, "Members": set.members.join(","),
        "Protection": set.protection.name(), "Targets": set.targets.join(","), "Snapshot": newest(ListedKind::Snapshot),
        "Standby": newest(ListedKind::Standby), "Kept": of_kind(ListedKind::Kept).count(),
        "Contents": set.contents.join(","), "Notes": set.notes.join("; "),
    })
}

fn version_row(set: &DataStatus, version: &ListedVersion, whole_id: bool) -> Json {
    let id = match version.kind {
        ListedKind::Snapshot if !whole_id => format!("{:.8}", version.id),
        _ => version.id.clone(),
    };
    let [time, age] = version.time.map_or(["-".into(), "-".into()], |time| {
        [
            Timestamp::from_unix(time.seconds, 0).to_string(),
            durations::human(unix_now() - time.seconds),
        ]
    });
    json!({
        "ID": id, "Name": set.name, "Stack": set.stack, "Protection": set.protection.name(), "Kind": version.kind.name(),
        "Time": time, "Age": age, "Location": version.location, "Run": version.run, "Contents": version.contents.join(","),
        "Size": version.bytes.map_or("-".into(), |bytes| binary_size(bytes as f64)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_disposable_data_without_contents_is_hidden() {
        let set = |protection, contents: &[&str]| DataStatus {
            protection,
            contents: contents.iter().map(|name| name.to_string()).collect(),
            ..DataStatus::default()
        };
        assert!(is_empty(&set(DataProtection::Disposable, &[])));
        assert!(!is_empty(&set(DataProtection::Disposable, &["cache"])));
        assert!(!is_empty(&set(DataProtection::Unprotected, &[])));
    }
}
