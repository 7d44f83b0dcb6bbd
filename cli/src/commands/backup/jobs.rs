//! `backup run`, `restore` and `check`. The leader runs the jobs; this shows their progress.

use super::api::{self, BACKUPS};
use crate::commands::image::archive::download;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Context, Result, bail, ensure};
use clap::{Arg, ArgMatches};
use futures_util::StreamExt;
use http::{HeaderMap, Method};
use shoal_api_client::{Body, query};
use shoal_api_types::backup::{CheckBackups, RestoreBackup, RunBackups};
use shoal_api_types::message::JsonMessage;
use shoal_cli_platform::file::Access;

const RUN_HELP: &str = "\
Backs up the data that a default target or the label shoal.backup=TARGET covers, and then the
cluster's state. Each service is frozen for a moment, and runs during the upload. The exit code is
1 if any backup fails. Interrupting this command does not stop the backups.

Examples:
  shoal backup run
  shoal backup run shop_db";

const RESTORE_HELP: &str = "\
--all restores everything after `shoal backup recover`. For anything else, `shoal data restore` is
simpler: it stops and starts the services itself. With this command, stop them first. A failed
download changes nothing. `shoal backup ls NAME` lists the snapshots. A dump is not loaded for you:
write it to a file with -o.

Examples:
  shoal backup restore --force shop_db
  shoal backup restore --force --snapshot 4f1c09aa shop_db
  shoal backup restore --node node2 shop_db
  shoal backup restore -o shop.sql shop_db
  shoal backup restore --all";

const CHECK_HELP: &str = "\
Verifies the structure of each repository, and reads a sample of its data. The exit code is 1 if
one is damaged or cannot be read.

Examples:
  shoal backup check
  shoal backup check --read-all shop_db";

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["backup", "run"],
            also: &[],
            about: "Back up now, and wait for the result",
            args: |c| {
                let reset = switch(
                    "reset",
                    "Accept volumes that were recreated, or a repository that is gone",
                );
                c.arg(optional_names())
                    .arg(reset.requires("names"))
                    .after_help(RUN_HELP)
            },
            run: |s, m| {
                let request = RunBackups {
                    names: list(m, "names"),
                    reset: on(m, "reset"),
                };
                Box::pin(follow(s, "run", request))
            },
        },
        Leaf {
            path: &["backup", "restore"],
            also: &[],
            about: "Restore volumes from a backup, or fetch a dump",
            args: |c| {
                let all = switch(
                    "all",
                    "Restore everything that waits for its data after `shoal backup recover`",
                );
                let output = one(
                    "output",
                    "string",
                    "Write a dump to this file, or with - to standard output",
                );
                c.arg(
                    Arg::new("name")
                        .value_name("NAME")
                        .required_unless_present("all")
                        .help("A replica, service, container or stack"),
                )
                .arg(all.conflicts_with_all(["name", "snapshot", "force", "output"]))
                .arg(one(
                    "snapshot",
                    "ID",
                    "Snapshot to restore (default: the last good one)",
                ))
                .arg(one(
                    "node",
                    "string",
                    "Node that gets the volumes (default: the one that has them, or else a suitable one)",
                ))
                .arg(
                    switch(
                        "force",
                        "Replace volumes that have files; those are kept for up to 7 days",
                    )
                    .short('f'),
                )
                .arg(output.short('o').conflicts_with_all(["node", "force"]))
                .after_help(RESTORE_HELP)
            },
            run: |s, m| Box::pin(restore(s, m)),
        },
        Leaf {
            path: &["backup", "check"],
            also: &[],
            about: "Verify that the stored backups are intact",
            args: |c| {
                c.arg(optional_names())
                    .arg(switch(
                        "read-all",
                        "Download and verify all data, not only a sample",
                    ))
                    .after_help(CHECK_HELP)
            },
            run: |s, m| {
                let request = CheckBackups {
                    names: list(m, "names"),
                    read_all: on(m, "read-all"),
                };
                Box::pin(follow(s, "check", request))
            },
        },
    ]
}

fn optional_names() -> Arg {
    let help = "Replicas, services, containers or stacks (default: all)";
    Arg::new("names").value_name("NAME").num_args(1..).help(help)
}

async fn restore(s: &Session, m: &ArgMatches) -> Result<u8> {
    // An unset shell variable must not select the newest snapshot.
    ensure!(
        text(m, "snapshot") != Some(""),
        "--snapshot is empty: `shoal backup ls NAME` lists the IDs"
    );
    let [name, snapshot, node] = ["name", "snapshot", "node"].map(|id| text(m, id).unwrap_or_default());
    if let Some(output) = text(m, "output") {
        let path = query(
            &format!("{BACKUPS}/dump"),
            &[("name", name), ("snapshot", snapshot)],
        );
        // A dump holds the whole database.
        let fetched = download(
            s,
            &path,
            Some(output).filter(|output| *output != "-"),
            Access::Private,
        )
        .await;
        return fetched.with_context(|| format!("could not fetch the dump of {name}"));
    }
    let request = RestoreBackup {
        name: name.into(),
        all: on(m, "all"),
        snapshot: snapshot.into(),
        node: crate::commands::node::api::resolve_self(s, node).await?,
        force: on(m, "force"),
    };
    follow(s, "restore", request).await?;
    let sources = api::sources(s).await.unwrap_or_default();
    if on(m, "all") && sources.iter().any(|status| status.paused.is_some()) {
        eprintln!(
            "Backups are paused. Check your data, and unless this is a rehearsal, run: shoal backup resume"
        );
    }
    Ok(0)
}

pub(super) async fn follow(s: &Session, verb: &str, request: impl serde::Serialize) -> Result<u8> {
    const LOST: &str = "the connection to the daemon or its leader ended, so the result is unknown: see `shoal backup ls`, or repeat the command";
    follow_job(s, &format!("{BACKUPS}/{verb}"), request, LOST).await
}

/// Succeeds only after the summary, which is the one message without an id. `lost` is the error for a stream that breaks off.
pub async fn follow_job(
    s: &Session,
    path: &str,
    request: impl serde::Serialize,
    lost: &'static str,
) -> Result<u8> {
    let body = Body::json(&request)?;
    let mut messages = s
        .client
        .lines::<JsonMessage>(Method::POST, path, body, HeaderMap::new())
        .await?;
    let mut is_complete = false;
    while let Some(message) = messages.next().await {
        let message = message.context(lost)?;
        if let Some(error) = message.error_detail {
            bail!("{}", error.message);
        }
        is_complete = message.id.is_empty();
        match message.status.strip_prefix("WARNING: ") {
            _ if is_complete => println!("{}", message.status),
            Some(warning) => eprintln!("WARNING: {}: {warning}", message.id),
            None => println!("{}: {}", message.id, message.status),
        }
    }
    ensure!(is_complete, lost);
    Ok(0)
}
