//! `/shoal/services/{id}/…`, the locks of stacks, and the checks of the labels that order, schedule and rebalance services.

use super::Control;
use super::service::find_service;
use crate::convert::service::invalid_argument;
use crate::error;
use crate::feature_level::{self, Scope};
use crate::ledger::{Ledger, WriteError};
use async_trait::async_trait;
use shoal_api_backend::{Error, Result, ServiceActions};
use shoal_api_types::swarm::{JobRun, RebalancePlan, RebalanceRequest, ServiceCommand, StackLockRequest};
use shoal_node_core_cluster::orchestrator::{depends, rebalance, runs, stopping};
use shoal_node_core_cluster::stack_locks;
use shoal_node_core_cluster::volumes::restore_hold;
use shoal_node_core_schedule as schedule;
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, Refusal, Service, ServiceSpec, Write};

#[async_trait]
impl ServiceActions for Control {
    async fn run_job(&self, id: &str, replace: bool) -> Result<JobRun> {
        let ledger = &self.manager.ledger;
        loop {
            let state = ledger.current().await?;
            let job = find_service(&state, id)?;
            let started = runs::request(&state, &job, replace, ledger.now()).map_err(|refusal| {
                let message = format!("could not run service {}: {refusal}", job.spec.name);
                match refusal {
                    runs::Refusal::NotAJob | runs::Refusal::NoTasks => Error::invalid(message),
                    runs::Refusal::Running(_) | runs::Refusal::Stopped => Error::conflict(message),
                }
            })?;
            let run = runs::list(&state, &started).pop().unwrap_or_default();
            if try_store(ledger, started, "running a job on request").await? {
                return Ok(run);
            }
        }
    }

    async fn command_service(&self, id: &str, command: ServiceCommand) -> Result<()> {
        let (ledger, verb) = (&self.manager.ledger, command.name());
        let feature = format!("`service {verb}`");
        loop {
            let state = ledger.current().await?;
            let service = find_service(&state, id)?;
            restore_hold::check_free(&service).map_err(|why| {
                Error::conflict(format!("could not {verb} service {}: {why}", service.spec.name))
            })?;
            let next = stopping::request(&state, &service, command, ledger.now()).map_err(|why| {
                Error::invalid(format!("could not {verb} service {}: {why}", service.spec.name))
            })?;
            if next == *service {
                return Ok(());
            }
            feature_level::require(ledger, Scope::Managers, FeatureLevel::V6, &feature).await?;
            if try_store(ledger, next, &feature).await? {
                return Ok(());
            }
        }
    }

    async fn lock_stack(&self, stack: &str, request: StackLockRequest) -> Result<()> {
        let ledger = &self.manager.ledger;
        // A leader that has been deposed may not know it yet.
        ledger.current().await?;
        let leadership = ledger.leadership().borrow().clone();
        if !leadership.is_self {
            return Err(error::no_leader());
        }
        let mut locks = self.manager.stack_locks.lock();
        let applied = locks.apply(stack, request, leadership.term, ledger.now().clock);
        applied.map_err(|refusal| match refusal {
            stack_locks::Refusal::Held(_) => Error::conflict(refusal.to_string()),
            stack_locks::Refusal::Invalid => Error::invalid(format!("could not lock the stack: {refusal}")),
        })
    }

    async fn rebalance_service(&self, id: &str, request: RebalanceRequest) -> Result<RebalancePlan> {
        let ledger = &self.manager.ledger;
        loop {
            let state = ledger.current().await?;
            let service = find_service(&state, id)?;
            let plan = rebalance::plan(&state, &service, &request.after);
            if request.dry_run || plan.moves.is_empty() {
                return Ok(plan);
            }
            // Earlier nodes do not report the volumes that an image declares.
            feature_level::require(ledger, Scope::Nodes, FeatureLevel::V3, "rebalancing").await?;
            if try_store(
                ledger,
                rebalance::begin(&service, false, ledger.now().clock),
                "rebalancing",
            )
            .await?
            {
                return Ok(plan);
            }
        }
    }
}

/// False if the service has changed since it was read.
async fn try_store(ledger: &Ledger, service: Service, feature: &str) -> Result<bool> {
    feature_level::require(ledger, Scope::Managers, FeatureLevel::V3, feature).await?;
    let write = Write::Update {
        touched: service.meta.touched,
        object: service.into(),
    };
    match ledger.write(vec![write]).await {
        Ok(_) => Ok(true),
        Err(WriteError::Refused(Refusal::Stale { .. })) => Ok(false),
        Err(other) => Err(other.into()),
    }
}

/// Labels that are stored already never block an update.
pub(super) fn check_labels(state: &State, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<()> {
    let is_new = |(key, value): (&String, &String)| old.is_none_or(|old| old.labels.get(key) != Some(value));
    if !schedule::labels(spec).any(is_new) {
        return Ok(());
    }
    schedule::check(spec).map_err(|why| invalid_argument(&why))?;
    depends::check_cycles(state, spec).map_err(|why| invalid_argument(&why.0))
}

/// Keeps a rollback of `service` to `previous` from bypassing its start order or its schedule.
pub(super) fn prepare_rollback(state: &State, service: &Service, previous: &mut ServiceSpec) -> Result<()> {
    if depends::is_previous_held(state, service) {
        return Err(error::precondition(format!(
            "could not roll back service {}: its previous spec also waited for dependencies and never started; deploy the version that you want",
            service.spec.name
        )));
    }
    if schedule::cron::is_scheduled(previous) {
        previous.task_template.force_update = service.spec.task_template.force_update;
    }
    Ok(())
}
