//! `shoal swarm upgrade`.

use super::hosts;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::confirm_if_interactive;
use anyhow::{Context, Result};
use clap::ArgMatches;
use shoal_api_types::durations;
use shoal_cli_platform::{HOME_VARIABLE, home};
use shoal_cli_provision::Release;
use shoal_cli_provision::upgrade::{self, Options};

const HELP: &str = "\
Saves a backup of the cluster on its managers, then installs the release on one node after the other. Containers keep
running. It stops at the first node that is not healthy afterwards; repeat the command to repair that node and continue.

Without hosts it upgrades all nodes of the current context, at the addresses that `shoal swarm up` recorded. With hosts,
as [USER@]HOST[:PORT], it upgrades only those.

To go back, name the earlier release with --from. That works until the cluster uses a feature which that release lacks.

  shoal swarm upgrade --from ./release
  shoal swarm upgrade --from ./release root@a root@b admin@c";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["swarm", "upgrade"],
        also: &[],
        about: "Upgrade the cluster's nodes over ssh, one at a time",
        args: |c| {
            c.arg(positional("names", "HOST").num_args(1..).required(false))
                .args([hosts::from_arg(), hosts::dry_run_arg(), hosts::yes_arg()])
                .arg(one(
                    "backup-dir",
                    "string",
                    "Keep the backup and its key in this directory (default: on the managers, and the key in ~/.shoal/backups)",
                ))
                .arg(one(
                    "timeout",
                    "duration",
                    "Time for a node to become healthy, or for a move to end (default 5m)",
                ))
                .after_help(HELP)
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let own = home()
        .with_context(|| format!("could not find your home directory: set {HOME_VARIABLE}"))?
        .join(".shoal");
    let timeout = text(m, "timeout").unwrap_or("5m");
    upgrade::run(&Options {
        hosts: hosts::destinations(m)?,
        timeout: durations::parse(timeout)
            .filter(|timeout| timeout.as_secs() > 0)
            .with_context(|| {
                format!("invalid --timeout {timeout:?}: write a duration of 1s or more, such as 10m")
            })?,
        context: &s.client,
        release: Release::open(text(m, "from")).await?,
        is_release_named: text(m, "from").is_some(),
        folder: own.join("upgrades"),
        backup_folder: text(m, "backup-dir").map_or_else(|| own.join("backups"), Into::into),
        is_backup_folder_named: text(m, "backup-dir").is_some(),
        dry_run: on(m, "dry-run"),
        confirm: &|question| {
            if on(m, "yes") {
                Ok(())
            } else {
                confirm_if_interactive(question)
            }
        },
    })
    .await
}
