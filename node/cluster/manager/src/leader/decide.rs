//! The one loop that decides: what changed → `core/cluster::step` → proposals → what changed.

use super::probes::Probes;
use crate::dispatch::reports::until;
use crate::ids::Ids;
use crate::manager::Manager;
use futures_util::{StreamExt, stream};
use shoal_node_core_cluster::{Decision, Memory, step};
use shoal_node_core_session::Timing;
use shoal_raft_consensus::{Change, ProposeError, State, Watcher};
use shoal_raft_objects::{Now, Proposal, Time, Write};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Everything is looked at anew so often, should ever an event have been missed.
const SCAN_EVERY: Duration = Duration::from_secs(30);
/// The same in a large cluster, for each of its objects.
const SCAN_PER_OBJECT: Duration = Duration::from_millis(3);
/// With more objects a step may take so long that it must not run on a thread of the runtime.
const INLINE_OBJECTS_MAX: usize = 5_000;
/// Proposals of a step that are under way at once. A user's write waits behind no more than these.
const IN_FLIGHT: usize = 4;
/// After a refusal the view is a moment old at most; the pause only keeps a bug from burning a core.
const REFUSED_PAUSE: Duration = Duration::from_millis(5);
/// Between two attempts to get an entry through.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn run(manager: &Manager, probes: &Probes, over: CancellationToken) {
    let consensus = manager.ledger.consensus();
    if !await_earlier_proposals(manager, &over).await {
        return;
    }
    let (_, mut watcher) = consensus.watch();
    let mut memory = manager.heartbeats.take_over(manager.ledger.now().clock);
    let mut scanned = Instant::now();
    loop {
        let (view, now) = catch_up(manager, &mut watcher, &mut memory);
        probes.exchange(&view, &mut memory.liveness, now.clock);
        let step_by = now.clock.after(Timing::of(&view).step_interval());
        let scan_at = scanned + SCAN_EVERY.max(SCAN_PER_OBJECT.mul_f64(objects(&view) as f64));
        let decision;
        (decision, memory) = decide(view, now, memory).await;
        if decision.proposals.is_empty() {
            let wake_at = decision.wake_at.map_or(step_by, |at| at.min(step_by));
            tokio::select! {
                () = over.cancelled() => return,
                changed = watcher.changed() => if !changed { return },
                () = until(&manager.ledger, Some(wake_at.max(soon(manager)))) => {}
                () = manager.heartbeats.judge.notified() => {}
                () = tokio::time::sleep_until(scan_at) => {
                    scanned = Instant::now();
                    memory.rescan();
                }
            }
            continue;
        }
        decision.proposals.iter().for_each(tell_unheard);
        let proposed = stream::iter(decision.proposals).map(|p| async move { consensus.propose(&p).await });
        let mut outcomes = Box::pin(proposed.buffered(IN_FLIGHT).take_until(over.cancelled()));
        let (mut refused, mut unknown) = (false, false);
        while !unknown && let Some(outcome) = outcomes.next().await {
            // Events are kept for a short while only.
            catch_up(manager, &mut watcher, &mut memory);
            match outcome {
                Ok(_) => memory.applied(),
                Err(ProposeError::Refused(refusal)) => {
                    tracing::debug!(%refusal, "scheduling decision was based on stale state; retrying");
                    memory.refused();
                    refused = true;
                }
                Err(error) => {
                    tracing::debug!(%error, "could not commit a scheduling decision");
                    memory.rescan();
                    unknown = true;
                }
            }
        }
        drop(outcomes);
        if over.is_cancelled() || (unknown && !await_earlier_proposals(manager, &over).await) {
            return;
        }
        if refused {
            tokio::time::sleep(REFUSED_PAUSE).await;
        }
    }
}

fn objects(view: &State) -> usize {
    view.tasks().len() + view.nodes().len() + view.services().len()
}

async fn decide(view: State, now: Now, mut memory: Memory) -> (Decision, Memory) {
    let inline = objects(&view) <= INLINE_OBJECTS_MAX;
    let deciding = move || (step(&view, now, &mut memory, &mut Ids), memory);
    let decided = match inline {
        true => std::panic::catch_unwind(std::panic::AssertUnwindSafe(deciding)).ok(),
        false => shoal_node_spawn::spawn_blocking(deciding).await.ok(),
    };
    decided.unwrap_or_else(|| {
        tracing::error!("internal error: panic in the leader's control loop");
        (Decision::default(), Memory::new(now.clock))
    })
}

/// A stop that could not wait for every node is told of: their clients may have been sent to nobody.
fn tell_unheard(proposal: &Proposal) {
    for write in &proposal.writes {
        if let Write::Drained { task, unheard } = write
            && !unheard.is_empty()
        {
            let nodes: Vec<&str> = unheard.iter().map(|id| id.as_str()).collect();
            tracing::warn!(%task, nodes = nodes.join(", "), "stopped a task while the listed nodes may still route requests to it");
        }
    }
}

/// Waits until everything that may have been proposed before is decided: entries of an earlier leader, and proposals of
/// ours whose outcome was not learned. A step that does not see them would decide the same things twice. False if the
/// leadership is over.
async fn await_earlier_proposals(manager: &Manager, over: &CancellationToken) -> bool {
    loop {
        // An empty entry lies behind them all in the log; once it is applied, so is whatever there is of them.
        let empty = Proposal::default();
        tokio::select! {
            biased;
            () = over.cancelled() => return false,
            outcome = manager.ledger.consensus().propose(&empty) => match outcome {
                Ok(_) => return true,
                Err(error) => tracing::debug!(%error, "could not append to the Raft log; retrying"),
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// A wake-up for a moment that has passed must not become a busy loop.
fn soon(manager: &Manager) -> Time {
    manager.ledger.now().clock.after(Duration::from_millis(1))
}

/// Returns a view and the time of a step over it. The memory receives exactly the changes that led to the view.
fn catch_up(manager: &Manager, watcher: &mut Watcher, memory: &mut Memory) -> (State, Now) {
    let (view, changes) = watcher.drain();
    let has_quorum = manager.ledger.consensus().has_quorum();
    let now = manager.ledger.now();
    manager.heartbeats.feed(memory, &view, has_quorum, now.clock);
    changes
        .iter()
        .for_each(|change| observe(memory, change, now.clock));
    (view, now)
}

fn observe(memory: &mut Memory, change: &Change, now: Time) {
    match change {
        Change::Lagged(_) => memory.rescan(),
        Change::Events { events, .. } => {
            for event in events.iter() {
                memory.observe(event, now);
            }
        }
    }
}
