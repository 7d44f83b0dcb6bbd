//! `docker swarm leave`.

use super::Swarm;
use super::membership::Membership;
use crate::SwarmError;
use crate::error;
use shoal_api_backend::{Error, Result};
use shoal_api_wire::membership::LeaveRequest;
use shoal_node_core_cluster::roles::Members as _;
use shoal_node_manager::{Manager, Members};
use shoal_raft_objects::Role;
use std::time::{Duration, Instant};

/// Timeout for notifying the other managers before a forced leave.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
const LEAVE_INTERVAL: Duration = Duration::from_millis(500);
/// How long a leave waits for this node's demotion to take effect.
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(20);
const DEMOTION_INTERVAL: Duration = Duration::from_millis(100);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

impl Swarm {
    /// `node demote` returns before the node has stopped its manager.
    pub(super) async fn await_demotion(&self) -> Result<()> {
        if let Some(manager) = self.membership().and_then(|member| member.manager()) {
            // This manager's state may not have the demotion yet.
            let _ = tokio::time::timeout(CATCH_UP_TIMEOUT, manager.ledger.current()).await;
        }
        let began = Instant::now();
        while self.membership().is_some_and(|member| is_being_demoted(&member)) {
            if began.elapsed() > DEMOTION_TIMEOUT {
                return Err(Error::unavailable(error::LEAVE_DEMOTING));
            }
            tokio::time::sleep(DEMOTION_INTERVAL).await;
        }
        Ok(())
    }

    pub(super) async fn leave_cluster(&self, force: bool) -> Result<()> {
        let _guard = self.inner.changing.lock().await;
        let Some(membership) = self.membership() else {
            // A membership that cannot be resumed can still be left, and one that has ended needs no `--force`.
            let idle = match &*self.inner.failure.lock() {
                None => false,
                Some(SwarmError::Removed(_)) => true,
                Some(SwarmError::Locked) if !force => {
                    return Err(Error::unavailable(super::unlock::LEAVE_LOCKED));
                }
                Some(_) => force,
            };
            if !idle {
                return Err(Error::unavailable(error::NOT_PART));
            }
            self.remove_files().await;
            self.inner.failure.lock().take();
            return Ok(());
        };
        if let Some(manager) = membership.manager() {
            if !force {
                return Err(Error::unavailable(warning(&manager)));
            }
            self.keep_backups(&membership, &manager).await;
            if tokio::time::timeout(LEAVE_TIMEOUT, leave_raft(&membership, &manager))
                .await
                .is_err()
            {
                tracing::warn!("left the swarm without notifying the other managers");
            }
        }
        self.inner.membership.write().take();
        membership.leave().await;
        drop(membership);
        self.remove_files().await;
        Ok(())
    }

    /// A manager that leaves others behind takes no key or credential with it.
    async fn keep_backups(&self, membership: &Membership, manager: &Manager) {
        let (state, node) = (manager.ledger.state(), membership.credentials.identity().node);
        let is_last = manager.ledger.consensus().members().len() <= 1;
        if is_last {
            match self.inner.files.take_back(&state, &node).await {
                Ok(true) => return,
                Ok(false) => {}
                Err(error) => tracing::error!(%error, "could not keep the swarm's backup targets"),
            }
        }
        if !state.backup_targets().is_empty() {
            tracing::warn!(
                "the swarm's backup targets no longer apply to this host; add one with \"shoal backup target add\""
            );
        }
    }
}

fn is_being_demoted(membership: &Membership) -> bool {
    let me = membership.credentials.identity();
    let Some(manager) = membership.manager() else {
        return me.role == Role::Worker && membership.saved().raft_id.is_some();
    };
    let state = manager.ledger.state();
    me.role == Role::Worker
        || state
            .node(&me.node)
            .is_some_and(|node| node.spec.role == Role::Worker)
}

/// Asks the leader to remove this manager from Raft, until it has. The caller limits the time.
async fn leave_raft(membership: &Membership, manager: &Manager) {
    let consensus = manager.ledger.consensus();
    if consensus.members().len() <= 1 {
        return;
    }
    if manager.ledger.leads()
        && let Err(error) = consensus.transfer_leader(None, Duration::from_secs(2)).await
    {
        tracing::warn!(%error, "could not transfer leadership");
        return;
    }
    let mut leadership = consensus.leadership();
    let me = consensus.me().id;
    let leader = match leadership
        .wait_for(|l| l.leader.as_ref().is_some_and(|p| p.id != me))
        .await
    {
        Ok(found) => found.leader.as_ref().map(|l| l.addr.clone()),
        Err(_) => None,
    };
    let Some(leader) = leader else { return };
    // A refusal may not last: the node's record changed meanwhile, or another manager was briefly silent.
    loop {
        let left = membership.peers.at_leader(&leader, |mut client| async move {
            client.leave(LeaveRequest {}).await
        });
        let Err(status) = left.await else { return };
        tracing::warn!(%status, "the leader refused to remove this manager");
        tokio::time::sleep(LEAVE_INTERVAL).await;
    }
}

/// Docker's text.
fn warning(manager: &Manager) -> String {
    let mut text =
        String::from("You are attempting to leave the swarm on a node that is participating as a manager. ");
    let members = Members(manager.ledger.consensus().members());
    let total = members.count();
    let known = manager.ledger.leads();
    let reachable = members
        .0
        .iter()
        .filter(|m| m.votes && m.reachable != Some(false))
        .count();
    if total <= 1 {
        text.push_str("Removing the last manager erases all current state of the swarm. Use `--force` to ignore this message. ");
        return text;
    }
    if !known {
        text.push_str("Doing so may lose the consensus of your cluster. ");
    } else if reachable.saturating_sub(1) <= total / 2 {
        text.push_str(&format!(
            "Removing this node leaves {} managers out of {total}. Without a Raft quorum your swarm will be inaccessible. ",
            reachable.saturating_sub(1)
        ));
    }
    text.push_str(
        "The only way to restore a swarm that has lost consensus is to reinitialize it with `--force-new-cluster`. Use \
         `--force` to suppress this message.",
    );
    text
}
