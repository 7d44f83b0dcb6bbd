//! The leader's loop that applies each revision that has not ended, and forgets removed stacks.

use super::host::{Leader, change_applying};
use super::{record, store};
use crate::manager::Manager;
use futures_util::FutureExt;
use serde::Deserialize;
use shoal_api_types::swarm::{RevisionOutcome, StackChange};
use shoal_node_core_compose::STACK_LABEL;
use shoal_node_core_compose::history::Target;
use shoal_node_stacks::{Applier, Checkpoint, Deploy, Ending, Rollback, api};
use shoal_raft_consensus::State;
use shoal_raft_objects::{Revision, RevisionId};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(2);
/// Each has a thread. Further ones wait.
const APPLYING_MAX: usize = 128;
/// For a client to fetch the output of a revision that has ended. It outlasts the client's retries.
const OUTPUT_TIME: Duration = Duration::from_secs(60);

pub(crate) async fn run(manager: &Arc<Manager>) {
    let (ledger, end) = (&manager.ledger, manager.stop.child_token());
    let _end = end.clone().drop_guard();
    // The previous leader's last revision may not be applied here yet, and the daemon may still be starting.
    while ledger.current().await.is_err() || manager.http().is_err() {
        tokio::time::sleep(api::POLL_INTERVAL).await;
    }
    let mut running: BTreeMap<String, (RevisionId, CancellationToken)> = BTreeMap::new();
    let (mut threads, mut swept) = (JoinSet::new(), Instant::now());
    loop {
        let state = ledger.state();
        let is_applying = |revision: &&Arc<Revision>| revision.outcome == RevisionOutcome::Applying;
        for (id, cancel) in running.values() {
            if state.revision(id).filter(is_applying).is_none() {
                cancel.cancel();
            }
        }
        for revision in state.revisions().iter().filter(is_applying) {
            if running.len() < APPLYING_MAX && !running.contains_key(&revision.stack) {
                let (manager, revision, cancel) = (manager.clone(), revision.clone(), end.child_token());
                running.insert(revision.stack.clone(), (revision.id.clone(), cancel.clone()));
                // Planning a large stack would block a thread of the runtime for too long.
                threads.spawn_blocking(move || {
                    let work = cancel.run_until_cancelled(complete(&manager, &revision));
                    tokio::runtime::Handle::current().block_on(work);
                    revision.stack.clone()
                });
            }
        }
        if swept.elapsed() >= OUTPUT_TIME {
            swept = Instant::now();
            sweep(manager, &state).await;
        }
        drop(state);
        tokio::select! {
            () = manager.stack_submitted.notified() => {}
            Some(Ok(stack)) = threads.join_next() => drop(running.remove(&stack)),
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}

/// A revision that cannot be applied ends as failed, or every later leader would try it again.
async fn complete(manager: &Arc<Manager>, revision: &Revision) {
    let (stack, number) = (&revision.stack, revision.number);
    let applied = AssertUnwindSafe(apply(manager, revision)).catch_unwind().await;
    let applied = applied.unwrap_or_else(|_| Err(anyhow::anyhow!("internal error: see the leader's log")));
    let ending = applied.unwrap_or_else(|error| Ending {
        outcome: RevisionOutcome::Failed,
        changed: revision.changed.clone(),
        failed: Vec::new(),
        awaited: Vec::new(),
        result: Err(format!(
            "could not apply revision {number} of stack {stack}: {}",
            api::message(&error)
        )),
    });
    let finish = |state: &State, _: &Revision| record::finish(state, stack, &ending);
    if change_applying(manager, &revision.id, finish).await {
        tracing::info!(stack, number, outcome = ?ending.outcome, "applied a stack's revision");
    }
}

async fn apply(manager: &Arc<Manager>, revision: &Revision) -> anyhow::Result<Ending> {
    let change: StackChange = serde_json::from_str(&revision.request.0)?;
    let leader = Leader::new(manager, &revision.stack, &change, Some(revision.id.clone()))?;
    resume(&leader.applier(), revision, &change).await
}

/// Applies the revision from its checkpoint. `change` is its request.
pub async fn resume(
    applier: &Applier<'_>,
    revision: &Revision,
    change: &StackChange,
) -> anyhow::Result<Ending> {
    let checkpoint = match revision.checkpoint.0.as_str() {
        "" => Checkpoint::default(),
        text => serde_json::from_str(text)?,
    };
    let target = Target {
        number: revision.restored,
        services: revision.services.clone(),
        ..Target::default()
    };
    let rollback = Rollback {
        target: &target,
        leave_data: &change.leave_data,
        role: change.author.grant.role,
    };
    Ok(
        match change.deploy.as_ref().map(Deploy::deserialize).transpose()? {
            Some(deploy) => applier.deploy(&deploy, &target, checkpoint).await,
            None => applier.roll_back(&rollback, checkpoint).await,
        },
    )
}

/// Drops output that no client waits for, and the revisions of stacks that another client has removed.
async fn sweep(manager: &Manager, state: &State) {
    let now = manager.ledger.now().clock;
    let is_recent = |it: &Arc<Revision>| {
        it.outcome == RevisionOutcome::Applying || now.since(it.meta.changed) < OUTPUT_TIME
    };
    manager
        .stack_outputs
        .retain(|id| state.revision(id).is_some_and(is_recent));
    let removed = |state: &State| {
        let deployed = state
            .services()
            .iter()
            .filter_map(|service| service.spec.labels.get(STACK_LABEL));
        let recent = state
            .revisions()
            .iter()
            .filter(|it| is_recent(it))
            .map(|it| &it.stack);
        let stacks: BTreeSet<&String> = deployed.chain(recent).collect();
        let removed = state.revisions().iter().filter(|it| !stacks.contains(&it.stack));
        removed.map(|it| store::delete(it)).collect::<Vec<_>>()
    };
    if !removed(state).is_empty()
        && let Err(error) = manager.ledger.change(|state| Ok((removed(state), ()))).await
    {
        tracing::warn!(%error, "could not delete the revisions of removed stacks");
    }
}
