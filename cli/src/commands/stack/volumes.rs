//! Asks the leader where a stack's volumes are, and prints that.

use super::api;
use crate::commands::volume::records;
use crate::exit::error_message;
use crate::leaf::Session;
use crate::parse::{list, on, text};
use anyhow::{Context, Result};
use clap::ArgMatches;
use shoal_api_types::swarm::{CopyState, PlannedVolume, VolumePlanRequest};
use shoal_node_core_compose::{Cluster, Plan, Stack, Target, project_files, volumes};
use shoal_node_stacks::api::plan_volumes;

pub async fn target(s: &Session, m: &ArgMatches, stack: &str) -> Result<Target> {
    let lacks_records = match plan_volumes(&s.client, stack, &VolumePlanRequest::default()).await {
        Err(error) if api::is_unavailable(&error) => true,
        sent => sent.map(|_| false)?,
    };
    Ok(Target {
        data_node: text(m, "data-node").map(str::to_owned),
        connected_node: records::connected_node(s).await?,
        lacks_records,
        leave_data: list(m, "leave-data"),
        sends_ignored: on(m, "send-ignored"),
        only: Vec::new(),
    })
}

/// Adds the leader's refusals and notes to the plan. `reserve` stores the node of each group, unless something is refused.
pub async fn ask(
    s: &Session,
    m: &ArgMatches,
    stack: &Stack,
    plan: &mut Plan<'_>,
    cluster: &Cluster,
    reserve: bool,
) -> Result<Vec<PlannedVolume>> {
    if stack.target.lacks_records {
        return Ok(Vec::new());
    }
    let mut request = volumes::request(stack, plan, cluster);
    request.reserve = reserve && plan.findings.refusals.is_empty();
    // Only by then have the files been sent.
    request.check_files = reserve && !on(m, "skip-conflicting-files");
    let planned = plan_volumes(&s.client, &stack.name, &request).await;
    let planned =
        planned.context("could not check the stack against the cluster, and nothing was changed")?;
    let findings = volumes::findings(plan, &planned);
    plan.findings.refusals.extend(findings.refusals);
    plan.findings.notes.extend(findings.notes);
    Ok(planned.volumes)
}

pub fn print(stack: &Stack, planned: &[PlannedVolume]) {
    for volume in planned {
        println!(
            "{}",
            volumes::line(volume, project_files::seeds(stack, &volume.name))
        );
    }
}

/// The volumes that nodes have named since `planned`. Only a node knows which ones an image declares.
pub async fn print_generated(s: &Session, stack: &Stack, planned: &[PlannedVolume]) {
    if stack.target.lacks_records {
        return;
    }
    let mut all = match records::list(s, "").await {
        Ok(all) => all,
        Err(error) => {
            return eprintln!(
                "note: could not list the stack's volumes: {}",
                error_message(&error.into())
            );
        }
    };
    all.retain(|record| {
        let owner = record.name.split_once('.').map(|(service, _)| service);
        record.state == CopyState::Current
            && stack
                .selected()
                .any(|service| Some(service.spec.name.as_str()) == owner)
            && planned.iter().all(|volume| volume.name != record.name)
    });
    if !all.is_empty() {
        eprintln!(
            "note: a replica waits for the node of its anonymous volumes; if they hold no data, the label \
             shoal.volumes.affinity=none lets it fail over"
        );
    }
    for record in all {
        print(
            stack,
            &[PlannedVolume {
                name: record.name,
                node: record.node,
                new: true,
                ..PlannedVolume::default()
            }],
        );
    }
}
