//! `node drain`.

use crate::commands::service::moving;
use crate::format::{Column, Listing};
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use crate::terminal::{confirm_if_interactive, is_interactive};
use anyhow::{Result, bail};
use clap::ArgMatches;
use http::Method;
use serde_json::json;
use shoal_api_client::{Body, query};
use shoal_api_types::swarm::{DrainOutcome, DrainPlan, MoveStatus};
use shoal_api_types::volume::VolumeListResponse;

const HELP: &str = "\
The drain is refused if a running replica could start on no other node, unless you pass --allow-downtime.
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
                    "allow-downtime",
                    "Also stop the replicas that can start on no other node",
                ))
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
    let check = async || match on(m, "allow-downtime") {
        true => Ok(()),
        false => refuse_downtime(&plan_with_options(s, m, &node).await?, name),
    };
    check().await?;
    if !on(m, "move-volumes") {
        confirm_leaving_data(s, &node, "Drain").await?;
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
    // The moves take time, and use room on other nodes.
    if on(m, "move-volumes") {
        check().await?;
    }
    // After the drain, the plan soon omits the replicas that have left.
    let plan = plan(s, &node).await?;
    super::api::change(s, &node, |spec| spec["Availability"] = "drain".into()).await?;
    println!("{name}");
    let bound = format!("/shoal/nodes/{node}/bound-replicas");
    let bound = s.client.get::<Vec<String>>(&bound).await;
    if let Some(warning) = warning(&plan, bound.as_deref().unwrap_or_default()) {
        eprintln!("{warning}");
    }
    match bound {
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

fn refuse_downtime(plan: &DrainPlan, node: &str) -> Result<()> {
    let stopping = Vec::from_iter(plan.replicas.iter().filter(|replica| replica.goes_down));
    // The request for the moves reports why they are refused.
    if stopping.is_empty() || !plan.refusal.is_empty() {
        return Ok(());
    }
    let lines = stopping
        .iter()
        .map(|replica| format!("\n    {}: {}", replica.name, replica.reason));
    let remedy = match stopping.iter().any(|replica| !replica.volumes.is_empty()) {
        true => "move their data with --move-volumes, make room on other nodes",
        false => "make room on other nodes, change their constraints",
    };
    bail!(
        "node {node} was not drained, because these replicas would stop and could start on no other node:{}\n    fix: {remedy}, or stop them with --allow-downtime",
        String::from_iter(lines)
    )
}

/// At a terminal, asks before replicas leave their data on the node. They do so alike if it is drained or removed.
pub(super) async fn confirm_leaving_data(s: &Session, node: &str, verb: &str) -> Result<()> {
    if is_docker() || !is_interactive() {
        return Ok(());
    }
    let plan = plan(s, node).await?;
    question(&plan, node, verb).map_or(Ok(()), |question| confirm_if_interactive(&question))
}

async fn plan(s: &Session, node: &str) -> Result<DrainPlan> {
    let path = format!("/shoal/nodes/{}/drain-plan", segment(node)?);
    // An earlier release has no plan, and the command itself reports any other failure.
    Ok(s.client.get::<DrainPlan>(&path).await.unwrap_or_default())
}

/// Names the replicas that stop for another reason than data. `bound` are those that wait for their group's.
fn warning(plan: &DrainPlan, bound: &[String]) -> Option<String> {
    let names: Vec<&str> = plan
        .replicas
        .iter()
        .filter(|replica| replica.outcome == DrainOutcome::Waits)
        .filter(|replica| replica.volumes.is_empty() && !bound.contains(&replica.name))
        .map(|replica| replica.name.as_str())
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "WARNING: these replicas stop, and no other node takes them: {}. `shoal service explain SERVICE` shows why",
            names.join(", ")
        )
    })
}

fn question(plan: &DrainPlan, node: &str, verb: &str) -> Option<String> {
    let names: Vec<&str> = plan
        .replicas
        .iter()
        .filter(|replica| replica.outcome == DrainOutcome::MovesWithoutData)
        .map(|replica| replica.name.as_str())
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "These replicas will run without the data that they have on {node}: {}.\n\
             To keep it, use `shoal node drain --move-volumes {node}`, or `shoal data restore` if the node is lost.\n\
             {verb} {node}?",
            names.join(", ")
        )
    })
}

async fn plan_with_options(s: &Session, m: &ArgMatches, node: &str) -> Result<DrainPlan> {
    let options = [
        ("moveVolumes", flag(m, "move-volumes")),
        ("force", flag(m, "force")),
    ];
    let path = format!("/shoal/nodes/{}/drain-plan", segment(node)?);
    Ok(s.client.get(&query(&path, &options)).await?)
}

async fn preview(s: &Session, m: &ArgMatches, node: &str) -> Result<u8> {
    let plan = plan_with_options(s, m, node).await?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_without_data_that_no_node_takes_is_named() {
        let replicas = json!([
            {"Name": "web.1", "Outcome": "waits"},
            {"Name": "db.1", "Outcome": "waits", "Volumes": ["data"]},
            {"Name": "worker.1", "Outcome": "waits"},
            {"Name": "api.1", "Outcome": "moves"},
        ]);
        let plan: DrainPlan = serde_json::from_value(json!({"Replicas": replicas})).expect("a plan");
        let text = warning(&plan, &["worker.1".into()]).expect("a warning");
        assert!(text.contains("takes them: web.1. "), "{text}");
        assert_eq!(warning(&DrainPlan::default(), &[]), None);
    }

    #[test]
    fn a_drain_that_takes_a_replica_down_is_refused() {
        let check = |goes_down: bool| {
            let replica =
                json!({"Name": "web.1", "Outcome": "waits", "GoesDown": goes_down, "Reason": "no memory"});
            refuse_downtime(
                &serde_json::from_value(json!({"Replicas": [replica]})).expect("a plan"),
                "n2",
            )
        };
        assert!(check(false).is_ok());
        let error = check(true).expect_err("a refusal").to_string();
        assert!(
            error.contains("web.1: no memory\n") && error.ends_with("--allow-downtime"),
            "{error}"
        );
    }

    #[test]
    fn only_replicas_that_leave_their_data_raise_a_question() {
        let ask = |outcome: &str| {
            let replicas =
                json!([{"Name": "web.1", "Outcome": "moves"}, {"Name": "db.1", "Outcome": outcome}]);
            let plan: DrainPlan = serde_json::from_value(json!({"Replicas": replicas})).expect("a plan");
            question(&plan, "n2", "Drain")
        };
        assert_eq!(ask("waits"), None);
        let asked = ask("moves-without-data").expect("a question");
        assert!(
            asked.contains("on n2: db.1.\n") && asked.ends_with("Drain n2?"),
            "{asked}"
        );
    }
}
