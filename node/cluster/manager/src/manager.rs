//! A running manager's shared state, and changes of Raft's membership.

use crate::authority;
use crate::autolock::Autolock;
use crate::dispatch::{Examiner, Heartbeats, Reports, Sessions, Tally, Tickets, Witnesses};
use crate::error;
use crate::host::Http;
use crate::images::Resolver;
use crate::ledger::{Ledger, WriteError};
use crate::logbroker::Broker;
use shoal_api_backend::{Class, Duplex, Error, Result};
use shoal_api_wire::membership::ProbeRequest;
use shoal_api_wire::membership::membership_client::MembershipClient;
use shoal_node_core_cluster::roles;
use shoal_node_drivers_certs::{Identity, KnownManagers};
use shoal_node_drivers_plugins::Plugins;
use shoal_raft_consensus::{Member, Peer};
use shoal_raft_objects::node::ManagerStatus;
use shoal_raft_objects::{Node, NodeId, NodeState, RaftId, Refusal, Role, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A candidate must answer the leader's call back within this.
const PROBE_TIMEOUT: Duration = Duration::from_secs(4);

/// Time for a new manager to receive the log before it becomes a voter.
const CATCH_UP: Duration = Duration::from_secs(30);

pub struct Manager {
    pub ledger: Ledger,
    pub autolock: Autolock,
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) calls: parking_lot::Mutex<shoal_node_core_cluster::leader_calls::LeaderCalls>,
    pub(crate) reports: Reports,
    pub(crate) broker: Broker,
    pub(crate) examiner: Examiner,
    pub(crate) witnesses: Witnesses,
    pub(crate) images: Arc<Resolver>,
    pub(crate) moves: crate::move_progress::Progress,
    pub(crate) stack_locks: parking_lot::Mutex<shoal_node_core_cluster::stack_locks::StackLocks>,
    pub(crate) stack_outputs: crate::stack_output::StackOutputs,
    /// Held while a revision gets its number.
    pub(crate) stack_submissions: tokio::sync::Mutex<()>,
    pub(crate) stack_submitted: tokio::sync::Notify,
    pub(crate) tickets: Tickets,
    pub(crate) tally: Arc<Tally>,
    pub(crate) plugins: Plugins,
    pub(crate) stop: CancellationToken,
    pub(crate) http: Arc<OnceLock<Arc<dyn Http>>>,
    pub(crate) loops: TaskTracker,
}

/// A manager that was let in.
pub(crate) struct Admitted {
    pub id: RaftId,
    pub members: Vec<Member>,
}

impl Manager {
    /// Ends all loops and sessions. Raft is left to whoever started it.
    pub async fn stop(&self) {
        self.stop.cancel();
        self.sessions.end_all();
        self.loops.close();
        self.loops.wait().await;
    }

    pub fn http(&self) -> Result<&Arc<dyn Http>> {
        self.http
            .get()
            .ok_or_else(|| Error::unavailable("this daemon's API is not ready yet"))
    }

    /// Serves a connection that the node `origin` has passed on.
    pub fn serve_http(&self, connection: Box<dyn Duplex>, origin: String) {
        match self.http.get() {
            Some(http) => http.serve(connection, origin),
            None => tracing::warn!("received a forwarded connection before the API was ready"),
        }
    }

    /// Whether this manager leads with a quorum, or is in contact with the leader.
    pub fn has_leader(&self) -> bool {
        self.heartbeats.is_led()
    }

