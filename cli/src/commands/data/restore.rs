//! `data restore`. The daemon conducts the restore; this previews it, requests it and shows its progress.

use super::api::{DATA, explain, name_arg, non_empty};
use super::time;
use crate::commands::backup::jobs::follow_job;
use crate::commands::image::archive::download;
use crate::commands::node::api::resolve_self;
use crate::commands::shared_args;
use crate::format::unix_now;
use crate::leaf::{Leaf, Session};
use crate::parse::{on, one, switch, text};
use crate::terminal::{confirm_if_interactive, is_interactive};
use anyhow::Result;
use clap::{Arg, ArgMatches, Command};
use shoal_api_client::query;
use shoal_api_types::backup::RestoreData;
use shoal_cli_platform::file::Access;

const HELP: &str = "\
Makes another version of the data live: by default the newest snapshot. If the live data is lost,
a newer standby copy or the newer data of a node before a failover takes its place. The daemon
fetches the version while the services run, stops them, switches and starts them. It keeps the data
that it replaces, and prints the command that goes back. An interruption ends the restore only
before it has stopped a service or begun a promotion. At a terminal, it shows the plan and asks
first.

--as and -o leave the live data and the services alone. A dump is not loaded for you: the command
prints the steps, in which --version empty replaces the directory PATH with an empty one.

Examples:
  shoal data restore shop                              # the whole stack
  shoal data restore shop_db --at 2h                   # one service, at least two hours ago
  shoal data restore shop --version kept-1769870000    # undoes a restore
  shoal data restore shop_web /uploads/logo.png        # one file
  shoal data restore shop --at yesterday --as old      # a copy: shop_data becomes old_data
  shoal data restore shop_uploads -o uploads.tar";

const LOST: &str = "the connection to the daemon or its leader ended, so the result is unknown: `shoal status` names a restore that \
                    is unfinished, and after a finished one `shoal data ls NAME` has a new kept version";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["data", "restore"],
        also: &[],
        about: "Make an earlier version of data live, or fetch a copy of it",
        args,
        run: |s, m| {
            Box::pin(async move {
                run(s, m)
                    .await
                    .map_err(|error| explain(error, "shoal backup restore"))
            })
        },
    }
}

fn args(command: Command) -> Command {
    let path = "Only this file or directory: its path in the container, on the host or in the volume";
    let at =
        "Use the newest snapshot up to this time: 90m, 2d, yesterday, 2026-01-31 or 2026-01-31T14:30 (UTC)";
    let beside =
        "Restore beside the live data: for this stack, as this volume or into this folder of the node";
    let node = "Node that gets the data (default: the one that has it, or else a suitable one)";
    let output = "Write the dump, the file or a tar archive to this file, or with - to standard output";
    let discard =
        "If the disk cannot hold both: verify the snapshot, and delete the live data before the download";
    let values = [
        Arg::new("path").value_name("PATH").help(path),
        one("at", "TIME", at).conflicts_with("version"),
        one("version", "ID", "Use this version, from `shoal data ls NAME`"),
        one("as", "NAME", beside).conflicts_with("discard-live"),
        one("node", "string", node),
        one("output", "FILE", output).short('o').conflicts_with_all([
            "as",
            "node",
            "discard-live",
            "dry-run",
        ]),
    ];
    let cancel = switch(
        "cancel",
        "Give up an unfinished restore; its services stay stopped if data may have changed",
    );
    command
        .arg(name_arg())
        .args(values.map(non_empty))
        .arg(switch("discard-live", discard))
        .arg(switch("dry-run", "Only show what would be restored and stopped"))
        .arg(cancel.conflicts_with_all([
            "path",
            "at",
            "version",
            "as",
            "node",
            "output",
            "discard-live",
            "dry-run",
        ]))
        .arg(shared_args::yes())
        .after_help(HELP)
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let [name, path, version, as_name, node] =
        ["name", "path", "version", "as", "node"].map(|id| text(m, id).unwrap_or_default());
    let at = text(m, "at").map(|at| time::parse(at, unix_now())).transpose()?;
    if let Some(output) = text(m, "output") {
        let at = at.map(|at| at.seconds.to_string()).unwrap_or_default();
        let choice = [
            ("name", name),
            ("path", path),
            ("version", version),
            ("at", at.as_str()),
        ];
        let file = Some(output).filter(|output| *output != "-");
        return download(
            s,
            &query(&format!("{DATA}/content"), &choice),
            file,
            Access::Private,
        )
        .await;
    }
    let request = RestoreData {
        name: name.into(),
        path: path.into(),
        at,
        version: version.into(),
        as_name: as_name.into(),
        node: resolve_self(s, node).await?,
        discard_live: on(m, "discard-live"),
        cancel: on(m, "cancel"),
        dry_run: on(m, "dry-run"),
    };
    let route = format!("{DATA}/restore");
    let replaces = as_name.is_empty() && !request.cancel && !request.dry_run;
    if replaces && !on(m, "yes") && is_interactive() {
        let preview = RestoreData {
            dry_run: true,
            ..request.clone()
        };
        follow_job(
            s,
            &route,
            preview,
            "the connection ended, and nothing was changed",
        )
        .await?;
        confirm_if_interactive(match request.discard_live {
            true => "The live data will be DELETED. Restore?",
            false => "If there is live data, it will be kept. Restore?",
        })?;
    }
    let before = std::env::current_dir().ok();
    let result = follow_job(s, &route, request, LOST).await;
    if let Some(before) = before
        && std::env::current_dir().ok().as_ref() != Some(&before)
    {
        eprintln!(
            "WARNING: your working directory was replaced, and your shell is still in the old one: run `cd {}`",
            before.display()
        );
    }
    result
}
