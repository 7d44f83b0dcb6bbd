//! `backup repair` and `backup rm`.

use super::jobs::follow;
use crate::commands::shared_args;
use crate::leaf::{Leaf, Session};
use crate::parse::{name, on, required};
use crate::terminal::confirm_if_interactive;
use anyhow::Result;
use clap::ArgMatches;
use shoal_api_client::query;

const REPAIR_HELP: &str = "\
Reads the whole repository, and backs up again to replace what is lost or corrupt. That also heals the older snapshots
that have the same data. Those that still lack data are named and no longer listed; restic can read their remains.

If you can get the missing files back, as from the old versions of a bucket, do that instead.

Examples:
  shoal backup repair shop_db";

const RM_HELP: &str = "\
Deletes all snapshots of a source that `shoal backup ls` shows as inactive, and frees their space. This cannot be undone.

Examples:
  shoal backup rm old_db
  shoal backup rm offsite/shop_db.3";

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["backup", "repair"],
            also: &[],
            about: "Repair the damaged backups of a service, container or stack",
            args: |c| name(c, "NAME").after_help(REPAIR_HELP),
            run: |s, m| Box::pin(run(s, m, "repair")),
        },
        Leaf {
            path: &["backup", "rm"],
            also: &[&["backup", "remove"]],
            about: "Delete the backups of a removed service, container or stack",
            args: |c| name(c, "NAME").arg(shared_args::yes()).after_help(RM_HELP),
            run: |s, m| Box::pin(rm(s, m)),
        },
    ]
}

async fn rm(s: &Session, m: &ArgMatches) -> Result<u8> {
    if !on(m, "yes") {
        let name = required(m, "name")?;
        confirm_if_interactive(&format!("Delete all backups of {name}? This cannot be undone."))?;
    }
    run(s, m, "delete").await
}

async fn run(s: &Session, m: &ArgMatches, verb: &str) -> Result<u8> {
    let path = query(verb, &[("name", required(m, "name")?)]);
    follow(s, &path, ()).await
}