    /// Lets the manager `node`, which answers at `addr`, into Raft. On the leader.
    pub(crate) async fn admit(&self, node: &NodeId, addr: &str) -> Result<Admitted> {
        self.probe(node, addr).await?;
        let old = loop {
            let state = self.ledger.current().await?;
            let known = state
                .node(node)
                .filter(|known| known.role == Role::Manager)
                .ok_or_else(|| {
                    let why = format!("node {node} is not a manager of this swarm");
                    error::rpc(Class::Forbidden, "PermissionDenied", why)
                })?;
            // Always a new Raft id: a manager that asks again may have lost what its old one had promised.
            let old = known.manager.as_ref().map(|m| m.raft_id);
            let mut admitted = Node::clone(known);
            let touched = admitted.meta.touched;
            admitted.manager = Some(ManagerStatus {
                raft_id: RaftId(0),
                addr: addr.to_owned(),
            });
            let write = Write::Update {
                object: admitted.into(),
                touched,
            };
            match self.ledger.write(vec![write]).await {
                Ok(_) => break old,
                // Its agent has told of the node meanwhile.
                Err(WriteError::Refused(Refusal::Stale { .. })) => {}
                Err(other) => return Err(other.into()),
            }
        };
        let consensus = self.ledger.consensus();
        let id = self
            .ledger
            .state()
            .node(node)
            .and_then(|n| n.manager.as_ref())
            .map(|m| m.raft_id)
            .ok_or_else(|| Error::system(format!("node {node} was removed while it joined")))?;
        if let Some(old) = old.filter(|old| consensus.members().iter().any(|m| m.peer.id == *old)) {
            consensus
                .remove_manager(old)
                .await
                .map_err(|e| error::membership(&e))?;
        }
        let peer = Peer {
            id,
            node: node.clone(),
            addr: addr.to_owned(),
        };
        consensus
            .add_manager(&peer)
            .await
            .map_err(|e| error::membership(&e))?;
        let promoting = consensus.clone();
        self.loops.spawn(async move {
            // One that takes longer is promoted by the roles' loop once it is there.
            if let Err(error) = promoting.promote_manager(id, CATCH_UP).await {
                tracing::warn!(%error, raft_id = %id, "could not make a new manager a voting Raft member; retrying");
            }
        });
        Ok(Admitted {
            id,
            members: consensus.members(),
        })
    }

    /// Checks that the manager `node` answers at `addr`.
    pub async fn probe(&self, node: &NodeId, addr: &str) -> Result<()> {
        let unreachable = |why: String| {
            let why = format!(
                "could not connect to prospective new cluster member using its advertised address: {why}"
            );
            error::rpc(Class::Unavailable, "Unavailable", why)
        };
        let channel = self
            .ledger
            .peers
            .fresh(addr)
            .map_err(|s| unreachable(s.message().to_owned()))?;
        let mut client = MembershipClient::new(channel);
        let answer = tokio::time::timeout(PROBE_TIMEOUT, client.probe(ProbeRequest {}))
            .await
            .map_err(|_| unreachable(format!("{addr} did not respond")))?
            .map_err(|s| unreachable(format!("{addr}: {}", s.message())))?;
        if answer.into_inner().node_id != node.as_str() {
            return Err(unreachable(format!("{addr} is another node")));
        }
        Ok(())
    }

    /// Takes the manager `node`, which is leaving, out of Raft. On the leader.
    pub async fn dismiss(&self, node: &NodeId) -> Result<()> {
        let state = self.ledger.current().await?;
        let (Some(known), Some(cluster)) = (state.node(node), state.cluster()) else {
            return Ok(());
        };
        let consensus = self.ledger.consensus();
        if let Some(manager) = &known.manager {
            let members = Members(consensus.members());
            if roles::Members::contains(&members, manager.raft_id) {
                if !roles::keeps_quorum(&state, &members, manager.raft_id) {
                    return Err(error::rpc(
                        Class::InvalidParameter,
                        "FailedPrecondition",
                        roles::Refusal::Quorum,
                    ));
                }
                consensus
                    .remove_manager(manager.raft_id)
                    .await
                    .map_err(|e| error::membership(&e))?;
            }
        }
        let mut left = Node::clone(known);
        let touched = left.meta.touched;
        left.role = Role::Worker;
        left.spec.role = Role::Worker;
        left.manager = None;
        left.status.state = NodeState::Down;
        left.status.message = "node left the swarm".into();
        left.status.since = self.ledger.now().clock;
        let writes = vec![
            Write::Update {
                object: left.into(),
                touched,
            },
            Write::Update {
                object: authority::revoke(cluster, known).into(),
                touched: cluster.meta.touched,
            },
        ];
        self.heartbeats.left(node);
        self.ledger.write(writes).await?;
        Ok(())
    }
}

impl KnownManagers for Manager {
    fn is_on_record(&self, identity: &Identity) -> bool {
        let state = self.ledger.state();
        let node = state.node(&identity.node);
        node.is_some_and(|node| authority::is_manager_on_record(node, identity, self.has_leader()))
    }
}

/// What Raft says of its members, for the decisions about roles.
pub struct Members(pub Vec<Member>);

impl roles::Members for Members {
    fn contains(&self, id: RaftId) -> bool {
        self.0.iter().any(|m| m.peer.id == id)
    }

    fn votes(&self, id: RaftId) -> bool {
        self.0.iter().any(|m| m.peer.id == id && m.votes)
    }

    fn is_reachable(&self, id: RaftId) -> bool {
        self.0
            .iter()
            .any(|m| m.peer.id == id && m.reachable == Some(true))
    }

    fn count(&self) -> usize {
        self.0.iter().filter(|m| m.votes).count()
    }
}
