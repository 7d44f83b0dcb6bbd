//! Probes the hosts of silent nodes on the data path, to tell a silent daemon from a dead host.

use crate::manager::Manager;
use parking_lot::Mutex;
use shoal_node_core_cluster::host_probes::Round;
use shoal_node_core_cluster::liveness::{Memory, Timing};
use shoal_raft_consensus::State;
use shoal_raft_objects::{NodeId, Time};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Connects the probes with the control loop, which owns the liveness memory.
#[derive(Default)]
pub(super) struct Probes {
    /// A request for the suspects. Listing them reads all nodes, so it is not done in every step.
    request: Mutex<Option<oneshot::Sender<(Vec<NodeId>, Time)>>>,
    /// Of one round at most, since the next one waits for the control loop.
    results: Mutex<Vec<(NodeId, bool, Time, Time)>>,
    stalled: Mutex<Vec<NodeId>>,
}

impl Probes {
    /// Hands over the results, and takes the suspects. The control loop calls it before each step.
    pub fn exchange(&self, view: &State, liveness: &mut Memory, now: Time) {
        for (node, responds, suspected, at) in self.results.lock().drain(..) {
            liveness.probed(&node, responds, suspected, at);
        }
        for node in self.stalled.lock().drain(..) {
            liveness.stalled(&node);
        }
        if let Some(request) = self.request.lock().take() {
            let _ = request.send((liveness.suspects(view, now), now));
        }
    }

    /// Runs until it is dropped.
    pub async fn run(&self, manager: &Manager) {
        for number in 0..usize::MAX {
            let began = Instant::now();
            if manager.ledger.state().nodes().len() > 1 {
                self.run_round(manager, number).await;
            }
            let interval = Timing::of(&manager.ledger.state()).probe_interval();
            tokio::time::sleep_until(began + interval).await;
        }
    }

    async fn run_round(&self, manager: &Manager, number: usize) {
        let (request, suspects) = oneshot::channel();
        *self.request.lock() = Some(request);
        manager.heartbeats.judge.notify_one();
        let Ok((suspects, suspected)) = suspects.await else {
            return;
        };
        let state = manager.ledger.state();
        let round = Round::of_suspects(&state, &manager.ledger.consensus().me().node, &suspects, number);
        let report = |node: &NodeId, responds: bool| {
            tracing::debug!(%node, responds, "probed the host of a silent node");
            self.results
                .lock()
                .push((node.clone(), responds, suspected, manager.ledger.now().clock));
        };
        let report_stall = |node: &NodeId, _| self.stalled.lock().push(node.clone());
        let (stalls, limit) = (round.for_stalls(&state), Timing::of(&state).probe_interval());
        tokio::join!(
            manager.witnesses.probe(&round, limit, report),
            manager.witnesses.probe(&stalls, limit, report_stall)
        );
    }
}
