//! The routes that begin, cancel and list moves.

use super::Control;
use super::service::find_service;
use crate::feature_level::{self, Scope};
use crate::ids::Ids;
use crate::ledger::WriteError;
use async_trait::async_trait;
use shoal_api_backend::{Error, ReplicaMoves, Result};
use shoal_api_types::swarm::{DrainPlan, MoveRequest, MoveStatus};
use shoal_node_core_cluster::moves;
use shoal_node_core_cluster::volumes::release_port_pins;
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, Node, NodeId, NodeState, Refusal, ReplicaMove};

#[async_trait]
impl ReplicaMoves for Control {
    async fn move_replica(&self, service: &str, request: MoveRequest) -> Result<MoveStatus> {
        let MoveRequest { slot, node, force } = request;
        if node.is_empty() {
            return Err(Error::invalid("missing required field: Node"));
        }
        let state = self.manager.ledger.current().await?;
        if let Ok(source) = moves::source_of(&state, &find_service(&state, service)?.id, slot) {
            self.survey_source(&source.id, None).await?;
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

    async fn cancel_move(&self, service: &str, slot: u64, force: bool) -> Result<MoveStatus> {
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
                &moves::cancel(state, all, &service.id, slot, force).map_err(refused)?,
            ))
        })
        .await
    }

    async fn evacuate_node(&self, node: &str, force: bool) -> Result<Vec<MoveStatus>> {
        let state = self.manager.ledger.current().await?;
        let source = self.find_node(&state, node)?;
        self.check_anonymous_volumes(&state, &source, force).await?;
        self.survey_source(&source.id, None).await?;
        let begun: Vec<MoveStatus> = self
            .change_moves(|state, all| {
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
            .await?;
        // The drain follows once no move is left.
        if begun.is_empty() {
            let ledger = &self.manager.ledger;
            ledger
                .change(|state| Ok((release_port_pins(state, &source.id), ())))
                .await?;
        }
        Ok(begun)
    }

    async fn move_volume(&self, name: &str, node: &str, target: &str, force: bool) -> Result<MoveStatus> {
        let ledger = &self.manager.ledger;
        feature_level::require(ledger, Scope::Managers, FeatureLevel::V5, "moving a volume").await?;
        let source = self.find_node(&ledger.current().await?, node)?;
        self.survey_source(&source.id, Some(name)).await?;
        self.change_moves(|state, all| {
            let (from, to) = (self.find_node(state, node)?, self.find_node(state, target)?);
            let refused = |why| {
                Error::conflict(format!(
                    "could not move volume {name} from {node} to {target}: {why}"
                ))
            };
            let moving = moves::request_volume(state, all, name, (&from, &to), force, &mut Ids);
            Ok(moves::status(state, &moving.map_err(refused)?))
        })
        .await
    }

    async fn cancel_volume_move(&self, name: &str, node: &str, force: bool) -> Result<MoveStatus> {
        self.change_moves(|state, all| {
            let refused = |why| Error::conflict(format!("could not cancel the move of {node}/{name}: {why}"));
            let moving = moves::cancel_volume(state, all, name, &self.find_node(state, node)?.id, force);
            Ok(moves::status(state, &moving.map_err(refused)?))
        })
        .await
    }

    async fn list_moves(&self) -> Result<Vec<MoveStatus>> {
        let ledger = &self.manager.ledger;
        let state = ledger.current().await?;
        Ok(self.manager.moves.statuses(&state, None, ledger.now().clock))
    }

    async fn plan_drain(&self, node: &str, move_volumes: bool, force: bool) -> Result<DrainPlan> {
        let (state, now) = (self.manager.ledger.current().await?, self.manager.ledger.now());
        let node = self.find_node(&state, node)?;
        let refusal = match move_volumes {
            true => self.check_anonymous_volumes(&state, &node, force).await.err(),
            false => None,
        };
        let mut plan = moves::plan_drain(
            &state,
            &node,
            move_volumes && refusal.is_none(),
            force,
            now,
            &mut Ids,
        );
        if let Some(error) = refusal {
            plan.refusal = error.message;
        }
        Ok(plan)
    }

    async fn bound_replicas(&self, node: &str) -> Result<Vec<String>> {
        let state = self.manager.ledger.current().await?;
        let node = self.find_node(&state, node)?;
        Ok(moves::bound_replicas(&state, &node))
    }
}

impl Control {
    async fn check_anonymous_volumes(&self, state: &State, source: &Node, force: bool) -> Result<()> {
        if !force && source.status.state == NodeState::Ready {
            for (replica, container) in moves::containers_with_volumes(state, &source.id) {
                let checked = crate::moves::check_container(&self.manager, &source.id, container).await;
                let context = format!(
                    "could not move the volumes of {}: {replica}",
                    source.display_name()
                );
                checked.map_err(|error| error.context(context))?;
            }
        }
        Ok(())
    }

    async fn survey_source(&self, source: &NodeId, volume: Option<&str>) -> Result<()> {
        if crate::volumes::enable(&self.manager).await? {
            let query = moves::survey_query(&self.manager.ledger.current().await?, source, volume);
            if !query.names.is_empty() {
                crate::volumes::survey(&self.manager, &query, None).await?;
            }
        }
        Ok(())
    }

    async fn change_moves<T>(
        &self,
        change: impl Fn(&State, &mut Vec<ReplicaMove>) -> Result<T>,
    ) -> Result<T> {
        let ledger = &self.manager.ledger;
        loop {
            let state = ledger.current().await?;
            let mut all = moves::all(&state).to_vec();
            let result = change(&state, &mut all)?;
            let level = moves::required_level(&all);
            let Some(write) = moves::store(&state, all) else {
                return Ok(result);
            };
            feature_level::require(ledger, Scope::Managers, level, "this move").await?;
            match ledger.write(vec![write]).await {
                Ok(_) => return Ok(result),
                Err(WriteError::Refused(Refusal::Stale { .. })) => {}
                Err(other) => return Err(other.into()),
            }
        }
    }
}
