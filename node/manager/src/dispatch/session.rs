//! One agent's session: what its node shall have, from this manager's replica; what the agent says, to the leader.

use super::description::Described;
use super::messages;
use super::sessions::{Entry, Out};
use crate::authority::rotation;
use crate::manager::Manager;
use shoal_api_wire::dispatcher::{
    Acked, Alive, Assignments, FromAgent, FromManager, Managers, Peer, Peers, Renew, Welcome, from_agent,
    from_manager,
};
use shoal_api_wire::removed;
use shoal_node_core_cluster::assignments::{self, Set};
use shoal_node_core_cluster::concern::Touched;
use shoal_node_core_cluster::liveness;
use shoal_node_drivers_certs::Identity;
use shoal_raft_consensus::State;
use shoal_raft_objects::{NetworkId, TaskId, TaskStatus, codec};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tonic::{Status, Streaming};

/// An agent has so long to say who it is.
const GREETING: Duration = Duration::from_secs(5);
/// Bytes of assignments in one message, about.
const CHUNK_BYTES: usize = 1 << 20;
/// Changes that come fast wait no longer than this for each other.
const REST_MAX: Duration = Duration::from_millis(100);

/// Assignments that wait for their acknowledgement and are remembered one by one.
const UNACKNOWLEDGED_MAX: usize = 1024;

/// Serves the session until either side ends it.
pub(crate) async fn run(
    manager: Arc<Manager>,
    caller: Identity,
    addr: String,
    mut incoming: Streaming<FromAgent>,
    out: Out,
) {
    let node = caller.node.clone();
    let me = manager.ledger.consensus().me();
    let addr = match me.addr.rsplit_once(':') {
        // It took the short way. The others know this node by the address that it tells them.
        Some((ip, _)) if node == me.node => ip.trim_matches(['[', ']']).to_owned(),
        _ => addr,
    };
    if !manager.heartbeats.is_led() {
        let _ = out
            .send(Err(Status::unavailable(
                "this manager has lost touch with its swarm",
            )))
            .await;
        return;
    }
    let entry = manager.sessions.open(&node, out.clone());
    let mut session = Session {
        manager: manager.clone(),
        caller,
        out,
        sent: Set::default(),
        managers: Managers::default(),
        peers: None,
        greeting: None,
        described: None,
        complete: false,
        renewing: false,
        last_sent: 0,
        unacknowledged: VecDeque::new(),
        acknowledged: 0,
        told: 0,
    };
    let ended = tokio::select! {
        () = manager.stop.cancelled() => Err(Status::unavailable("this manager stops")),
        () = entry.over.cancelled() => Err(Status::unavailable("the session has moved on")),
        ended = session.converse(&mut incoming, &entry, &addr) => ended,
    };
    manager.sessions.close(&node, &entry);
    if let Err(status) = ended {
        tracing::debug!(%node, %status, "session ended");
        // Not awaited: an agent that does not listen is gone.
        let _ = entry.out.try_send(Err(status));
    }
}

struct Session {
    manager: Arc<Manager>,
    caller: Identity,
    out: Out,
    sent: Set,
    managers: Managers,
    peers: Option<Vec<(String, String)>>,
    greeting: Option<Welcome>,
    described: Option<Described>,
    complete: bool,
    renewing: bool,
    /// The number of the last assignments that were sent: the log index they are of, or more, so that each has its own.
    last_sent: u64,
    /// Sent and not acknowledged yet: the number, and the log index.
    unacknowledged: VecDeque<(u64, u64)>,
    /// The log index that the node has acknowledged.
    acknowledged: u64,
    /// What the leader was told last.
    told: u64,
}

