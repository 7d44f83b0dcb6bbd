//! Who the managers are: one change at a time, on the leader, a learner before a voter.
//!
//! A change of the voters is two entries in the log. Between them the old majority and the new one must both agree, so one
//! dead manager can stop all the others. So a change goes on when nobody waits for it any more, and a leader finishes what
//! another one left half done.

use crate::config::Peer;
use crate::error::MembershipError;
use crate::node::{Node, RaftOf};
use crate::reverts::LogRepair;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::membership::{RaftMembership, RaftMembershipEdit};
use openraft::metrics::RaftMetrics;
use openraft::raft::{ClientWriteResponse, Precondition};
use openraft::type_config::AsyncRuntime;
use openraft::{ChangeMembers, EntryPayload, Instant};
use shoal_raft_log::types::{self, TypeConfig};
use shoal_raft_objects::RaftId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A candidate is let in when it lacks no more than this many entries.
const CAUGHT_UP: u64 = 16;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    pub peer: Peer,
    /// Counts for majorities; a member that does not is still catching up.
    pub votes: bool,
    /// Its admission as a voter is complete and committed: the cluster can lose another manager for it.
    pub confirmed: bool,
    pub leads: bool,
    /// Answered within the last two leases, and has the entries that it acknowledged. Only the leader knows of others; elsewhere it is `None`.
    pub reachable: Option<bool>,
    /// Set on the leader if the member's log was reverted.
    pub log_repair: Option<LogRepair>,
}

type Metrics<RT> = RaftMetrics<TypeConfig<RT>>;

pub fn list<RT: AsyncRuntime>(node: &Node<RT>) -> Vec<Member> {
    let metrics = node.raft.metrics().borrow_watched().clone();
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    let committed = metrics.committed_membership_config.get_joint_config();
    metrics
        .membership_config
        .nodes()
        .map(|(id, member)| Member {
            peer: Peer {
                id: RaftId(*id),
                node: member.node.clone(),
                addr: member.addr.clone(),
            },
            votes: voters.contains(id),
            confirmed: !committed.is_empty() && committed.iter().all(|voters| voters.contains(id)),
            leads: metrics.current_leader == Some(*id),
            reachable: reachable(node, &metrics, *id),
            log_repair: node.ask.log_repair(RaftId(*id)),
        })
        .collect()
}

fn reachable<RT: AsyncRuntime>(node: &Node<RT>, metrics: &Metrics<RT>, id: u64) -> Option<bool> {
    if id == metrics.id {
        return Some(true);
    }
    let heartbeats = metrics.heartbeat.as_ref()?;
    let heard = heartbeats.get(&id).copied().flatten();
    let is_intact = matches!(node.ask.log_repair(RaftId(id)), None | Some(LogRepair::Done));
    Some(is_intact && heard.is_some_and(|at| at.elapsed() < node.elections.lease() * 2))
}

/// Finishes a change that was left half done.
pub async fn finish_change<RT: AsyncRuntime>(node: &Node<RT>) -> Result<(), MembershipError> {
    let _one = node.changing.lock().await;
    finished(node).await.map(drop)
}

/// What Raft says once no change is half done. The caller holds the lock.
async fn finished<RT: AsyncRuntime>(node: &Node<RT>) -> Result<Metrics<RT>, MembershipError> {
    let metrics = node.raft.metrics().borrow_watched().clone();
    if metrics.membership_config.get_joint_config().len() < 2 {
        return Ok(metrics);
    }
    // Nobody more: that leaves the second entry.
    change(node, &metrics, ChangeMembers::AddVoterIds(BTreeSet::new())).await?;
    Ok(node.raft.metrics().borrow_watched().clone())
}

