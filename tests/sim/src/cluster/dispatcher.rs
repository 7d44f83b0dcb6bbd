//! A manager's sessions and reports: the simulated I/O around the product's [`Relay`].

use crate::cluster::network::Network;
use crate::cluster::runtime::{self, uptime};
use crate::cluster::stream::{Stream, transmit};
use crate::cluster::world::{World, time};
use shoal_node_core_cluster::{assignments, reports};
use shoal_node_core_session::Timing;
use shoal_node_core_session::relay::{End, Outcome, Relay, Report, Signal, Ticket};
use shoal_raft_consensus::Consensus;
use shoal_raft_objects::{NodeId, Proposal, TaskId, TaskStatus, Write};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot, watch};

/// Changes within this time are sent to an agent together.
const GATHER: Duration = Duration::from_millis(40);

pub enum FromAgent {
    Heartbeat,
    Statuses(Vec<(TaskId, TaskStatus)>),
    Applied(u64),
    Restarting,
}

pub enum FromManager {
    Welcome(Timing),
    Alive,
    Assignments(assignments::Set),
}

pub struct Dispatcher {
    world: World,
    network: Network,
    pub owner: runtime::Owner,
    pub consensus: Consensus,
    pub relay: RefCell<Relay>,
    /// Wakes the leader's loop.
    pub judge: Notify,
    delivered: watch::Sender<Ticket>,
    news: Notify,
    urgent: Notify,
    /// The last report got no response, so the connection sends nothing before it receives something.
    unacknowledged: Cell<bool>,
    /// A session ends when its entry is dropped.
    sessions: RefCell<BTreeMap<NodeId, oneshot::Sender<()>>>,
}

impl Dispatcher {
    pub fn start(world: &World, owner: runtime::Owner, consensus: Consensus) -> Rc<Self> {
        let dispatcher = Rc::new(Self {
            world: world.clone(),
            network: world.borrow().network.clone(),
            owner,
            consensus,
            relay: RefCell::default(),
            judge: Notify::new(),
            delivered: watch::Sender::default(),
            news: Notify::new(),
            urgent: Notify::new(),
            unacknowledged: Cell::default(),
            sessions: RefCell::default(),
        });
        runtime::spawn_for(owner, dispatcher.clone().run());
        dispatcher
    }

    async fn run(self: Rc<Self>) {
        let mut leadership = self.consensus.leadership();
        loop {
            match self.round().await {
                End::None => {}
                End::Own => drop(self.sessions.borrow_mut().remove(&self.consensus.me().node)),
                End::All => self.sessions.borrow_mut().clear(),
            }
            self.delivered.send_replace(self.relay.borrow().delivered());
            let pause = self.relay.borrow().pause(uptime());
            let paused = async {
                let earliest = runtime::sleep(pause.min);
                runtime::timeout(pause.max, self.news.notified()).await;
                earliest.await;
            };
            tokio::select! {
                biased;
                () = self.urgent.notified() => {}
                changed = leadership.changed() => if changed.is_err() { return },
                () = paused => {}
            }
        }
    }

    async fn round(&self) -> End {
        let (state, mut leadership) = (self.consensus.state(), self.consensus.leadership());
        let (timing, current) = (Timing::of(&state), leadership.borrow_and_update().clone());
        self.relay
            .borrow_mut()
            .configure(timing, self.consensus.disk_allowance());
        if current.is_self {
            self.wake_leader();
            return self.relay.borrow_mut().lead_round(
                self.consensus.has_quorum(),
                state.applied(),
                uptime(),
            );
        }
        let report = self.relay.borrow_mut().begin_round(uptime());
        let outcome = match current
            .leader
            .filter(|leader| leader.id != self.consensus.me().id)
        {
            None => Outcome::Failed,
            Some(leader) => tokio::select! {
                biased;
                sent = runtime::timeout(timing.report_timeout(), self.send(leader.id.0, report)) => sent.unwrap_or(Outcome::TimedOut),
                _ = leadership.changed() => Outcome::Failed,
            },
        };
        self.relay
            .borrow_mut()
            .end_round(outcome, self.consensus.state().applied(), uptime())
    }

