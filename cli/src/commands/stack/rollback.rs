//! `stack rollback`.

use super::console::Console;
use super::lock::Lock;
use super::{api, files, project, revisions};
use crate::leaf::Session;
use crate::parse::{list, on};
use anyhow::{Result, anyhow, ensure};
use clap::ArgMatches;
use shoal_api_types::swarm::StackChange;
use shoal_node_core_compose::history;
use shoal_node_stacks::{Checkpoint, Host, Rollback};

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let stack = project::stack_name(m)?;
    let lock = Lock::take(s, m, &stack, "rollback").await?;
    lock.on_interruption("nothing was changed");
    lock.during(async {
        let console = Console::new(s, &stack, false);
        let change = StackChange {
            to: m.get_one::<u64>("to").copied(),
            leave_data: list(m, "leave-data"),
            ..StackChange::default()
        };
        let summary = match revisions::fetch(s, &stack).await? {
            Some(_) => revisions::apply(&console, m, &lock, change).await?,
            None => Some(apply_here(&console, m, &lock, &change).await?),
        };
        if let Some(summary) = summary.filter(|_| !on(m, "detach")) {
            files::print_warnings(s, &stack).await;
            println!("{summary}");
        }
        Ok(0)
    })
    .await
}

async fn apply_here(
    console: &Console<'_>,
    m: &ArgMatches,
    lock: &Lock,
    change: &StackChange,
) -> Result<String> {
    let (stack, applier) = (console.stack, console.applier(m));
    let live = api::retry(async || console.live().await).await?;
    ensure!(!live.is_empty(), "nothing found in stack: {stack}");
    ensure!(change.to.is_none(), "--to: {}", revisions::NEEDS_UPGRADE);
    let rollback = Rollback {
        target: &history::inferred(&live),
        leave_data: &change.leave_data,
        role: api::retry(async || shoal_node_stacks::api::role(applier.client).await).await?,
    };
    api::retry(async || applier.check_rollback(&rollback).await).await?;
    lock.confirm().await?;
    lock.on_interruption("the rollback may be incomplete: repeat it");
    let ending = applier.roll_back(&rollback, Checkpoint::default()).await;
    ending.result.map_err(|error| anyhow!(error))
}
