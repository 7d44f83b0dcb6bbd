//! `backup ls`, and the description of a source that `status` and `service explain` share.

use super::api::{self, BACKUPS};
use crate::format::{Column, Listing, ago, binary_size, created_at, unix_now};
use crate::leaf::{Leaf, Session};
use crate::parse::{on, text};
use anyhow::Result;
use clap::{Arg, ArgMatches};
use serde_json::json;
use shoal_api_client::query;
use shoal_api_types::backup::{SnapshotSummary, SourceKind, SourceStatus};
use shoal_api_types::durations;
use shoal_node_core_backup::history::has_only_former_data;

/// As restic shows them.
const SHORT_ID_CHARS: usize = 8;

const HELP: &str = "\
Without NAME, lists what is backed up, with the age of its last good backup. With the name of a replica, service,
container or stack, or `cluster`, lists its complete snapshots at the target.

Examples:
  shoal backup ls
  shoal backup ls shop_db
  shoal backup ls --format '{{.Name}} {{.LastGoodAt}}'";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["backup", "ls"],
        also: &[&["backup", "list"]],
        about: "List what is backed up, or the snapshots of one source",
        args: |c| {
            Listing::unfiltered_args(c)
                .mut_arg("quiet", |arg| arg.help("Print names or snapshot IDs only"))
                .arg(Arg::new("name").value_name("NAME"))
                .after_help(HELP)
        },
        run: |s, m| match text(m, "name") {
            Some(name) => Box::pin(snapshots(s, m, name)),
            None => Box::pin(sources(s, m)),
        },
    }
}

pub fn last_good(status: &SourceStatus) -> String {
    let last = status.source.last.as_ref();
    last.map_or("never".into(), |last| ago(last.time.seconds).to_lowercase())
}

pub fn next(status: &SourceStatus) -> String {
    match status.next.map(|next| next.seconds - unix_now()) {
        None => "none".into(),
        Some(..=0) => "now".into(),
        Some(wait) => format!("in {}", durations::human(wait).to_lowercase()),
    }
}

pub fn state(status: &SourceStatus) -> &'static str {
    let source = &status.source;
    let states = [
        (source.awaits_restore, "not restored"),
        (!source.active, "inactive"),
        (source.awaits_approval(), "needs approval"),
        (status.paused.is_some(), "paused"),
        (source.failure.is_some(), "failed"),
        (source.check_failure.is_some(), "check failed"),
        (status.overdue, "overdue"),
        (source.last.is_none() || has_only_former_data(source), "pending"),
        (!source.omissions().is_empty(), "partial"),
    ];
    let found = states.into_iter().find(|(holds, _)| *holds);
    found.map_or("ok", |(_, state)| state)
}

/// Its failures, and the data that it leaves out.
pub fn notes(status: &SourceStatus) -> Vec<String> {
    let source = &status.source;
    let failures = [
        ("backup", &source.failure),
        ("check", &source.check_failure),
        ("removal of old backups", &source.retention_failure),
    ];
    let failures = failures.into_iter().filter_map(|(what, failure)| {
        let failure = failure.as_ref()?;
        let why = match failure.message.as_str() {
            "" => "`shoal status` has the cause",
            message => message,
        };
        // A dump command writes part of the message.
        let why = why.replace(char::is_control, " ");
        Some(format!(
            "the last {what} failed {}: {why}",
            ago(failure.time.seconds).to_lowercase()
        ))
    });
    let skipped = source
        .omissions()
        .into_iter()
        .map(|what| format!("not backed up: {what}"));
    let command = format!("shoal backup approve {}/{}", source.target, source.name);
    let approval = source
        .awaits_approval()
        .then(|| format!("not backed up until an admin runs `{command}`"));
    failures.chain(approval).chain(skipped).collect()
}

fn contents(dump: bool, volumes: &[String]) -> String {
    if dump { "(dump)".into() } else { volumes.join(",") }
}

async fn sources(s: &Session, m: &ArgMatches) -> Result<u8> {
    let columns = &[
        Column("NAME", "Name"),
        Column("TARGET", "Target"),
        Column("NODE", "Node"),
        Column("LAST GOOD", "LastGood"),
        Column("SIZE", "Size"),
        Column("NEXT", "Next"),
        Column("STATE", "State"),
        Column("CONTENTS", "Contents"),
    ];
    let all = api::sources(s).await?;
    let rows = all.iter().map(|status| {
        let (source, subject, last) = (&status.source, &status.source.subject, status.source.last.as_ref());
        let contents = match subject.kind {
            SourceKind::Cluster => "(state)".into(),
            _ => contents(subject.dump, &subject.volumes),
        };
        json!({
            "Name": source.name, "Target": source.target, "Node": subject.node, "Stack": subject.stack,
            "Repository": source.repository, "Schedule": subject.schedule, "Keep": subject.keep,
            "LastGood": last_good(status), "LastGoodAt": last.map_or(json!(""), |last| json!(last.time)),
            "Snapshot": last.map_or("", |last| &last.snapshot),
            "Size": last.map(|last| binary_size(last.bytes as f64)).unwrap_or_default(),
            "Frozen": last.map(|last| format!("{}ms", last.frozen_ms)).unwrap_or_default(),
            "Next": next(status), "State": state(status), "Contents": contents, "Notes": notes(status).join("; "),
        })
    });
    Listing::show(m, columns, "Name", rows.collect())?;
    if on(m, "quiet") || text(m, "format").is_some() {
        return Ok(0);
    }
    if all.is_empty() {
        eprintln!("Nothing is backed up. To begin, see: shoal backup target add --help");
    }
    for status in all.iter().filter(|status| status.source.active) {
        for note in notes(status) {
            eprintln!("WARNING: {}: {note}", status.source.name);
        }
    }
    Ok(0)
}

async fn snapshots(s: &Session, m: &ArgMatches, name: &str) -> Result<u8> {
    let columns = &[
        Column("SNAPSHOT", "ID"),
        Column("NAME", "Name"),
        Column("TARGET", "Target"),
        Column("TIME", "CreatedAt"),
        Column("AGE", "Age"),
        Column("SIZE", "Size"),
        Column("CONTENTS", "Contents"),
    ];
    let path = query(&format!("{BACKUPS}/snapshots"), &[("name", name)]);
    let all: Vec<SnapshotSummary> = s.client.get(&path).await?;
    let rows = all.iter().map(|snapshot| {
        let short = snapshot.id.get(..SHORT_ID_CHARS).filter(|_| !on(m, "no-trunc"));
        json!({
            "ID": short.unwrap_or(&snapshot.id), "Name": snapshot.source, "Target": snapshot.target,
            "CreatedAt": created_at(snapshot.time.seconds), "Age": durations::human(unix_now() - snapshot.time.seconds),
            "Size": binary_size(snapshot.bytes as f64), "Contents": contents(snapshot.dump, &snapshot.volumes),
        })
    });
    Listing::show(m, columns, "ID", rows.collect())
}
