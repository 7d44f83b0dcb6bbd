//! Finds managers that do not respond at the address that this node has for them.
//!
//! ```text
//! last address, host name, announcement on the link,  ─▶ candidate ─▶ mutual TLS shows ─▶ hint for Raft and the agent
//! a manager that calls, what another manager knows                    the node's key       ─▶ the leader records it
//! ```
//! Only managers that this node knows by id are sought, and only while it misses them. No address is guessed. The same search
//! tells a returning manager that the swarm was recovered without it.

mod link;
mod locate;

use super::membership::Membership;
use crate::relocation::{ip_of, translated};
use link::{Announcement, Link};
use shoal_api_wire::membership::LocateResponse;
use shoal_node_agent::ManagerPeer;
use shoal_node_core_cluster::liveness;
use shoal_node_manager::Manager;
use shoal_node_manager::serve::{Candidate, Sighting};
use shoal_raft_consensus::epoch;
use shoal_raft_objects::{ClusterId, NodeId, NodeState, RaftId};
use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

const TICK: Duration = Duration::from_secs(1);
/// A search has a round on each of its first ticks, and later on every fifth.
const EAGER_TICKS: u64 = 10;
const TICKS_PER_ROUND: u64 = 5;
/// Host names are tried less often: a name server that does not answer blocks a thread for each.
const TICKS_PER_LOOKUP: u64 = 10;
/// About so many workers of a cluster ask in one round. The others receive the same announcements.
const SEEKERS_MAX: u64 = 50;
/// A manager answers those that seek at most so often.
const ANNOUNCE_EVERY: Duration = Duration::from_millis(250);
/// Candidates tried in one tick.
const CANDIDATES_MAX: usize = 32;

struct Search {
    membership: Arc<Membership>,
    /// Open on a manager, and on a worker while it seeks.
    link: Option<Link>,
    /// The managers that were missing at the last tick, and for how many ticks some have been.
    missing: Vec<ManagerPeer>,
    ticks: u64,
    tried: BTreeSet<Candidate>,
    calls: JoinSet<Option<(Candidate, LocateResponse)>>,
    announced: Option<Instant>,
    /// The last manager of a later epoch that was logged.
    reported: Option<NodeId>,
    /// The address that an admin has reported for this node.
    expected: Option<String>,
}