impl Session {
    async fn converse(
        &mut self,
        incoming: &mut Streaming<FromAgent>,
        entry: &Entry,
        addr: &str,
    ) -> Result<(), Status> {
        let first = tokio::time::timeout(GREETING, incoming.message())
            .await
            .map_err(|_| Status::deadline_exceeded("no greeting"))??;
        let Some(from_agent::Message::Hello(hello)) = first.and_then(|m| m.message) else {
            return Err(Status::invalid_argument("a session begins with a greeting"));
        };
        self.described(&hello.description, addr)?;
        self.manager.heartbeats.came(&self.caller.node);
        let mut grace = self.update(&Touched::everything(), 0).await?;
        // Whatever happened since is told again.
        entry.unseen.told(self.on());
        entry.wake.notify_one();
        let mut heard = Instant::now();
        // What is made anew for each change takes its time when there is much of it; changes meanwhile are taken together.
        let mut rested = Instant::now();
        let mut due = false;
        loop {
            tokio::select! {
                message = incoming.message() => match message? {
                    None => return Ok(()),
                    Some(message) => {
                        heard = Instant::now();
                        self.hear(message, addr).await?;
                    }
                },
                () = entry.wake.notified(), if !due => match entry.unseen.idle() {
                    Some(index) => self.unconcerned(index),
                    None => due = true,
                },
                () = tokio::time::sleep_until(rested), if due => {
                    due = false;
                    let began = Instant::now();
                    let (touched, seen) = entry.unseen.take();
                    grace = self.update(&touched.unwrap_or_default(), seen).await?;
                    if entry.unseen.told(self.on()) {
                        entry.wake.notify_one();
                    }
                    rested = Instant::now() + (began.elapsed() * 2).min(REST_MAX);
                }
                () = tokio::time::sleep_until(heard + grace) => {
                    return Err(Status::deadline_exceeded("the agent was silent for too long"));
                }
            }
        }
    }

    async fn hear(&mut self, message: FromAgent, addr: &str) -> Result<(), Status> {
        let node = self.caller.node.clone();
        self.manager.heartbeats.heard(&node);
        match message.message {
            Some(from_agent::Message::Heartbeat(_)) => {
                // No answer from a manager that cannot speak for the cluster: the agent shall look for another one.
                if self.manager.heartbeats.is_led() {
                    self.send(from_manager::Message::Alive(Alive {})).await?;
                }
            }
            Some(from_agent::Message::Statuses(statuses)) => {
                for report in statuses.statuses {
                    let status: TaskStatus =
                        codec::decode(&report.status).map_err(|e| Status::invalid_argument(e.to_string()))?;
                    let task = TaskId::from(report.task_id);
                    self.manager
                        .reports
                        .offer(&self.manager.ledger, &node, &task, status);
                }
                let sequence = statuses.sequence;
                self.send(from_manager::Message::Acked(Acked { sequence }))
                    .await?;
            }
            Some(from_agent::Message::Describe(describe)) => self.described(&describe.description, addr)?,
            Some(from_agent::Message::Applied(applied)) => {
                let is_acknowledged = |sent: &&(u64, u64)| sent.0 <= applied.index;
                let count = self.unacknowledged.iter().take_while(is_acknowledged).count();
                for (_, index) in self.unacknowledged.drain(..count) {
                    self.acknowledged = self.acknowledged.max(index);
                }
                self.tell_acknowledged();
            }
            Some(from_agent::Message::Findings(findings)) => self.manager.examiner.found(&node, findings),
            Some(from_agent::Message::Goodbye(_)) => self.manager.heartbeats.left(&node),
            Some(from_agent::Message::Hello(_)) | None => {}
        }
        Ok(())
    }

    /// Nothing up to this index concerns the node.
    fn unconcerned(&mut self, index: u64) {
        if self.complete {
            self.sent.index = self.sent.index.max(index);
            self.tell_acknowledged();
        }
    }

    /// The networks that the node was told of.
    fn on(&self) -> BTreeSet<NetworkId> {
        self.sent.networks()
    }

