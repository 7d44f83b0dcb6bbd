//! The routes for standby copies, and the nodes' reports on them.

use super::Control;
use super::service::find_service;
use async_trait::async_trait;
use shoal_api_backend::{Class, Error, ReplicaMoves, Result, Standbys};
use shoal_api_types::swarm::{MoveRequest, PromoteRequest, PromoteResponse, StandbyStatus};
use shoal_node_core_cluster::standby;
use shoal_raft_consensus::State;
use shoal_raft_objects::{NodeId, StandbyReport};

#[async_trait]
impl Standbys for Control {
    async fn list_standbys(&self) -> Result<Vec<StandbyStatus>> {
        let ledger = &self.manager.ledger;
        Ok(standby::statuses(&ledger.current().await?, None, ledger.now()))
    }

    async fn promote(&self, service: &str, request: PromoteRequest) -> Result<PromoteResponse> {
        let decide = |state: &State| {
            let service = find_service(state, service)?;
            let slot = request.slot.map(|slot| format!(".{slot}")).unwrap_or_default();
            let refused = |why| {
                Error::conflict(format!(
                    "could not promote the standby copy of {}{slot}: {why}",
                    service.spec.name
                ))
            };
            let mut promotion =
                standby::promote(state, &service, &request, self.manager.ledger.now()).map_err(refused)?;
            let writes = std::mem::take(&mut promotion.writes);
            Ok((if request.dry_run { Vec::new() } else { writes }, promotion))
        };
        let promotion = self.manager.ledger.change(decide).await?;
        let mut response = promotion.response;
        if response.lossless && !request.dry_run {
            let request = MoveRequest {
                slot: promotion.slot,
                node: promotion.target.to_string(),
                force: false,
            };
            let moved = self.move_replica(service, request).await;
            let context = "the replica's node is up, so this promotion is a `shoal service move`";
            response.replica_move = Some(moved.map_err(|error| error.context(context))?);
        }
        Ok(response)
    }

    async fn reset_standby(&self, service: &str, slot: Option<u64>) -> Result<()> {
        self.manager
            .ledger
            .change(|state| {
                let name = match find_service(state, service) {
                    Ok(service) => service.spec.name.clone(),
                    // A copy outlives its service.
                    Err(error) if error.class == Class::NotFound => service.to_owned(),
                    Err(error) => return Err(error),
                };
                let refused =
                    |why| Error::conflict(format!("could not reset the standby copy of {name}: {why}"));
                Ok((standby::reset(state, &name, slot).map_err(refused)?, ()))
            })
            .await
    }
}

impl Control {
    pub(crate) async fn store_standby_report(&self, node: &NodeId, report: &StandbyReport) -> Result<()> {
        // The report's ages count from its arrival, however long the write takes.
        let now = self.manager.ledger.now();
        let warm_for = self.manager.heartbeats.warm_for();
        let decide = |state: &State| {
            let owner = state
                .standby(&report.id)
                .and_then(|record| state.node(&record.owner));
            let owner_up = owner.map(|node| now.clock.since(node.status.since));
            let owner_heard = owner_up.unwrap_or_default().min(warm_for);
            Ok((standby::report(state, node, report, now, owner_heard), ()))
        };
        self.manager.ledger.change(decide).await
    }
}