/// Runs until the membership stops.
pub(super) async fn run(membership: Arc<Membership>) {
    let cluster = membership.credentials.identity().cluster;
    let mut callers = membership.callers.subscribe();
    // A worker usually has its session before the first tick. A manager must learn of a recovery before it leads.
    let first = membership.manager().map_or(TICK, |_| Duration::ZERO);
    let mut ticks = tokio::time::interval_at(Instant::now() + first, TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut search = Search {
        membership: membership.clone(),
        link: None,
        missing: Vec::new(),
        ticks: 0,
        tried: BTreeSet::new(),
        calls: JoinSet::new(),
        announced: None,
        reported: None,
        expected: None,
    };
    loop {
        tokio::select! {
            () = membership.stop.cancelled() => return,
            _ = ticks.tick() => search.tick().await,
            caller = callers.recv() => if let Ok(caller) = caller {
                search.on_sighting(caller).await;
            },
            announcement = receive(search.link.as_ref(), &cluster) => match announcement {
                Ok(announcement) => search.on_announcement(announcement).await,
                Err(_) => search.link = None,
            },
            Some(call) = search.calls.join_next() => if let Ok(Some((candidate, response))) = call {
                search.found(candidate, response).await;
            },
        }
    }
}

async fn receive(link: Option<&Link>, cluster: &ClusterId) -> io::Result<Announcement> {
    match link {
        Some(link) => link.receive(cluster).await,
        None => std::future::pending().await,
    }
}

impl Search {
    async fn tick(&mut self) {
        self.tried.clear();
        self.missing = missing(&self.membership);
        self.keep_link();
        if self.missing.is_empty() {
            self.ticks = 0;
            return;
        }
        self.ticks += 1;
        if !self.has_turn() {
            return;
        }
        if self.ticks <= EAGER_TICKS || self.ticks.is_multiple_of(TICKS_PER_ROUND) {
            self.announce(true).await;
            for ManagerPeer { node, addr, .. } in self.missing.clone() {
                self.call(Candidate { node, addr });
            }
        }
        // From the third tick on: an election is over before it.
        if self.ticks % TICKS_PER_LOOKUP == 3 {
            let named: Vec<_> = self.missing.iter().filter_map(by_name).collect();
            named.into_iter().for_each(|candidate| self.call(candidate));
        }
    }

    fn has_turn(&self) -> bool {
        let nodes = self.membership.agent().map_or(0, |agent| agent.cluster().nodes);
        self.membership.manager().is_some() || rand::random_range(0..=nodes) <= SEEKERS_MAX
    }

    /// Keeps the socket on the link of the advertised address while it is needed.
    fn keep_link(&mut self) {
        let saved = self.membership.saved();
        let needed = saved.raft_id.is_some() || !self.missing.is_empty();
        let ip = ip_of(&saved.advertise_addr).filter(|ip| needed && saved.interfaces.contains_key(ip));
        if self.link.as_ref().map(|link| link.net.addr()) != ip {
            self.link = ip.map_or(Ok(None), Link::open).unwrap_or_else(|error| {
                tracing::debug!(%error, "could not listen for node announcements on the local network");
                None
            });
        }
    }

    /// The address that this node advertises, while it is a manager.
    fn own(&self) -> Option<String> {
        let manager = self.membership.manager()?;
        Some(manager.ledger.consensus().me().addr.clone())
    }

    async fn announce(&mut self, seeking: bool) {
        let Some(link) = &self.link else { return };
        let me = self.membership.credentials.identity();
        let agent = self.membership.agent();
        let boot = agent.as_ref().map_or("", |agent| agent.boot());
        let manager = self.membership.manager();
        if manager.is_some_and(|manager| !liveness::may_announce(&manager.ledger.state(), &me.node, boot)) {
            return;
        }
        let announcement = Announcement {
            cluster: me.cluster,
            seeking,
            manager: self.own().and_then(|addr| Some((me.node, addr.parse().ok()?))),
        };
        self.announced = Some(Instant::now());
        if let Err(error) = link.send(&announcement).await {
            tracing::debug!(%error, "could not announce this node on the local network");
            // The interface may have been recreated.
            self.link = None;
        }
    }

    async fn on_announcement(&mut self, announcement: Announcement) {
        if announcement.seeking
            && self.own().is_some()
            && self.announced.is_none_or(|at| at.elapsed() >= ANNOUNCE_EVERY)
        {
            self.announce(false).await;
        }
        if let Some((node, addr)) = announcement.manager {
            let addr = addr.to_string();
            self.try_new(Candidate { node, addr });
        }
    }

    async fn on_sighting(&mut self, sighting: Sighting) {
        let me = self.membership.credentials.identity().node;
        match sighting {
            Sighting::Reported(own) if own.node == me => self.expected = Some(own.addr),
            Sighting::Reported(other) => self.try_new(other),
            Sighting::Dialed { addr, by_manager } => {
                let is_cut_off = self.ticks > EAGER_TICKS
                    && self
                        .membership
                        .manager()
                        .is_some_and(|own| !own.has_leader() || is_unreached(&own));
                // A worker alone must not choose a manager's address.
                if self.expected.take_if(|expected| *expected == addr).is_some() || (by_manager && is_cut_off)
                {
                    self.advertise_behind_nat(&addr).await;
                }
            }
        }
    }

    async fn advertise_behind_nat(&mut self, addr: &str) {
        let mut saved = self.membership.saved();
        if let Some(IpAddr::V4(ip)) = ip_of(addr)
            && let Some(new) = translated(&saved, ip)
            && let Some(parts) = self.membership.parts.upgrade()
        {
            saved.advertise_addr = new;
            if let Err(error) = self.membership.relocate(&parts, saved).await {
                tracing::warn!(%error, "could not save this host's new address");
            }
        }
    }

    /// Calls the candidate if it is another address of a missing manager.
    fn try_new(&mut self, candidate: Candidate) {
        let is_new = |known: &ManagerPeer| known.node == candidate.node && known.addr != candidate.addr;
        if self.missing.iter().any(is_new) {
            self.call(candidate);
        }
    }

    fn call(&mut self, candidate: Candidate) {
        if self.tried.len() < CANDIDATES_MAX && self.tried.insert(candidate.clone()) {
            let (credentials, own) = (self.membership.credentials.clone(), self.own());
            self.calls
                .spawn(locate::locate(credentials, candidate, own.unwrap_or_default()));
        }
    }

    async fn found(&mut self, found: Candidate, response: LocateResponse) {
        let Some(known) = self.missing.iter().find(|m| m.node == found.node).cloned() else {
            return;
        };
        let theirs = epoch::of(RaftId(response.raft_id));
        let ours = self.membership.saved().raft_id.map_or(theirs, epoch::of);
        if theirs < ours {
            return;
        }
        let advertised = response.managers.get(found.node.as_str()) == Some(&found.addr);
        for (node, addr) in response.managers {
            let node = node.into();
            self.try_new(Candidate { node, addr });
        }
        // It was reached by another name. All nodes must use the address that it advertises, which is being tried now.
        if !advertised && found.addr != known.addr {
            return;
        }
        if theirs == ours {
            self.membership
                .peers
                .hints
                .set(&found.node, &known.addr, &found.addr);
        } else if !self.yields_to(&found, &known).await {
            return;
        }
        if let Some(agent) = self.membership.agent() {
            agent.found_manager(&found.node, &found.addr);
        }
    }

    /// Another manager has recovered the swarm without this one, which stops being a manager unless that is in doubt.
    async fn yields_to(&mut self, found: &Candidate, known: &ManagerPeer) -> bool {
        let (node, addr) = (&found.node, &found.addr);
        // At another address it may be a copy of that manager's disk, for which no working swarm is given up.
        let led = self.membership.manager().is_some_and(|m| m.has_leader());
        if *addr != known.addr && (led || self.ticks < EAGER_TICKS) {
            if led && self.reported.replace(node.clone()).as_ref() != Some(node) {
                tracing::error!(%node, addr, "another manager ran --force-new-cluster, so two clusters are running: choose one to discard and run \"docker swarm leave --force\" on its managers");
            }
            return false;
        }
        tracing::warn!(%node, addr, "another manager ran --force-new-cluster; this node joins the new cluster as a worker");
        if let Some(parts) = self.membership.parts.upgrade()
            && let Err(error) = self.membership.demote(&parts).await
        {
            tracing::error!(%error, "could not demote this node to a worker");
        }
        true
    }
}

/// The managers that this node needs and cannot reach.
fn missing(membership: &Membership) -> Vec<ManagerPeer> {
    let Some(manager) = membership.manager() else {
        let me = membership.credentials.identity().node;
        let agent = membership.agent().filter(|agent| !*agent.connected().borrow());
        let mut known = agent.map(|agent| agent.managers()).unwrap_or_default();
        known.retain(|manager| !manager.node.is_empty() && manager.node != me);
        return known;
    };
    let (state, led) = (manager.ledger.state(), manager.has_leader());
    let members = manager.ledger.consensus().members().into_iter();
    // A follower is in contact with the leader only, which looks for the others.
    let (me, calls_all) = (membership.credentials.identity().node, is_unreached(&manager));
    let silent =
        members.filter(|member| !member.reachable.unwrap_or(led) || (calls_all && member.peer.node != me));
    let named = silent.map(|member| {
        let node = state.node(&member.peer.node);
        ManagerPeer {
            hostname: node.map(|n| n.description.hostname.clone()).unwrap_or_default(),
            node: member.peer.node,
            addr: member.peer.addr,
        }
    });
    named.collect()
}

/// Whether no other manager has a session. A manager that has lost its address behind NAT can still win an election.
fn is_unreached(manager: &Manager) -> bool {
    let (state, consensus) = (manager.ledger.state(), manager.ledger.consensus());
    consensus.members().iter().all(|member| {
        let node = state.node(&member.peer.node);
        member.peer.node == consensus.me().node
            || node.is_some_and(|node| node.status.state == NodeState::Down)
    })
}

/// The manager's host name with its port. A manager on loopback is on this host, and no name server is asked for it.
fn by_name(manager: &ManagerPeer) -> Option<Candidate> {
    let addr: std::net::SocketAddr = manager.addr.parse().ok()?;
    (!manager.hostname.is_empty() && !addr.ip().is_loopback()).then(|| Candidate {
        node: manager.node.clone(),
        addr: format!("{}:{}", manager.hostname, addr.port()),
    })
}