    async fn send(&self, to: u64, report: Report) -> Outcome {
        let me = self.consensus.me();
        if self.unacknowledged.replace(true) {
            transmit(&self.network, to, me.id.0).await;
        }
        transmit(&self.network, me.id.0, to).await;
        let leader = self.world.borrow().dispatcher(to);
        let leads = |leader: &Rc<Self>| {
            leader.consensus.leadership().borrow().is_self && leader.relay.borrow().is_led(uptime())
        };
        let outcome = match leader.filter(leads) {
            None => Outcome::Failed,
            Some(leader) if leader.consensus.members().iter().all(|m| m.peer.id != me.id) => Outcome::Refused,
            Some(leader) => {
                leader
                    .relay
                    .borrow_mut()
                    .receive_report(&me.node, report, uptime());
                leader.wake_leader();
                Outcome::Accepted {
                    leader: leader.consensus.me().node.clone(),
                    applied: leader.consensus.state().applied(),
                    cold_start: leader.relay.borrow().is_cold_start(),
                }
            }
        };
        transmit(&self.network, to, me.id.0).await;
        self.unacknowledged.set(false);
        outcome
    }

    fn wake_leader(&self) {
        if self.relay.borrow().needs_step(&self.consensus.state()) {
            self.judge.notify_one();
        }
    }

    async fn deliver(&self, node: &NodeId, signal: Signal) -> bool {
        let ticket = self.relay.borrow_mut().submit(node, signal, uptime());
        self.urgent.notify_one();
        let (mut delivered, timing) = (self.delivered.subscribe(), self.relay.borrow().timing());
        runtime::timeout(
            timing.report_timeout(),
            delivered.wait_for(|last| *last >= ticket),
        )
        .await
        .is_some()
    }

    pub async fn serve(self: Rc<Self>, node: NodeId, mut stream: Stream<FromManager, FromAgent>) {
        if !self.deliver(&node, Signal::Alive).await || stream.incoming.is_closed() {
            return;
        }
        let (entry, ended) = oneshot::channel();
        self.sessions.borrow_mut().insert(node.clone(), entry);
        let (state, mut watcher) = self.consensus.watch();
        let timing = Timing::of(&state);
        let send = |message| drop(stream.out.send(message));
        send(FromManager::Welcome(timing));
        let assign = async {
            loop {
                send(FromManager::Assignments(assignments::of_node(
                    &watcher.drain().0,
                    &node,
                )));
                watcher.changed().await;
                runtime::sleep(GATHER).await;
            }
        };
        let receive = async {
            while let Some(Some(message)) = runtime::timeout(timing.grace, stream.incoming.recv()).await {
                self.relay.borrow_mut().record(&node, Signal::Alive, uptime());
                self.news.notify_one();
                match message {
                    FromAgent::Heartbeat => send(FromManager::Alive),
                    FromAgent::Statuses(statuses) => {
                        runtime::spawn_for(self.owner, self.clone().store(node.clone(), statuses))
                    }
                    FromAgent::Applied(index) => {
                        self.relay.borrow_mut().record_networks_applied(&node, index)
                    }
                    FromAgent::Restarting => {
                        self.deliver(&node, Signal::Restarts).await;
                        return;
                    }
                }
            }
        };
        tokio::select! {
            biased;
            _ = ended => {}
            () = receive => {}
            _ = assign => {}
        }
    }

    /// Tries once. The agent repeats what was not stored.
    async fn store(self: Rc<Self>, node: NodeId, mut statuses: Vec<(TaskId, TaskStatus)>) {
        let Some(leader) = self.consensus.leadership().borrow().leader.clone() else {
            return;
        };
        let state = self.consensus.state();
        statuses.retain(|(task, status)| reports::is_news(&state, &node, task, status));
        if statuses.is_empty()
            || self
                .network
                .carry(self.consensus.me().id.0, leader.id.0)
                .await
                .is_err()
        {
            return;
        }
        let Some(leader) = self.world.borrow().dispatcher(leader.id.0) else {
            return;
        };
        let proposal = Proposal {
            at: time(),
            clock: time(),
            writes: statuses
                .into_iter()
                .map(|(task, status)| Write::Status { task, status })
                .collect(),
        };
        let _ = leader.consensus.propose(&proposal).await;
    }
}
