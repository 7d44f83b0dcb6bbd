//! `node drain`.

use crate::commands::service::moving;
use crate::format::{Column, Listing};
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Result, bail};
use clap::ArgMatches;
use http::Method;
use serde_json::json;
use shoal_api_client::{Body, query};
use shoal_api_types::swarm::{DrainPlan, MoveStatus};
use shoal_api_types::volume::VolumeListResponse;

const HELP: &str = "\
Without --move-volumes, all data stays on NODE. The replicas of `shoal stack deploy`, the only replica of any stack's
service and those with shoal.volumes.affinity=strict wait for it; others start on other nodes with empty volumes.
With it, each local volume that a service needs moves first, as with `shoal service move`, and the node is drained
only if all of them have moved. After an interruption or a failure, repeat the command.

Examples:
  shoal node drain --dry-run node2
  shoal node drain --move-volumes node2
  shoal node update --availability active node2";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["node", "drain"],
        also: &[],
        about: "Move all tasks off a node, optionally with their volumes",
        args: |c| {
            name(c, "NODE")
                .arg(switch("move-volumes", "Move the local volumes of services first"))
                .arg(moving::force().requires("move-volumes"))
                .arg(switch(
                    "dry-run",
                    "Show what would happen to each replica, and change nothing",
                ))
                .after_help(HELP)
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = required(m, "name")?;
    let node = super::api::resolve_self(s, name).await?;
    if on(m, "dry-run") {
        return preview(s, m, &node).await;
    }
    let path = query(
        &format!("/shoal/nodes/{node}/move-volumes"),
        &[("force", flag(m, "force"))],
    );
    // The node stays active, so that a replica can start there again after a failed move. It may thus get new ones meanwhile.
    let mut may_have_data = m.get_flag("move-volumes");
    while may_have_data {
        let moves: Vec<MoveStatus> = s.client.json(Method::POST, &path, Body::Empty).await?;
        let (count, mut failed) = (moves.len(), 0);
        for status in moves {
            if let Err(error) = moving::finish(s, status).await {
                eprintln!("{}", crate::exit::error_message(&error));
                failed += 1;
            }
        }
        if failed > 0 {
            bail!("node {name} was not drained: {failed} of {count} moves failed");
        }
        may_have_data = count > 0;
    }
    super::api::change(s, &node, |spec| spec["Availability"] = "drain".into()).await?;
    println!("{name}");
    let bound = format!("/shoal/nodes/{node}/bound-replicas");
    match s.client.get::<Vec<String>>(&bound).await {
        Ok(replicas) if replicas.is_empty() => {}
        Ok(replicas) => eprintln!(
            "WARNING: these replicas and jobs wait for their data on the node: {}. \
             `shoal node drain --move-volumes {name}` moves it",
            replicas.join(", ")
        ),
        // An earlier release.
        Err(error) if matches!(error.status(), Some(403 | 404 | 501)) => {}
        Err(error) => eprintln!("WARNING: could not list the replicas that wait for the node: {error}"),
    }
    match named_volumes(s, &node).await {
        Ok(volumes) if volumes.is_empty() => {}
        Ok(volumes) => eprintln!("WARNING: these volumes stay on the node: {}", volumes.join(", ")),
        Err(error) => eprintln!("WARNING: could not list the volumes that stay on the node: {error}"),
    }
    Ok(0)
}

async fn preview(s: &Session, m: &ArgMatches, node: &str) -> Result<u8> {
    let options = [
        ("moveVolumes", flag(m, "move-volumes")),
        ("force", flag(m, "force")),
    ];
    let plan: DrainPlan = s
        .client
        .get(&query(&format!("/shoal/nodes/{node}/drain-plan"), &options))
        .await?;
    if !plan.refusal.is_empty() {
        bail!("the drain would be refused: {}", plan.refusal);
    }
    let rows = plan.replicas.iter().map(|replica| {
        let mut row = json!(replica);
        row["Volumes"] = replica.volumes.join(", ").into();
        row
    });
    let columns = &[
        Column("REPLICA", "Name"),
        Column("OUTCOME", "Outcome"),
        Column("TO", "Target"),
        Column("DATA", "Volumes"),
        Column("REASON", "Reason"),
    ];
    Listing {
        columns,
        id: "Name",
        rows: rows.collect(),
    }
    .print_as("table")
    .map(|()| 0)
}

async fn named_volumes(s: &Session, node: &str) -> Result<Vec<String>> {
    let found: VolumeListResponse = s
        .client
        .get(&filtered("/volumes", &[format!("node={node}")])?)
        .await?;
    let named = found.volumes.into_iter().filter(|volume| {
        volume.driver == "local" && !volume.labels.contains_key("com.docker.volume.anonymous")
    });
    Ok(named.map(|volume| volume.name).collect())
}