    /// Sends whatever differs from what was sent before, as far as it was touched up to log index `seen`. Answers the grace that
    /// holds now.
    async fn update(&mut self, touched: &Touched, seen: u64) -> Result<Duration, Status> {
        let state = self.manager.ledger.state();
        let grace = liveness::grace(&state);
        let Some(node) = state.node(&self.caller.node) else {
            // A replica that lags behind may not know it yet; one that did know it says that it was removed.
            if self.complete {
                return Err(removed::status(self.caller.node.as_str()));
            }
            return Err(Status::unavailable("this manager does not know the node yet"));
        };
        let greeting = messages::welcome(&state, grace);
        let mut outdated = node.role != self.caller.role;
        if self.greeting.as_ref() != Some(&greeting) {
            // The roots are part of the greeting, so they can only have changed with it.
            if let (Some(cluster), Some(described)) = (state.cluster(), &self.described) {
                outdated |= rotation::is_behind(&cluster.ca, &described.description);
            }
            self.send(from_manager::Message::Welcome(greeting.clone()))
                .await?;
            self.greeting = Some(greeting);
        }
        let managers = messages::manager_list(&state);
        if managers != self.managers {
            self.send(from_manager::Message::Managers(managers.clone()))
                .await?;
            self.managers = managers;
        }
        // Before the tasks, which may need their images from them.
        let peers: Vec<_> = (state.nodes().iter())
            .filter_map(|n| Some((n.id.to_string(), n.images_peer()?.to_owned())))
            .collect();
        if self.peers.as_ref() != Some(&peers) {
            let list = peers.iter().map(|(node_id, addr)| Peer {
                node_id: node_id.clone(),
                addr: addr.clone(),
            });
            let list = Peers {
                peers: list.collect(),
            };
            self.send(from_manager::Message::Peers(list)).await?;
            self.peers = Some(peers);
        }
        if outdated && !self.renewing {
            self.renewing = true;
            self.send(from_manager::Message::Renew(Renew {})).await?;
        }
        if !self.complete {
            let set = assignments::of_node(&state, &self.caller.node);
            self.assign(set.complete(), set.index, true).await?;
            self.complete = true;
            self.sent = set;
            return Ok(grace);
        }
        let changes = assignments::renew(&state, &self.caller.node, &mut self.sent, touched, seen);
        if !changes.is_empty() {
            self.assign(changes, self.sent.index, false).await?;
        }
        self.tell_acknowledged();
        Ok(grace)
    }

    /// A node that has carried out all that was sent to it knows the networks as they are in the state that was looked at
    /// last: nothing in between concerned it.
    fn tell_acknowledged(&mut self) {
        let index = match self.unacknowledged.is_empty() {
            true => self.sent.index,
            false => self.acknowledged,
        };
        if index > self.told {
            self.told = index;
            self.manager.heartbeats.networks_applied(&self.caller.node, index);
        }
    }

    async fn assign(
        &mut self,
        changes: Vec<assignments::Change>,
        index: u64,
        complete: bool,
    ) -> Result<(), Status> {
        self.last_sent = index.max(self.last_sent + 1);
        self.unacknowledged.push_back((self.last_sent, index));
        if self.unacknowledged.len() > UNACKNOWLEDGED_MAX {
            // Later ones speak for it.
            self.unacknowledged.pop_front();
        }
        let index = self.last_sent;
        let mut chunk = Vec::new();
        let mut bytes = 0;
        for change in changes {
            let (change, size) = messages::assignment(change)?;
            if bytes + size > CHUNK_BYTES && !chunk.is_empty() {
                let part = Assignments {
                    complete,
                    last: false,
                    index,
                    changes: std::mem::take(&mut chunk),
                };
                self.send(from_manager::Message::Assignments(part)).await?;
                bytes = 0;
            }
            bytes += size;
            chunk.push(change);
        }
        let last = Assignments {
            complete,
            last: true,
            index,
            changes: chunk,
        };
        self.send(from_manager::Message::Assignments(last)).await
    }

    async fn send(&self, message: from_manager::Message) -> Result<(), Status> {
        let message = FromManager {
            message: Some(message),
        };
        self.out
            .send(Ok(message))
            .await
            .map_err(|_| Status::cancelled("the agent is gone"))
    }

    fn described(&mut self, description: &[u8], addr: &str) -> Result<(), Status> {
        self.described = Some(Described::new(
            &self.manager,
            &self.caller.node,
            description,
            addr,
        )?);
        Ok(())
    }
}

pub(crate) fn managers(state: &State) -> Vec<(String, String)> {
    let managers = state
        .nodes()
        .iter()
        .filter_map(|n| Some((n.id.to_string(), n.manager.as_ref()?.addr.clone())));
    managers.collect()
}
