//! The entry points for the agent and for other nodes' calls.

use crate::frames::{Call, QUEUE};
use crate::node::{Config, Node};
use crate::restores::Restores;
use crate::{last_round, problem, renewer, supervisor, switch};
use async_trait::async_trait;
use shoal_api_wire::standby::frame::Content;
use shoal_api_wire::standby::{CopyId, Frame};
use shoal_node_agent::{StandbyFrames, StandbyHost, StandbyLink, boot_time};
use shoal_node_core_cluster::standby::rules::{self, Peer};
use shoal_raft_objects::{Duty, NodeId, StandbyId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

const BEGIN_TIMEOUT: Duration = Duration::from_secs(10);

pub struct StandbyService(Arc<Node>);

impl StandbyService {
    pub fn new(config: Config) -> Self {
        let node = Arc::new(Node::new(config));
        let standbys = node.config.volumes.standbys();
        standbys.report_restores_to(Arc::new(Restores(Arc::downgrade(&node))));
        Self(node)
    }

    /// The longest duration of [`Self::send_last_points`].
    pub const LAST_POINTS_TIMEOUT: Duration = last_round::TIMEOUT;

    /// Brings the standbys up to date, after the agent and the containers have stopped.
    pub async fn send_last_points(&self) {
        let rounds = std::mem::take(&mut *self.0.last_rounds.lock());
        futures_util::future::join_all(rounds.iter().map(|round| round.send())).await;
    }

    fn identify(&self, node: NodeId, copy: CopyId) -> Result<(StandbyId, Peer), Status> {
        if !self.0.config.cluster_access {
            return Err(problem::to_status(&problem::no_access("standby")));
        }
        let CopyId {
            id,
            epoch,
            generation,
            ..
        } = copy;
        Ok((
            id.into(),
            Peer {
                node,
                epoch,
                generation,
            },
        ))
    }
}

#[async_trait]
impl StandbyHost for StandbyService {
    async fn run(&self, link: StandbyLink) {
        supervisor::run(self.0.clone(), link).await;
    }

    async fn leave(&self) {
        self.0.last_rounds.lock().clear();
        renewer::dismiss(&self.0).await;
        for id in switch::list_copies(&self.0).await {
            switch::set_aside(&self.0, id).await;
        }
    }

    async fn receive_point(
        &self,
        caller: NodeId,
        mut incoming: Streaming<Frame>,
    ) -> Result<StandbyFrames, Status> {
        let first = tokio::time::timeout(BEGIN_TIMEOUT, incoming.message()).await;
        let first = first.map_err(|_| Status::deadline_exceeded("timed out waiting for Begin"))??;
        let Some(Content::Begin(begin)) = first.and_then(|frame| frame.content) else {
            return Err(Status::invalid_argument("a round must start with Begin"));
        };
        let (id, peer) = self.identify(caller, begin.copy.unwrap_or_default())?;
        let orders = self.0.orders.lock();
        if !orders.of(&id).any(|order| rules::accepts_round(order, &peer)) {
            return Err(no_order());
        }
        // The retired volumes seed the copy.
        if orders.of(&id).any(|order| order.duty == Duty::Retire) {
            return Err(Status::unavailable("it has yet to set its old volumes aside"));
        }
        let receiver = orders
            .receivers
            .get(&id)
            .and_then(|receiver| receiver.try_reserve().ok());
        let receiver = receiver.ok_or_else(|| Status::unavailable("it is busy with an earlier round"))?;
        let (outgoing, frames) = mpsc::channel(QUEUE);
        receiver.send(Call {
            peer,
            sources: begin.sources,
            incoming,
            outgoing,
        });
        Ok(frames.into())
    }

    fn renew_lease(&self, caller: NodeId, copy: CopyId) -> Result<(), Status> {
        let until = boot_time().saturating_add(Duration::from_millis(copy.without_daemon_ms));
        let (id, peer) = self.identify(caller, copy)?;
        let mut orders = self.0.orders.lock();
        // Also under a fence, which the managers then lift.
        if orders.of(&id).any(|order| peer.is_named_by(order)) {
            orders.without_daemon.insert(id.clone(), until);
        }
        if !orders.of(&id).any(|order| rules::grants_renewal(order, &peer)) {
            return Err(no_order());
        }
        orders.renewed.insert(id, boot_time());
        Ok(())
    }
}

fn no_order() -> Status {
    Status::permission_denied("the managers have not assigned it this copy")
}
