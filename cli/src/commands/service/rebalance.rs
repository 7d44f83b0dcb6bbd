//! `service rebalance`. The leader moves the replicas; this shows the plan and follows the progress.

use super::explain::{POLL_INTERVAL, fetch};
use crate::format::align_to;
use crate::leaf::{Leaf, Session};
use crate::parse::{list, names, on, switch};
use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use shoal_api_types::labels::COMPOSE;
use shoal_api_types::swarm::{RebalancePlan, RebalanceRequest, RebalanceState, Service, ServiceSpec};
use shoal_node_core_host::task::unpublished_ports::IF_SERVER;

const HELP: &str = "\
Without a name, every replicated service is rebalanced, except those of `shoal stack deploy` with one replica
and the order stop-first, which may be unable to run twice. One replica moves at a time, and its new task must be
healthy before the old one stops. Replicas with a local volume or a writable mount never move.
Ctrl-C does not stop the rebalance in progress. A service with the label shoal.rebalance=auto is rebalanced
automatically when a node joins or becomes available again.

Examples:
  shoal service rebalance --dry-run
  shoal service rebalance web worker";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["service", "rebalance"],
        also: &[],
        about: "Spread the replicas of services evenly over the nodes",
        args: |command| {
            names(command, "SERVICE")
                .mut_arg("names", |names| names.required(false))
                .arg(switch("dry-run", "Show the moves and change nothing"))
                .arg(switch("detach", "Do not wait for the moves").short('d'))
                .after_help(HELP)
        },
        run: |s, m| Box::pin(rebalance(s, m)),
    }
}

async fn rebalance(s: &Session, m: &ArgMatches) -> Result<u8> {
    let mut services = list(m, "names");
    let are_named = !services.is_empty();
    let mut singletons: Vec<String> = Vec::new();
    if !are_named {
        let mut all: Vec<Service> = s.client.get("/services").await?;
        all.retain(|service| service.spec.mode.replicated.is_some());
        let single = all.iter().filter(|service| is_singleton(&service.spec));
        singletons.extend(single.map(|service| service.spec.name.clone()));
        services.extend(all.into_iter().map(|service| service.spec.name));
        services.sort();
    }
    let mut request = RebalanceRequest {
        dry_run: on(m, "dry-run"),
        after: Vec::new(),
    };
    let mut code = 0;
    for name in &services {
        let stays = singletons.contains(name);
        request.dry_run = stays || on(m, "dry-run");
        let plan: RebalancePlan = s
            .client
            .submit(&format!("/shoal/services/{name}/rebalance"), &request)
            .await?;
        if !plan.obstacle.is_empty() {
            eprintln!("{name}: cannot be rebalanced: {}", plan.obstacle);
            code = u8::from(are_named && !request.dry_run);
        } else if stays && !plan.moves.is_empty() {
            eprintln!(
                "{name}: not moved, because its only replica is stop-first; if it may run twice for a moment: shoal service rebalance {name}"
            );
        } else if request.dry_run || on(m, "detach") {
            print_plan(name, &plan);
            request.after.extend(plan.moves);
        } else {
            print_plan(name, &plan);
            if !plan.moves.is_empty() {
                follow(s, name).await?;
            }
        }
    }
    Ok(code)
}

/// Whether its updates may be unable to run two tasks at once, as a move would. Outside stacks, stop-first is only the default.
fn is_singleton(spec: &ServiceSpec) -> bool {
    let (mode, update) = (spec.mode.replicated.as_ref(), spec.update_config.as_ref());
    spec.labels.contains_key(COMPOSE)
        && mode.is_some_and(|mode| mode.replicas.unwrap_or(1) == 1)
        && (spec.labels.contains_key(IF_SERVER) || update.is_none_or(|update| update.order != "start-first"))
}

fn print_plan(name: &str, plan: &RebalancePlan) {
    if plan.moves.is_empty() {
        println!("{name}: already balanced");
        return;
    }
    let mut rows = vec!["  REPLICA\tFROM\tTO".to_owned()];
    rows.extend(
        plan.moves
            .iter()
            .map(|one| format!("  {name}.{}\t{}\t{}", one.slot, one.from, one.to)),
    );
    let more = if plan.truncated { "more than " } else { "" };
    print!(
        "{name}: {more}{} to move\n{}",
        plan.moves.len(),
        align_to(0, &rows)
    );
}

async fn follow(s: &Session, name: &str) -> Result<()> {
    let mut shown = String::new();
    loop {
        let status = fetch(s, name).await?.rebalance;
        let status = status.with_context(|| format!("service {name} was replaced during its rebalance"))?;
        match status.state {
            RebalanceState::Stopped => bail!("the rebalance of {name} {}", status.message),
            RebalanceState::Completed => {
                println!("{name}: balanced, {} moved", status.moved);
                return Ok(());
            }
            RebalanceState::Running if status.message == shown => {}
            RebalanceState::Running => println!("{name}: {}", status.message),
        }
        shown = status.message;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_one_replica_that_stops_first_is_a_singleton() {
        for (replicas, order, expected) in [
            (1, "", true),
            (1, "stop-first", true),
            (1, "start-first", false),
            (2, "stop-first", false),
        ] {
            let spec =
                json!({"Mode": {"Replicated": {"Replicas": replicas}}, "UpdateConfig": {"Order": order}});
            let mut spec: ServiceSpec = serde_json::from_value(spec).unwrap();
            assert!(!is_singleton(&spec));
            spec.labels.insert(COMPOSE.into(), "true".into());
            assert_eq!(is_singleton(&spec), expected, "{replicas} {order}");
        }
    }
}
