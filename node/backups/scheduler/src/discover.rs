//! Finds the data of services and plain containers, and the backups that it should have.

use crate::{Scheduler, now};
use futures_util::{StreamExt, stream};
use http::Method;
use serde::de::DeserializeOwned;
use shoal_api_backend::{ClusterNode, Engines, Error, Result};
use shoal_api_types::backup::{FailureKind, JobError, Source, SourceKind, Subject};
use shoal_api_types::container::{ContainerInspect, ContainerSummary};
use shoal_api_types::labels::BACKUP_EXCLUDE;
use shoal_api_types::volume::VolumeListResponse;
use shoal_node_core_backup::scope::Scope;
use shoal_node_core_backup::sets::{Set, subpaths};
use shoal_node_core_backup::wanted::Wanted;
use shoal_node_core_backup::{containers, records, services, timing};
use shoal_raft_objects::{BackupSource, BackupTarget, FeatureLevel};
use shoal_raft_store::State;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const REQUESTS_MAX: usize = 64;
/// The filter is `{"label":["shoal.backup"]}`.
const LABELLED: &str = "/containers/json?all=1&filters=%7B%22label%22:%5B%22shoal.backup%22%5D%7D";

impl Scheduler {
    /// Brings the stored sources in line with the labels. The result includes labels that name an unknown target.
    pub(crate) async fn discover(&self) -> Result<Vec<Wanted>> {
        let _guard = self.cataloging.lock().await;
        let scope = &self.scope().await?;
        let targets = &scope.targets;
        let mut found: Vec<_> = targets
            .iter()
            .map(|target| Wanted::cluster(&target.name))
            .collect();
        let (mut of_containers, mut nodes) = (Vec::new(), records::Nodes::default());
        let services = &self.service_sets()?;
        let requests = stream::iter(self.nodes())
            .map(|node| async move { (self.of_containers(scope, &node, services).await, node.id) });
        for (response, node) in requests.buffered(REQUESTS_MAX).collect::<Vec<_>>().await {
            if self.swarm.is_restricted(&node) {
                nodes.restricted.insert(node.clone());
            }
            match response {
                Ok(wanted) => of_containers.extend(wanted),
                Err(_) => nodes.silent.extend([node]),
            }
        }
        found.extend(
            scope
                .wanted(&self.service_sets()?)
                .into_iter()
                .chain(of_containers),
        );

        let exists = |name: &str| targets.iter().any(|target| target.name == name);
        let wanted: Vec<_> = found
            .iter()
            .filter(|wanted| exists(&wanted.target))
            .cloned()
            .collect();
        let state = self.state()?.unwrap_or_default();
        let promotions = state
            .standbys()
            .iter()
            .filter_map(|record| record.last_promotion.as_ref());
        let promoted = promotions.map(|past| past.at).max();
        let changed = timing::last_change(&state);
        let reconcile = |all: &mut Vec<BackupSource>| {
            all.retain(|record| exists(&record.source.target));
            records::reconcile(all, &wanted, &nodes, now());
            if let Some(promoted) = promoted {
                timing::refresh_after_promotion(all, promoted, now());
            }
            if let Some(changed) = changed {
                timing::refresh_after_change(all, changed, now());
            }
            Ok(())
        };
        self.swarm.change(&reconcile).await?;
        let mut running = wanted;
        running.retain(|one| one.container.is_some() && !nodes.silent.contains(&one.subject.node_id));
        Box::pin(self.continue_afresh(&state, &running)).await?;
        Box::pin(self.announce_protected(&nodes.silent)).await?;
        Ok(found)
    }

    /// What the labels ask of `source` at this moment.
    pub(crate) async fn wanted(&self, source: &Source) -> Result<Option<Wanted>, JobError> {
        let node = self
            .nodes()
            .into_iter()
            .find(|node| node.id == source.subject.node_id);
        let unknown = |error: Error| JobError::new(FailureKind::Node, error.message);
        let scope = &self.scope().await.map_err(unknown)?;
        let services = &self.service_sets().map_err(unknown)?;
        let all = match (source.subject.kind, node) {
            (SourceKind::Cluster, _) => Ok(vec![Wanted::cluster(&source.target)]),
            (SourceKind::Service, _) => Ok(scope.wanted(services)),
            (SourceKind::Container, Some(node)) => self.of_containers(scope, &node, services).await,
            (SourceKind::Container, None) => Ok(Vec::new()),
        };
        let all = all.map_err(unknown)?;
        Ok(all.into_iter().find(|wanted| wanted.is(source)))
    }