pub async fn add<RT: AsyncRuntime>(node: &Node<RT>, peer: &Peer) -> Result<(), MembershipError> {
    let _one = node.changing.lock().await;
    let metrics = finished(node).await?;
    if metrics
        .membership_config
        .get_node(&peer.id.0)
        .is_some_and(|m| m.addr == peer.addr)
    {
        return Ok(());
    }
    let member = types::Member {
        node: peer.node.clone(),
        addr: peer.addr.clone(),
    };
    change(
        node,
        &metrics,
        ChangeMembers::AddNodes(BTreeMap::from([(peer.id.0, member)])),
    )
    .await
}

/// The others reach the member at its new address from now on.
pub async fn set_address<RT: AsyncRuntime>(node: &Node<RT>, peer: &Peer) -> Result<(), MembershipError> {
    let _one = node.changing.lock().await;
    let metrics = finished(node).await?;
    let known = metrics.membership_config.get_node(&peer.id.0);
    if known.is_none_or(|known| known.addr == peer.addr) {
        return Ok(());
    }
    let member = types::Member {
        node: peer.node.clone(),
        addr: peer.addr.clone(),
    };
    let members = ChangeMembers::SetNodes(BTreeMap::from([(peer.id.0, member)]));
    change(node, &metrics, members).await
}

pub async fn promote<RT: AsyncRuntime>(
    node: &Node<RT>,
    id: RaftId,
    within: Duration,
) -> Result<(), MembershipError> {
    let mut watch = node.raft.metrics();
    let caught_up = async {
        loop {
            let metrics = watch.borrow_and_update().clone();
            if !metrics.state.is_leader() {
                return Err(MembershipError::NotLeader { leader: None });
            }
            let matched = metrics
                .replication
                .as_ref()
                .and_then(|r| r.get(&id.0))
                .cloned()
                .flatten();
            if matched.is_some_and(|at| at.index + CAUGHT_UP >= metrics.last_log_index.unwrap_or(0)) {
                return Ok(());
            }
            if watch.changed().await.is_err() {
                return Err(MembershipError::Stopped("raft stopped".into()));
            }
        }
    };
    match RT::timeout(within, caught_up).await {
        Ok(done) => done?,
        Err(_) => return Err(MembershipError::Behind(id)),
    }
    let _one = node.changing.lock().await;
    let metrics = finished(node).await?;
    if metrics.membership_config.voter_ids().any(|voter| voter == id.0) {
        return Ok(());
    }
    change(node, &metrics, ChangeMembers::AddVoterIds(BTreeSet::from([id.0]))).await
}

pub async fn remove<RT: AsyncRuntime>(node: &Node<RT>, id: RaftId) -> Result<(), MembershipError> {
    let _one = node.changing.lock().await;
    let metrics = finished(node).await?;
    if metrics.membership_config.get_node(&id.0).is_none() {
        return Ok(());
    }
    if !metrics.state.is_leader() {
        return Err(MembershipError::NotLeader { leader: None });
    }
    if id == node.me.id {
        return Err(MembershipError::Leads(id));
    }
    let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
    if !voters.contains(&id.0) {
        return change(node, &metrics, ChangeMembers::RemoveNodes(BTreeSet::from([id.0]))).await;
    }
    let remaining = voters.iter().filter(|voter| **voter != id.0);
    let majority = (voters.len() - 1) / 2 + 1;
    let reachable = remaining
        .filter(|voter| reachable(node, &metrics, **voter) == Some(true))
        .count();
    if reachable < majority {
        return Err(MembershipError::WouldLoseQuorum);
    }
    change(
        node,
        &metrics,
        ChangeMembers::RemoveVoters(BTreeSet::from([id.0])),
    )
    .await
}

