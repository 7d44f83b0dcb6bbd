//! `service explain`: what a service's replicas wait for, and which nodes could take one.

use super::standby;
use crate::commands::backup::ls as backup;
use crate::commands::ingress::routes;
use crate::format::{ago, align_to, binary_size, created_at, render, unix_now};
use crate::leaf::{Leaf, Session};
use crate::parse::{name, required, switch};
use anyhow::Result;
use clap::Arg;
use shoal_api_types::durations;
use shoal_api_types::swarm::{
    DependencyState, DependencyStatus, NodeVerdict, ReplicaCode, ReplicaStatus, ScheduleStatus,
    ServiceExplanation,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// For commands that follow a run or a rebalance.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Of each section, unless `--no-trunc` is given.
const ROWS_MAX: usize = 20;

const HELP: &str = "\
One table lists the replicas that are not running, and what each is waiting for.
Another shows whether one more task would fit on each node and, if not, why.
FREE means not reserved by any task (--reserve-cpu, --reserve-memory); it does not mean idle.
The service's URLs, dependencies, next scheduled run, rebalance status, last backup and standby copy are also shown, if any.

Examples:
  shoal service explain web
  shoal service explain --format json web";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["service", "explain"],
        also: &[],
        about: "Show why tasks of a service are not running, node by node",
        args: |command| {
            let format = Arg::new("format").long("format").value_name("string");
            name(command, "SERVICE")
                .arg(format.help("Format output as 'json' or with a Go template"))
                .arg(switch(
                    "no-trunc",
                    "Show all rows, not only the first 20 of each table",
                ))
                .after_help(HELP)
        },
        run: |s, m| {
            Box::pin(async move {
                let found = fetch(s, required(m, "name")?).await?;
                match m.get_one::<String>("format") {
                    Some(format) => println!("{}", render(format, &serde_json::to_value(found)?)?),
                    None if m.get_flag("no-trunc") => print!("{}", text(&found, usize::MAX)),
                    None => print!("{}", text(&found, ROWS_MAX)),
                }
                Ok(0)
            })
        },
    }
}

pub async fn fetch(s: &Session, service: &str) -> Result<ServiceExplanation> {
    Ok(s.client.get(&format!("/services/{service}/explain")).await?)
}

/// The reason, if a failed dependency holds the service back.
pub(super) fn dependency_failure(found: &ServiceExplanation) -> Option<&str> {
    let has_failed = found
        .dependencies
        .iter()
        .any(|one| one.state == DependencyState::Failed);
    (has_failed && !found.held.is_empty()).then_some(&found.held)
}

pub(super) fn schedule_lines(schedule: &ScheduleStatus) -> String {
    let next = schedule.next_run.map_or("never".into(), |next| {
        let wait = durations::human(next.seconds - unix_now()).to_lowercase();
        format!("in {wait}, at {}", created_at(next.seconds))
    });
    let mut out = format!(
        "schedule {} ({}), next run: {next}\n",
        schedule.expression, schedule.timezone
    );
    if let Some(skipped) = schedule.last_skipped {
        out += &format!(
            "last skipped: {}, because {}\n",
            created_at(skipped.seconds),
            schedule.skip_reason
        );
    }
    out
}

