//! `/shoal/services/{id}/move` and `/shoal/nodes/{id}/move-volumes`.

use super::Control;
use super::service::find_service;
use crate::feature_level::{self, Scope};
use crate::ids::Ids;
use crate::ledger::WriteError;
use async_trait::async_trait;
use shoal_api_backend::{Error, ReplicaMoves, Result};
use shoal_api_types::swarm::{MoveRequest, MoveStatus};
use shoal_node_core_cluster::moves;
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, Refusal, ReplicaMove};

#[async_trait]
impl ReplicaMoves for Control {
    async fn move_replica(&self, service: &str, request: MoveRequest) -> Result<MoveStatus> {
        let MoveRequest { slot, node, force } = request;
        if node.is_empty() {
            return Err(Error::invalid("missing required field: Node"));
        }
        self.change_moves(|state, all| {
            let (service, target) = (find_service(state, service)?, self.find_node(state, &node)?);
            let refused = |why| {
                Error::conflict(format!(
                    "could not move {}.{slot} to {node}: {why}",
                    service.spec.name
                ))
            };
            let moving = moves::request(state, all, (&service, slot), Some(&target), force, &mut Ids);
            Ok(moves::status(state, &moving.map_err(refused)?))
        })
        .await
    }

    async fn cancel_move(&self, service: &str, slot: u64) -> Result<MoveStatus> {
        self.change_moves(|state, all| {
            let service = find_service(state, service)?;
            let refused = |why| {
                Error::conflict(format!(
                    "could not cancel the move of {}.{slot}: {why}",
                    service.spec.name
                ))
            };
            Ok(moves::status(
                state,
                &moves::cancel(state, all, &service.id, slot).map_err(refused)?,
            ))
        })
        .await
    }

    async fn evacuate_node(&self, node: &str, force: bool) -> Result<Vec<MoveStatus>> {
        self.change_moves(|state, all| {
            let node = self.find_node(state, node)?;
            let refused = |why| {
                Error::conflict(format!(
                    "could not move the volumes of {}: {why}",
                    node.display_name()
                ))
            };
            let begun = moves::evacuate(state, all, &node, force, &mut Ids).map_err(refused)?;
            Ok(begun.iter().map(|moving| moves::status(state, moving)).collect())
        })
        .await
    }
}

impl Control {
    async fn change_moves<T>(
        &self,
        change: impl Fn(&State, &mut Vec<ReplicaMove>) -> Result<T>,
    ) -> Result<T> {
        let ledger = &self.manager.ledger;
        loop {
            let state = ledger.current().await?;
            let mut all = moves::all(&state).to_vec();
            let result = change(&state, &mut all)?;
            let Some(write) = moves::store(&state, all) else {
                return Ok(result);
            };
            feature_level::require(ledger, Scope::Managers, FeatureLevel::V3, "moving a replica").await?;
            match ledger.write(vec![write]).await {
                Ok(_) => return Ok(result),
                Err(WriteError::Refused(Refusal::Stale { .. })) => {}
                Err(other) => return Err(other.into()),
            }
        }
    }
}
