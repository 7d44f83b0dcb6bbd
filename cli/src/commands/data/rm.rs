//! `data rm`.

use super::api::{DATA, explain, name_arg, non_empty};
use crate::commands::shared_args;
use crate::leaf::{Leaf, Session};
use crate::parse::{on, one, required};
use crate::terminal::confirm_if_interactive;
use anyhow::Result;
use clap::ArgMatches;
use shoal_api_types::backup::{KeptCopy, RemoveKept};

const HELP: &str = "\
A restore or a failover keeps the data that it replaces, because that may have writes that exist
nowhere else. This deletes such a version, and frees its space. It deletes neither live data nor
standby copies nor snapshots.

Examples:
  shoal data ls shop
  shoal data rm shop --version kept-1769870000";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["data", "rm"],
        also: &[&["data", "remove"]],
        about: "Delete a kept version",
        args: |c| {
            c.arg(name_arg())
                .arg(
                    non_empty(one("version", "ID", "Kept version, from `shoal data ls NAME`")).required(true),
                )
                .arg(shared_args::yes())
                .after_help(HELP)
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (name, version) = (required(m, "name")?, required(m, "version")?);
    if !on(m, "yes") {
        confirm_if_interactive(&format!(
            "Delete version {version} of {name}? This cannot be undone."
        ))?;
    }
    let request = RemoveKept {
        name: name.into(),
        version: version.into(),
    };
    let removed = s.client.submit(&format!("{DATA}/remove"), &request).await;
    let removed: Vec<KeptCopy> = removed.map_err(|error| explain(error, "shoal volume rm --force"))?;
    for copy in removed {
        println!("Deleted {version} of {} on {}", copy.name, copy.node);
    }
    Ok(0)
}
