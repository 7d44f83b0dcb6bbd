//! `service promote`. The leader conducts the promotion; this shows what it would lose, requests it and follows it.

use super::explain::POLL_INTERVAL;
use super::{moving, standby};
use crate::commands::shared_args;
use crate::commands::volume::records;
use crate::format::created_at;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::confirm;
use anyhow::{Context, Result, bail, ensure};
use clap::ArgMatches;
use shoal_api_types::swarm::{
    CopyState, PromoteRequest, PromoteResponse, ServiceExplanation, StandbyState, StandbyStatus,
};
use std::time::{Duration, Instant};

/// Covers an election or a daemon's restart.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(60);
/// From the change of the owner, so it includes a database's recovery.
const START_TIMEOUT: Duration = Duration::from_secs(300);

const HELP: &str = "\
Shows the age of the copy and asks before it switches. If the replica's node is healthy, the replica moves with all
its writes. Otherwise it starts on the copy, without the writes since then; the old node keeps its data, locked.
The services of its group switch too. Interrupting this command does not interrupt the promotion.

A node that is down may only be cut off. Unless the service has shoal.volumes.failover=auto, the replica then
still runs there: turn that host off first.

Examples:
  shoal service promote --dry-run db
  shoal service promote db.1";

pub fn leaf() -> Leaf {
    Leaf {
        path: &["service", "promote"],
        also: &[],
        about: "Switch a replica to its standby copy",
        args: |c| {
            name(c, "SERVICE[.SLOT]")
                .arg(shared_args::yes())
                .arg(switch("dry-run", "Only show what would be lost"))
                .arg(switch("detach", "Do not wait until the replica runs").short('d'))
                .after_help(HELP)
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let (service, slot) = standby::replica(required(m, "name")?)?;
    let path = format!("/shoal/services/{service}/promote");
    let request = PromoteRequest {
        slot,
        dry_run: true,
        ..PromoteRequest::default()
    };
    let preview: PromoteResponse = s.client.submit(&path, &request).await?;
    print_preview(&preview);
    if on(m, "dry-run") {
        return Ok(0);
    }
    ensure!(
        on(m, "yes") || confirm("Promote the copy?")?,
        "not confirmed, so nothing was changed; in a script, pass --yes"
    );
    let request = PromoteRequest {
        slot,
        dry_run: false,
        epoch: Some(preview.standby.epoch),
        lossless: preview.lossless,
    };
    let started: PromoteResponse = s.client.submit(&path, &request).await?;
    match started.replica_move {
        _ if on(m, "detach") => {
            println!("The promotion has begun. To follow it, run: shoal service explain {service}")
        }
        Some(status) => moving::finish(s, status).await?,
        None => follow(s, &started.standby).await?,
    }
    Ok(0)
}

fn print_preview(preview: &PromoteResponse) {
    let status = &preview.standby;
    let StandbyStatus {
        replica,
        owner,
        standby,
        ..
    } = status;
    if let (Some(point), Some(age)) = (&status.point, standby::age(status)) {
        println!(
            "The copy of {replica} on {standby} is {age} old, from {}.",
            created_at(point.taken_at.seconds)
        );
    }
    match preview.lossless {
        true => println!(
            "{owner} is up and has the data: the replica stops briefly and moves with all its writes."
        ),
        false => println!("The service will LOSE all later writes. Nothing is deleted on {owner}."),
    }
    if !status.companions.is_empty() {
        println!("These switch with it: {}", status.companions.join(", "));
    }
    for warning in &preview.warnings {
        eprintln!("WARNING: {warning}");
    }
}

/// Fails unless the standby of `before` becomes the owner, and the replica no longer waits.
async fn follow(s: &Session, before: &StandbyStatus) -> Result<()> {
    let StandbyStatus {
        replica,
        service,
        standby,
        ..
    } = before;
    let (mut shown, mut promoted) = (String::new(), None);
    loop {
        let found = poll(s, &before.service_id).await?;
        let now = found.standbys.iter().find(|status| status.id == before.id);
        let now = match now {
            Some(now) => now.clone(),
            None => final_status(s, before).await?,
        };
        let waiting = found
            .waiting
            .iter()
            .chain(&found.failed)
            .find(|waiting| waiting.name == *replica);
        let step = match (now.state, waiting) {
            (StandbyState::Fencing | StandbyState::Activating, _) => {
                let problem = now
                    .problem
                    .as_ref()
                    .map(|problem| format!(" ({})", problem.message));
                format!(
                    "{}: {}{}",
                    now.state.name(),
                    now.message,
                    problem.unwrap_or_default()
                )
            }
            _ if now.owner != *standby => bail!(
                "the promotion was called off, and {replica} stays on {}: see `shoal service standby {service}`",
                now.owner
            ),
            (_, Some(waiting)) if waiting.last_error.is_empty() => waiting.reason.clone(),
            (_, Some(waiting)) => format!("{} (last error: {})", waiting.reason, waiting.last_error),
            (_, None) => {
                println!("{replica}: promoted on {standby}");
                return Ok(());
            }
        };
        ensure!(
            now.owner != *standby || promoted.get_or_insert_with(Instant::now).elapsed() < START_TIMEOUT,
            "{replica} was promoted on {standby} but is not running: {step}. See `shoal service explain {service}`"
        );
        if step != shown {
            println!("{replica}: {step}");
            shown = step;
        }
    }
}

/// A service that has lost its label loses its status as soon as a node has the data. The volume's records tell which node.
async fn final_status(s: &Session, before: &StandbyStatus) -> Result<StandbyStatus> {
    let volume = before.volumes.first().context("the standby copy has no volume")?;
    let copies = records::list(s, volume).await?;
    let is_promoted = copies
        .iter()
        .any(|copy| copy.node == before.standby && copy.state == CopyState::Current);
    Ok(StandbyStatus {
        owner: if is_promoted {
            &before.standby
        } else {
            &before.owner
        }
        .clone(),
        state: StandbyState::Pending,
        ..StandbyStatus::default()
    })
}

async fn poll(s: &Session, service: &str) -> Result<ServiceExplanation> {
    let start = Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        match s.client.get(&format!("/services/{service}/explain")).await {
            Err(error)
                if error.status().is_none_or(|code| code >= 500) && start.elapsed() < CONTACT_TIMEOUT => {}
            found => {
                return found
                    .context("could not follow the promotion, which continues; see `shoal service standby`");
            }
        }
    }
}
