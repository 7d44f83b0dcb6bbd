//! `container move`. The daemon conducts the move; this shows its steps.

use crate::commands::progress;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::Result;
use clap::ArgMatches;
use http::HeaderMap;
use shoal_api_client::{Body, query};

const HELP: &str = "\
Stops the container, copies its image, writable layer, volumes and configuration, starts it on NODE and
removes the original. If a step fails, the original is started again. The container keeps its name and gets
a new ID; its log is not copied. Interrupting this command does not interrupt the move. If a daemon crashes,
the move is completed or rolled back when that daemon restarts.

Examples:
  shoal container move db node2
  shoal container move --keep node2/db node3";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "move"],
        also: &[],
        about: "Move a container with its volumes to another node of the swarm",
        args: |c| {
            name(c, "CONTAINER")
                .arg(positional("node", "NODE"))
                .arg(switch(
                    "keep",
                    "Keep the original container (stopped), with its logs and volumes",
                ))
                .arg(switch(
                    "shared-mounts",
                    "Treat bind mounts, and volumes with a driver or options, as storage shared with NODE; their data is not copied",
                ))
                .after_help(HELP)
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let path = query(
        &format!("/containers/{}/move", object(m, "name")?),
        &[
            ("node", required(m, "node")?),
            ("keep", flag(m, "keep")),
            ("sharedMounts", flag(m, "shared-mounts")),
        ],
    );
    progress::follow(&s.client, &path, Body::Empty, HeaderMap::new(), false).await?;
    Ok(0)
}