pub async fn transfer<RT: AsyncRuntime>(
    node: &Node<RT>,
    to: Option<RaftId>,
    within: Duration,
) -> Result<(), MembershipError> {
    let mut watch = node.raft.metrics();
    let metrics = watch.borrow_and_update().clone();
    if !metrics.state.is_leader() {
        return Err(MembershipError::NotLeader { leader: None });
    }
    let furthest = || {
        let replication = metrics.replication.as_ref()?;
        metrics
            .membership_config
            .voter_ids()
            .filter(|id| *id != metrics.id && reachable(node, &metrics, *id) == Some(true))
            .max_by_key(|id| replication.get(id).copied().flatten().map(|at| at.index))
    };
    let Some(to) = to.map(|id| id.0).or_else(furthest) else {
        return Err(MembershipError::WouldLoseQuorum);
    };
    node.raft
        .trigger()
        .transfer_leader(to)
        .await
        .map_err(|e| MembershipError::Stopped(e.to_string()))?;
    let handed_over = async {
        loop {
            let leader = watch.borrow_and_update().current_leader;
            if leader.is_some() && leader != Some(metrics.id) {
                return Ok(());
            }
            if watch.changed().await.is_err() {
                return Err(MembershipError::Stopped("raft stopped".into()));
            }
        }
    };
    match RT::timeout(within, handed_over).await {
        Ok(done) => done,
        Err(_) => Err(MembershipError::NoQuorum),
    }
}

/// Makes the change if nobody changed the membership since `metrics` were read.
async fn change<RT: AsyncRuntime>(
    node: &Node<RT>,
    metrics: &Metrics<RT>,
    members: ChangeMembers<u64, types::Member>,
) -> Result<(), MembershipError> {
    // A leader that finished its own removal leads for a moment longer, and openraft would take the change from it.
    if metrics.membership_config.get_node(&metrics.id).is_none() || node.has_lost_quorum() {
        return Err(MembershipError::NotLeader { leader: None });
    }
    let (raft, current) = (node.raft.clone(), metrics.membership_config.clone());
    // On its own: whoever waits for it may give up between the two entries.
    let change = RT::spawn(async move { append_change(&raft, &current, members).await });
    let changed = match node.in_time(change).await {
        None => return Err(MembershipError::NoQuorum),
        Some(Err(error)) => return Err(MembershipError::Stopped(error.to_string())),
        Some(Ok(changed)) => changed,
    };
    match changed {
        Ok(done) => {
            // What follows is decided over the members as they are now.
            let mut watch = node.raft.metrics();
            let told = async {
                while *watch.borrow_and_update().membership_config.log_id() < Some(done.log_id) {
                    if watch.changed().await.is_err() {
                        return;
                    }
                }
            };
            let _ = RT::timeout(node.timing.propose, told).await;
            Ok(())
        }
        Err(RaftError::Fatal(fatal)) => Err(MembershipError::Stopped(fatal.to_string())),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
            Err(MembershipError::NotLeader {
                leader: node.peer(&forward),
            })
        }
        Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => Err(MembershipError::NoQuorum),
        // This leader has not committed an entry yet, and is not announced before that.
        Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::UncommittedLeaderLog(_),
        ))) => Err(MembershipError::NotLeader { leader: None }),
        Err(RaftError::APIError(other)) => Err(MembershipError::Refused(other.to_string())),
    }
}

/// openraft alone would add or remove one voter in a single entry. Until that is committed the former voters can still elect a
/// leader, but are no longer all asked, and [`crate::reverts`] could not rule out such a leader.
async fn append_change<RT: AsyncRuntime>(
    raft: &RaftOf<RT>,
    current: &types::StoredMembership,
    members: ChangeMembers<u64, types::Member>,
) -> Result<ClientWriteResponse<TypeConfig<RT>>, RaftError<TypeConfig<RT>, ClientWriteError<TypeConfig<RT>>>>
{
    let after = |last_membership_log_id| {
        [Precondition::LastMembershipLogId {
            last_membership_log_id,
        }]
    };
    let mut last = *current.log_id();
    let goal = members.clone().apply(current.membership(), false).ok();
    if let Some(goal) =
        goal.filter(|goal| goal.get_joint_config().last() != current.get_joint_config().last())
    {
        let joint = current.membership().joint_with(&goal);
        last = Some(
            raft.append_membership(joint, EntryPayload::Blank, after(last))
                .await?
                .log_id,
        );
    }
    raft.change_membership_if(members, false, after(last)).await
}
