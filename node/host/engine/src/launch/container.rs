//! One start of a container.

use super::network::{self, Plug};
use super::prepare::Preparer;
use super::start::{self, Failure, Started};
use super::{links, namespaces};
use crate::blocking::blocking;
use crate::clock;
use crate::error::io;
use crate::events::Events;
use crate::reserve::Reserve;
use crate::state::{EXIT, Record, Run, Waiting};
use crate::views::Views;
use crate::volumes::VolumeTable;
use shoal_node_core_host::lifecycle::{Phase, Policy};
use shoal_node_drivers_shim::Launcher;
use shoal_node_networks::{Driver, NetworkTable};
use std::path::Path;
use std::sync::Arc;

pub struct Starter {
    pub launcher: Launcher,
    pub networks: NetworkTable,
    pub volumes: VolumeTable,
    pub images: crate::images::Store,
    pub views: Views,
    pub events: Events,
    pub reserve: Reserve,
    pub preparer: Arc<Preparer>,
}

/// Which container is to be started.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub record: &'a Arc<Record>,
    pub dir: &'a Path,
    pub run_dir: &'a Path,
    pub waiting: &'a Waiting,
}

impl Starter {
    /// What the run holds of the networks is in `run` when this returns, whether it has begun or not.
    pub async fn start(&self, request: Request<'_>, run: &mut Run) -> Result<Started, Failure> {
        let Request {
            record,
            dir,
            run_dir,
            waiting,
        } = request;
        // One overlay at a time over the container's own layer.
        let _alone = self.views.close(&record.id).await;
        crate::files::remove_file(&dir.join(EXIT)).map_err(io("clear the last exit of", &record.id))?;
        let registry = &self.preparer.registry;
        super::second_server::refuse(registry, record)?;
        if record.task_id().is_none() && record.rules().policy != Policy::No {
            let by_policy = run.state.phase == Phase::Restarting && !run.state.is_stopping();
            self.volumes
                .check_disks(&record.mount_points(), by_policy)
                .await?;
        }
        let network = namespaces::network(registry, record)?;
        let joins = record.sandbox().is_some() || matches!(network, namespaces::Network::Of { .. });
        if !joins && !record.config.network_disabled {
            run.endpoints = network::addresses(&self.networks, record).await?;
        }
        // From here on a daemon that finds this container again knows what it holds.
        let mut noted = run.clone();
        noted.state.phase = Phase::Running;
        noted.state.started_at = clock::now();
        let places = self.volumes.mount_all(&record.mount_points()).await?;
        crate::project_files::seed_volumes(&self.images, &self.volumes, record, &places).await?;
        let mapped = self.preparer.confinement.ids(record)?.is_some();
        let netns = network::netns(&self.networks, &network, mapped);
        self.reserve.make_room().await;
        let prepared = {
            let (preparer, record) = (self.preparer.clone(), record.clone());
            let noted = noted.clone();
            let (dir, run_dir, network) = (dir.to_owned(), run_dir.to_owned(), network.clone());
            blocking(move || preparer.prepare(&record, &dir, &run_dir, network, &noted, &places))
        };
        // Not `try_join`: the blocking half would go on writing files while the failure is cleaned up.
        let (netns, prepared) = tokio::join!(netns, prepared);
        let (netns, prepared) = (netns?, prepared?);
        let plug = Plug {
            networks: &self.networks,
            record,
            endpoints: &run.endpoints,
        };
        let started = start::to_gate(&self.launcher, prepared, netns, plug).await?;
        // A network plugin's `Join` has added names, gateways or an endpoint, which a recovery needs.
        if run
            .endpoints
            .iter()
            .any(|e| matches!(e.driver, Driver::Plugin(_)))
        {
            run.endpoints = self.networks.endpoints_of(&record.id);
            noted.endpoints.clone_from(&run.endpoints);
            if let Err(error) = noted.save(dir) {
                start::abandon(&started.shim).await;
                return Err(io("write the state of container", &record.id)(error).into());
            }
        }
        waiting.connect(&started.shim).await;
        start::open_gate(&started.shim).await?;
        self.volumes.told(true, &record.mount_points());
        for endpoint in run.endpoints.iter().filter(|e| record.is_shown_on(&e.network)) {
            self.events.endpoint("connect", endpoint, &record.id);
        }
        if registry.any_linked() {
            let (registry, record) = (registry.clone(), record.clone());
            let endpoints = run.endpoints.clone();
            let moved = move || links::moved(&registry, &record, &endpoints);
            let _ = shoal_node_spawn::spawn_blocking(moved).await;
        }
        Ok(started)
    }
}
