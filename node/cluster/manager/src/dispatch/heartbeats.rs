//! Runs the [`Relay`], which takes agents' heartbeats to the leader, on this manager's clock and connections.

use super::Sessions;
use crate::clock::uptime;
use crate::ledger::Ledger;
use parking_lot::Mutex;
use shoal_api_wire::membership::HeardRequest;
use shoal_node_core_cluster::Memory;
use shoal_node_core_session::Timing;
use shoal_node_core_session::relay::{End, Outcome, Relay, Report, Signal, Ticket};
use shoal_raft_consensus::{Peer, State};
use shoal_raft_objects::{NodeId, Time};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

#[derive(Default)]
pub(crate) struct Heartbeats {
    relay: Mutex<Relay>,
    delivered: watch::Sender<Ticket>,
    /// There is something to report.
    news: Notify,
    /// Begins a round at once.
    urgent: Notify,
    /// Wakes the leader's loop.
    pub judge: Notify,
}

impl Heartbeats {
    pub fn heard(&self, node: &NodeId) {
        self.relay.lock().record(node, Signal::Alive, uptime());
        self.news.notify_one();
    }

    /// Waits until the leader has the signal. False if it could not be reached in time, or if this replica is too old.
    pub async fn deliver(&self, node: &NodeId, signal: Signal) -> bool {
        let ticket = self.relay.lock().submit(node, signal, uptime());
        self.hurry();
        let mut delivered = self.delivered.subscribe();
        timeout(
            self.timing().report_timeout(),
            delivered.wait_for(|last| *last >= ticket),
        )
        .await
        .is_ok()
    }

    /// The node's agent said good-bye.
    pub fn left(&self, node: &NodeId) {
        self.relay.lock().record(node, Signal::Left, uptime());
        self.hurry();
    }

    /// The node knows the networks as they are at this log index. Tasks may wait to be stopped for it.
    pub fn networks_applied(&self, node: &NodeId, index: u64) {
        self.relay.lock().record_networks_applied(node, index);
        self.news.notify_one();
    }

    /// Reports at once, because the leader waits for it.
    pub fn hurry(&self) {
        self.urgent.notify_one();
    }

    /// See [`Relay::is_led`].
    pub fn is_led(&self) -> bool {
        self.relay.lock().is_led(uptime())
    }

    pub fn leader_index(&self) -> u64 {
        self.relay.lock().leader_index()
    }

    pub fn timing(&self) -> Timing {
        self.relay.lock().timing()
    }

    /// Runs rounds until `stop`.
    pub async fn run(&self, ledger: Ledger, sessions: &Sessions, stop: CancellationToken) {
        let mut leadership = ledger.leadership();
        while let Some(end) = stop.run_until_cancelled(self.round(&ledger, sessions)).await {
            match end {
                End::None => {}
                End::Own => sessions.end(&ledger.consensus().me().node),
                End::All => sessions.end_all(),
            }
            let delivered = self.relay.lock().delivered();
            self.delivered.send_replace(delivered);
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.pause() => {}
                () = self.urgent.notified() => {}
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn pause(&self) {
        let pause = self.relay.lock().pause(uptime());
        let earliest = Instant::now() + pause.min;
        let _ = timeout(pause.max, self.news.notified()).await;
        tokio::time::sleep_until(earliest).await;
    }

    async fn round(&self, ledger: &Ledger, sessions: &Sessions) -> End {
        let (consensus, mut leadership) = (ledger.consensus(), ledger.leadership());
        let (timing, current) = (
            Timing::of(&ledger.state()),
            leadership.borrow_and_update().clone(),
        );
        self.relay.lock().configure(timing, consensus.disk_allowance());
        if current.is_self {
            let (has_quorum, state) = (consensus.has_quorum(), ledger.state());
            let end = self
                .relay
                .lock()
                .lead_round(has_quorum, state.applied(), uptime());
            self.wake_leader(&state);
            return end;
        }
        let report = self.relay.lock().begin_round(uptime());
        let outcome = match current.leader.filter(|leader| leader.id != consensus.me().id) {
            None => Outcome::Failed,
            Some(leader) => tokio::select! {
                sent = timeout(timing.report_timeout(), send(ledger, sessions, leader, report)) => sent.unwrap_or(Outcome::TimedOut),
                _ = leadership.changed() => Outcome::Failed,
            },
        };
        let applied = ledger.state().applied();
        self.relay.lock().end_round(outcome, applied, uptime())
    }
}

/// On the leader.
impl Heartbeats {
    pub fn take_over(&self, now: Time) -> Memory {
        Memory::take_over(self.relay.lock().take_over(uptime()), now)
    }

    pub fn is_cold_start(&self) -> bool {
        self.relay.lock().is_cold_start()
    }

    /// On any manager: for how long it has known that each node was heard of or marked down.
    pub fn warm_for(&self) -> std::time::Duration {
        self.relay.lock().warm_for(uptime())
    }

    pub fn receive_report(&self, from: &NodeId, request: HeardRequest, state: &State) {
        let ids = |nodes: Vec<String>| nodes.into_iter().map(NodeId::from).collect();
        let networks_applied = request.networks_applied.into_iter();
        let report = Report {
            alive: ids(request.alive),
            restarting: ids(request.restarting),
            left: ids(request.left),
            networks_applied: networks_applied.map(|(id, index)| (id.into(), index)).collect(),
            out_of_contact: request.out_of_contact,
        };
        self.relay.lock().receive_report(from, report, uptime());
        self.wake_leader(state);
    }

    /// Moves everything that was received into `memory`, for a step at `now`.
    pub fn feed(&self, memory: &mut Memory, view: &State, has_quorum: bool, now: Time) {
        let update = self.relay.lock().take_update(has_quorum, uptime());
        memory.receive(update, Timing::of(view), now);
        if self.is_cold_start() && memory.has_judged_all(view) {
            self.relay.lock().end_cold_start(uptime());
        }
    }

    fn wake_leader(&self, state: &State) {
        if self.relay.lock().needs_step(state) {
            self.judge.notify_one();
        }
    }
}

/// Sends the report, and ends the sessions of the nodes that were removed.
async fn send(ledger: &Ledger, sessions: &Sessions, leader: Peer, report: Report) -> Outcome {
    let names = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect();
    let networks_applied = report.networks_applied.iter();
    let request = HeardRequest {
        alive: names(&report.alive),
        restarting: names(&report.restarting),
        left: names(&report.left),
        networks_applied: networks_applied
            .map(|(id, index)| (id.to_string(), *index))
            .collect(),
        out_of_contact: report.out_of_contact,
        raft_id: ledger.consensus().me().id.0,
    };
    let sent = ledger.peers.at_leader(&leader.addr, |mut client| {
        let request = request.clone();
        async move { client.heard(request).await }
    });
    match sent.await {
        Ok(response) => {
            for node in response.removed {
                sessions.dismiss(&node.into());
            }
            Outcome::Accepted {
                leader: leader.node,
                applied: response.applied,
                cold_start: response.cold_start,
            }
        }
        Err(status) => {
            let refused = status.code() == tonic::Code::PermissionDenied;
            // A connection that works is kept, also after a timeout: a new one may wait behind thousands of agents' handshakes.
            if refused || std::error::Error::source(&status).is_some() {
                ledger.peers.forget(&leader.addr);
            }
            if refused {
                Outcome::Refused
            } else {
                Outcome::Failed
            }
        }
    }
}