fn text(found: &ServiceExplanation, rows_max: usize) -> String {
    let failed = match found.failed.len() {
        0 => String::new(),
        count => format!(", {count} failed"),
    };
    let mut out = format!(
        "{}: {} running, {} waiting{failed}\n",
        found.name,
        found.running,
        found.waiting.len()
    );
    for image in &found.resolved_image {
        out += &format!(
            "image {}: {}\n",
            found.image,
            super::image_origin::describe(image, true)
        );
    }
    for status in &found.moves {
        out += &format!(
            "move of {} to {}: {}\n",
            status.replica,
            status.target,
            super::moving::describe(status)
        );
    }
    out += &copy_lines(found);
    out.extend(found.schedule.as_ref().map(schedule_lines));
    if let Some(run) = found.runs.last().filter(|_| found.held.is_empty()) {
        out += &format!(
            "run {}, started {}: {}\n",
            run.iteration,
            ago(run.started_at.seconds).to_lowercase(),
            run.state.name()
        );
    }
    if let Some(rebalance) = &found.rebalance {
        out += &format!("rebalance: {} ({} moved)\n", rebalance.message, rebalance.moved);
    }
    if !found.held.is_empty() {
        out += &format!("{}\n", found.held);
    } else if !found.update.is_empty() {
        out += &format!("{}\n", found.update);
    }
    // Release 0.4.0 has only the other two lists.
    let replicas: Vec<&ReplicaStatus> = match found.rollout {
        Some(_) => found
            .replicas
            .iter()
            .filter(|one| !one.reason.is_empty())
            .collect(),
        None => found.waiting.iter().chain(&found.failed).collect(),
    };
    let remedies: BTreeSet<&String> = replicas
        .iter()
        .map(|one| &one.remedy)
        .chain(found.rollout.as_ref().map(|rollout| &rollout.remedy))
        .filter(|remedy| !remedy.is_empty())
        .collect();
    let sections: [(&str, Vec<String>); _] = [
        (routes::HEADER, found.routes.iter().map(routes::row).collect()),
        (
            "DEPENDS ON\tCONDITION\tSTATE",
            found.dependencies.iter().map(dependency_row).collect(),
        ),
        (
            "REPLICA\tSTATE\tCODE\tREASON",
            replicas.iter().copied().map(replica_row).collect(),
        ),
        ("TRY", remedies.into_iter().cloned().collect()),
        (
            "NODE\tTASKS\tFREE CPUS\tFREE MEMORY\tONE MORE FITS",
            found.nodes.iter().map(node_row).collect(),
        ),
        (
            "NOTES",
            [routes::notes(&found.routes), found.notes.clone()].concat(),
        ),
    ];
    for (header, mut rows) in sections.into_iter().filter(|(_, rows)| !rows.is_empty()) {
        let more = rows.len().saturating_sub(rows_max);
        rows.truncate(rows_max);
        rows.insert(0, header.to_owned());
        out += &format!("\n{}", align_to(0, &rows));
        if more > 0 {
            out += &format!("and {more} more (--no-trunc shows all)\n");
        }
    }
    out
}

/// The backups and standby copies.
fn copy_lines(found: &ServiceExplanation) -> String {
    let mut out = String::new();
    for status in &found.backups {
        let (name, target) = (&status.source.name, &status.source.target);
        let (state, last, next) = (
            backup::state(status),
            backup::last_good(status),
            backup::next(status),
        );
        out += &format!("backup of {name} to {target}: {state}, last good: {last}, next: {next}\n");
        out.extend(backup::notes(status).iter().map(|note| format!("  {note}\n")));
    }
    for status in &found.standbys {
        let node = if status.standby.is_empty() {
            "no node"
        } else {
            &status.standby
        };
        let (state, last, failover) = (
            standby::state(status),
            standby::last_good(status),
            standby::failover(status),
        );
        out += &format!(
            "standby of {} on {node}: {state}, last good: {last}, failover: {failover}\n",
            status.replica
        );
        out.extend(standby::notes(status).iter().map(|note| format!("  {note}\n")));
    }
    out
}

fn dependency_row(dependency: &DependencyStatus) -> String {
    let state = match dependency.state {
        DependencyState::Met => "met".to_owned(),
        DependencyState::Waiting => format!("waiting: {}", dependency.reason),
        DependencyState::Failed => format!("failed: {}", dependency.reason),
    };
    format!("{}\t{}\t{state}", dependency.service, dependency.condition)
}

fn replica_row(replica: &ReplicaStatus) -> String {
    let code = match replica.code {
        ReplicaCode::Unknown => "-".into(),
        code => code.to_string(),
    };
    let row = format!("{}\t{}\t{code}\t{}", replica.name, replica.state, replica.reason);
    match replica.last_error.as_str() {
        "" => row,
        error => format!("{row} (last error: {error})"),
    }
}

fn node_row(node: &NodeVerdict) -> String {
    let fits = match node.reasons.as_slice() {
        [] => "yes".to_owned(),
        reasons => format!("no: {}", reasons.join("; ")),
    };
    let cpus = node.unreserved_nano_cpus as f64 / 1e9;
    let memory = binary_size(node.unreserved_memory_bytes as f64);
    format!("{}\t{}\t{cpus}\t{memory}\t{fits}", node.name, node.tasks)
}
