//! `backup approve`.

use super::api::BACKUPS;
use crate::leaf::{Leaf, Session};
use crate::parse::{list, names};
use anyhow::{Context, Result};
use clap::ArgMatches;
use http::Method;
use shoal_api_client::{Body, query};

const HELP: &str = "\
Old backups are kept after a deployer has lowered shoal.backup.keep or changed the schedule, and after most of the
data has disappeared. `shoal status` reports this. Once you approve, the next backup deletes them.

Without worker forwarding, a label on a worker's own container is only a request, which `shoal backup ls` lists as
\"needs approval\". Once approved, the container gets a repository of its own. The worker then receives that
repository's password and the target's S3 credentials, with which it can delete any backup there unless the bucket
refuses deletion.

Examples:
  shoal backup approve shop_db
  shoal backup approve shop-db-1@node2
  shoal backup approve offsite/shop";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["backup", "approve"],
        also: &[],
        about: "Accept a shorter history, or allow a restricted worker's backups",
        args: |c| names(c, "NAME").after_help(HELP),
        run: |s, m| Box::pin(approve(s, m)),
    }
}

async fn approve(s: &Session, m: &ArgMatches) -> Result<u8> {
    for name in list(m, "names") {
        let path = query(&format!("{BACKUPS}/approve"), &[("name", name.as_str())]);
        let approved = s.client.json(Method::POST, &path, Body::Empty).await;
        let approved: Vec<String> = approved.with_context(|| format!("could not approve {name}"))?;
        match approved.is_empty() {
            true => eprintln!("{name} needs no approval"),
            false => println!("{}", approved.join("\n")),
        }
    }
    Ok(0)
}
