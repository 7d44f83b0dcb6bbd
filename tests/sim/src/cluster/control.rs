//! The leader's loop: asks core what follows, proposes it, and asks again.

use crate::cluster::dispatcher::Dispatcher;
use crate::cluster::runtime::{self, uptime};
use crate::cluster::world::{Ids, World, time};
use shoal_node_core_cluster::{Memory, step};
use shoal_node_core_session::Timing;
use shoal_raft_consensus::{Change, Consensus, ProposeError};
use shoal_raft_objects::{Proposal, codec};
use std::rc::Rc;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(10);

/// Runs for as long as the manager does.
pub async fn run(world: World, dispatcher: Rc<Dispatcher>, mut ids: Ids) {
    let mut leadership = dispatcher.consensus.leadership();
    loop {
        let Ok(term) = leadership.wait_for(|l| l.is_self).await.map(|l| l.term) else {
            return;
        };
        tokio::select! {
            biased;
            _ = leadership.wait_for(|l| !l.is_self || l.term != term) => {}
            () = lead(&world, &dispatcher, &mut ids) => {}
        }
    }
}

async fn lead(world: &World, dispatcher: &Dispatcher, ids: &mut Ids) {
    let (consensus, relay) = (&dispatcher.consensus, &dispatcher.relay);
    await_earlier_proposals(consensus).await;
    let (_, mut watcher) = consensus.watch();
    let mut memory = Memory::take_over(relay.borrow_mut().take_over(uptime()), time());
    loop {
        let (view, changes) = watcher.drain();
        let timing = Timing::of(&view);
        let update = relay.borrow_mut().take_update(consensus.has_quorum(), uptime());
        memory.receive(update, timing, time());
        if memory.has_judged_all(&view) {
            relay.borrow_mut().end_cold_start(uptime());
        }
        for change in changes {
            match change {
                Change::Events { events, .. } => events.iter().for_each(|e| memory.observe(e, time())),
                Change::Lagged(_) => memory.rescan(),
            }
        }
        for node in memory.liveness.suspects(&view, time()) {
            if let Some(responds) = world.borrow().probe(consensus.me().id.0, &node) {
                memory.liveness.probed(&node, responds, time(), time());
            }
        }
        let decision = step(&view, time(), &mut memory, ids);
        if !decision.proposals.is_empty() {
            propose(world, consensus, &decision.proposals, &mut memory).await;
            continue;
        }
        let pause = decision.wake_at.map_or(Duration::MAX, |at| at.since(time()));
        let earliest = runtime::sleep(PAUSE);
        tokio::select! {
            biased;
            _ = watcher.changed() => {}
            () = dispatcher.judge.notified() => {}
            () = runtime::sleep(pause.min(timing.step_interval())) => {}
        }
        earliest.await;
    }
}

async fn propose(world: &World, consensus: &Consensus, proposals: &[Proposal], memory: &mut Memory) {
    let encoded: Vec<_> = proposals
        .iter()
        .map(|p| codec::encode(p).unwrap_or_default())
        .collect();
    world
        .borrow_mut()
        .oracle
        .trace
        .decision(runtime::now(), consensus.me().id.0, &encoded);
    for (proposal, bytes) in proposals.iter().zip(encoded) {
        match consensus.propose(proposal).await {
            Ok(applied) => {
                memory.applied();
                world
                    .borrow_mut()
                    .oracle
                    .acknowledged
                    .insert(applied.index, bytes);
            }
            Err(ProposeError::Refused(_)) => memory.refused(),
            Err(_) => {
                memory.rescan();
                return await_earlier_proposals(consensus).await;
            }
        }
    }
}

/// Proposals whose outcome is unknown come before this one in the log.
async fn await_earlier_proposals(consensus: &Consensus) {
    while consensus.propose(&Proposal::default()).await.is_err() {
        runtime::sleep(PAUSE * 5).await;
    }
}
