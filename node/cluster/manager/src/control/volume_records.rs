//! `/shoal/volume-records`.

use super::Control;
use crate::ledger::WriteError;
use async_trait::async_trait;
use shoal_api_backend::{Class, Error, Result, VolumeRecords};
use shoal_api_types::swarm::{VolumePlan, VolumePlanRequest, VolumeRecord};
use shoal_node_core_cluster::data::{self, protection};
use shoal_node_core_cluster::volumes::{self, records, survey};
use shoal_node_core_cluster::{moves, validate};
use shoal_raft_consensus::State;
use shoal_raft_objects::{NodeId, ServiceSpec, VolumeQuery, Write};

/// Twice the services of the largest stack.
const SERVICES_MAX: usize = 2_000;
const NAME_BYTES_MAX: usize = 4_096;

#[async_trait]
impl VolumeRecords for Control {
    async fn volume_records(&self, name: Option<&str>) -> Result<Vec<VolumeRecord>> {
        match name {
            Some(name) => drop(self.look_for(name).await?),
            None => self.require_records().await?,
        }
        Ok(records::list(&self.manager.ledger.current().await?, name))
    }

    async fn plan_volumes(&self, mut request: VolumePlanRequest) -> Result<VolumePlan> {
        if request.services.len() > SERVICES_MAX {
            return Err(Error::invalid(format!(
                "a plan has at most {SERVICES_MAX} services"
            )));
        }
        for spec in &request.services {
            let checked = validate::service_name(&spec.name).map_err(|why| why.to_string());
            checked
                .and_then(|()| validate::service_limits(spec, None).map_err(|why| why.to_string()))
                .map_err(Error::invalid)?;
        }
        self.require_records().await?;
        let ledger = &self.manager.ledger;
        let state = ledger.current().await?;
        let mut nodes = state.nodes().iter();
        if !request.data_node.is_empty() && !nodes.any(|node| node.description.hostname == request.data_node)
        {
            self.find_node(&state, &request.data_node)?;
        }
        let reports = match survey::of_services(&state, &request.services) {
            Some(mut query) => {
                query.adopt = request.reserve;
                crate::volumes::survey(&self.manager, &query, None).await?
            }
            None => survey::Reports::new(),
        };
        let refusals = crate::volumes::guard::preview(&self.manager, &request).await?;
        let port_refusals =
            crate::volumes::guard::check_ports(&self.manager, &state, &request.services).await?;
        request.reserve &= refusals.is_empty() && port_refusals.is_empty();
        'plans: loop {
            let state = ledger.current().await?;
            let (mut plan, proposals) = volumes::plan(&state, ledger.now(), &request, &reports);
            volumes::note_silent_nodes(&state, &reports, &mut plan);
            // The scheduler's objections to a refused service would repeat the guard's.
            plan.refusals
                .retain(|other| refusals.iter().all(|refusal| refusal.service != other.service));
            plan.refusals.extend(refusals.iter().cloned());
            plan.port_refusals.clone_from(&port_refusals);
            for proposal in proposals {
                match ledger.write(proposal.writes).await {
                    Ok(_) => {}
                    Err(WriteError::Refused(_)) => continue 'plans,
                    Err(other) => return Err(other.into()),
                }
            }
            // A deploy does not write a service whose only news is this value.
            for spec in &request.services {
                if request.reserve && plan.refusals.is_empty() && protection::turns_backups_off(&state, spec)
                {
                    self.end_inherited_backups(&spec.name, &request.services).await?;
                }
            }
            return Ok(plan);
        }
    }

    async fn use_volume(&self, name: &str, node: &str) -> Result<()> {
        let reports = self.look_for(name).await?;
        let state = self.manager.ledger.current().await?;
        let id = self.find_node(&state, node)?.id.clone();
        let is_locked = |reports: &survey::Reports| {
            let mut found = reports.get(&id).into_iter().flatten();
            !name.starts_with('/') && found.any(|found| found.name == name && found.outgoing)
        };
        // The node refuses the original of a move until it is told otherwise. A move in progress needs that lock.
        let takes_original =
            (name.starts_with('/') || is_locked(&reports)) && records::choose(&state, name, &id).is_ok();
        let is_missing = records::get(&state, name, &id).is_some_and(|copy| copy.missing);
        if takes_original || (is_missing && moves::remedy(&state, name).is_none()) {
            let query = VolumeQuery {
                names: vec![name.to_owned()],
                accept: true,
                ..VolumeQuery::default()
            };
            let after = crate::volumes::survey(&self.manager, &query, Some(&id)).await?;
            if is_locked(if after.contains_key(&id) { &after } else { &reports }) {
                return Err(Error::conflict(format!(
                    "could not use volume {name} on {node}: the node has not unlocked it. Repeat the command, or run \
                     `shoal volume backup -o FILE {node}/{name}` and `shoal volume restore --use --force -i FILE {node}/{name}`"
                )));
            }
        }
        self.write_records(|state| {
            let chosen = records::choose(state, name, &id);
            chosen.map_err(|why| Error::conflict(format!("could not use volume {name} on {node}: {why}")))
        })
        .await
    }

    async fn release_volume(&self, name: &str, node: Option<&str>) -> Result<()> {
        self.look_for(name).await?;
        self.write_records(|state| {
            // A removed node is known only by the id in its records.
            let id = |node: &str| match records::get(state, name, &NodeId::from(node)) {
                Some(record) => Ok(record.node.clone()),
                None => self.find_node(state, node).map(|node| node.id.clone()),
            };
            let released = records::release(state, name, node.map(id).transpose()?.as_ref());
            released.map_err(|why| Error::conflict(format!("could not release volume {name}: {why}")))
        })
        .await
    }
}

impl Control {
    async fn require_records(&self) -> Result<()> {
        match crate::volumes::enable(&self.manager).await? {
            true => Ok(()),
            false => Err(Error::new(
                Class::NotImplemented,
                "volume records need a newer version of Shoal on every manager: finish the upgrade",
            )),
        }
    }

    async fn look_for(&self, name: &str) -> Result<survey::Reports> {
        if name.len() > NAME_BYTES_MAX {
            return Err(Error::invalid(format!(
                "a volume's name has at most {NAME_BYTES_MAX} bytes"
            )));
        }
        self.require_records().await?;
        let query = VolumeQuery {
            names: vec![name.to_owned()],
            ..VolumeQuery::default()
        };
        crate::volumes::survey(&self.manager, &query, None).await
    }

    /// Ends the backups that the service's data has from removed services, unless these are `returning`. False if it has none.
    pub(super) async fn end_inherited_backups(
        &self,
        service: &str,
        returning: &[ServiceSpec],
    ) -> Result<bool> {
        let writes = |state: &State| {
            data::end_inherited(state, service, |name| {
                returning.iter().any(|spec| spec.name == name)
            })
        };
        let state = self.manager.ledger.current().await?;
        if writes(&state).is_empty() {
            return Ok(false);
        }
        self.write_records(|state| Ok(writes(state))).await?;
        Ok(true)
    }

    pub(super) async fn write_records(&self, change: impl Fn(&State) -> Result<Vec<Write>>) -> Result<()> {
        let ledger = &self.manager.ledger;
        loop {
            let writes = change(&ledger.current().await?)?;
            match ledger.write(writes).await {
                Ok(_) => return Ok(()),
                Err(WriteError::Refused(_)) => {}
                Err(other) => return Err(other.into()),
            }
        }
    }
}
