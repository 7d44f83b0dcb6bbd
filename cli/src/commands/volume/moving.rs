//! `volume move`.

use crate::commands::node::api::resolve_self;
use crate::commands::service::moving;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Context, Result};
use clap::ArgMatches;
use http::Method;
use shoal_api_client::{Body, query};

const HELP: &str = "\
Moves the volume as `shoal service move` does, but needs no running replica: a job, a service that is scaled to 0
or a stack that is deployed later finds the data on TARGET. The services that use the volume move with it, and so
do their other volumes and host folders. `shoal volume where NAME` shows the node that has the current copy.

A host folder is copied to the same path on TARGET, which must have no other files there. Its original stays.

Examples:
  shoal volume move node1/shop_data node2
  shoal volume move node1//srv/shop/uploads node2
  shoal volume move --cancel node1/shop_data";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["volume", "move"],
        also: &[],
        about: "Move a volume, with the services that use it, to another node",
        args: |c| moving::args(name(c, "NODE/VOLUME"), "TARGET").after_help(HELP),
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let copy = required(m, "name")?;
    let (node, name) = copy
        .split_once('/')
        .filter(|(node, name)| !node.is_empty() && !name.is_empty())
        .with_context(|| {
            format!("invalid volume {copy:?}: expected NODE/VOLUME; `shoal volume where` shows the node")
        })?;
    let node = resolve_self(s, node).await?;
    let (method, target) = match text(m, "node") {
        Some(target) => (Method::POST, resolve_self(s, target).await?),
        None => (Method::DELETE, String::new()),
    };
    let parameters = [
        ("name", name.trim_end_matches('/')),
        ("node", &node),
        ("target", &target),
        ("force", flag(m, "force")),
    ];
    let path = query(moving::VOLUME_MOVES, &parameters);
    moving::report(s, m, s.client.json(method, &path, Body::Empty).await?).await
}