    /// This node comes first.
    pub(crate) fn nodes(&self) -> Vec<ClusterNode> {
        let (own, mut all) = self.swarm.known_nodes();
        all.insert(0, ClusterNode { down: false, ..own });
        all
    }

    /// `None` on a single host.
    pub(crate) fn state(&self) -> Result<Option<State>> {
        match self.swarm.replica() {
            None if !self.swarm.is_single_host() => {
                Err(Error::unavailable("this node does not have the cluster's state"))
            }
            replica => Ok(replica.map(|replica| replica.state)),
        }
    }

    pub(crate) async fn scope(&self) -> Result<Scope> {
        let (targets, sources) = (self.swarm.stored().await?, self.stored_sources().await?);
        let state = self.state()?.unwrap_or_default();
        let outdated = state
            .nodes()
            .iter()
            .filter(|node| node.description.feature_level() < FeatureLevel::V8);
        let outdated = outdated.map(|node| node.id.to_string()).collect();
        Ok(Scope {
            targets,
            sources,
            outdated,
        })
    }

    pub(crate) fn service_sets(&self) -> Result<Vec<Set>> {
        Ok(services::sets(&self.state()?.unwrap_or_default()))
    }

    async fn of_containers(
        &self,
        scope: &Scope,
        node: &ClusterNode,
        services: &[Set],
    ) -> Result<Vec<Wanted>> {
        if !scope.has_default() {
            let labelled: Vec<ContainerSummary> = self.get(node, LABELLED).await?;
            if !labelled.iter().any(containers::is_labelled) {
                return Ok(Vec::new());
            }
        }
        Ok(scope.wanted(&self.container_sets(node, services).await?))
    }

    /// The data of this node's plain containers, apart from what is disposable.
    pub async fn own_data(&self) -> Result<Vec<Subject>> {
        let (containers, volumes) = self.jobs.inventory().await?;
        let host = containers::Host {
            node_id: "",
            node: "",
            containers: &containers,
            volumes: &volumes,
            // The advice leaves out what a service's backups save.
            services: &[],
        };
        Ok(host.sets().iter().map(Set::valued).collect())
    }

    pub(crate) async fn container_sets(&self, node: &ClusterNode, services: &[Set]) -> Result<Vec<Set>> {
        let mut containers: Vec<ContainerSummary> = self.get(node, "/containers/json?all=1").await?;
        let targets: Vec<BackupTarget> = self.swarm.stored().await?;
        containers::remove_off(&mut containers, &targets);
        let VolumeListResponse { volumes, .. } = self.get(node, "/volumes").await?;
        let host = containers::Host {
            node_id: &node.id,
            node: &node.name,
            containers: &containers,
            volumes: &volumes,
            services,
        };
        let mut sets = host.sets();
        for set in &mut sets {
            for owner in &mut set.owners {
                // A list of containers shows no subpaths.
                if owner.labels.contains_key(BACKUP_EXCLUDE) {
                    let shown: ContainerInspect = self
                        .get(node, &format!("/containers/{}/json", owner.name))
                        .await?;
                    owner.subpaths = subpaths(shown.host_config.mounts.iter());
                }
            }
        }
        Ok(sets)
    }

    pub(crate) async fn get<T: DeserializeOwned>(&self, node: &ClusterNode, path: &str) -> Result<T> {
        if node.down {
            return Err(Error::unavailable(format!("node {} is down", node.name)));
        }
        let request = async {
            shoal_api_http::ask(self.swarm.connect(node).await?, Method::GET, path, None::<&()>).await
        };
        let late = |_| {
            Error::unavailable(format!(
                "node {} did not respond within {REQUEST_TIMEOUT:?}",
                node.name
            ))
        };
        let body = tokio::time::timeout(REQUEST_TIMEOUT, request)
            .await
            .map_err(late)??;
        serde_json::from_slice(&body).map_err(Error::internal)
    }
}
