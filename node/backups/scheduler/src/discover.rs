//! Finds the services and plain containers that have the label `shoal.backup`.

use crate::{Scheduler, now};
use futures_util::{StreamExt, stream};
use http::Method;
use serde::de::DeserializeOwned;
use shoal_api_backend::{ClusterNode, Engines, Error, Result};
use shoal_api_types::backup::{FailureKind, JobError, Source, SourceKind, Subject};
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::BACKUP;
use shoal_api_types::volume::VolumeListResponse;
use shoal_node_core_backup::wanted::{Wanted, merge};
use shoal_node_core_backup::{containers, records};
use shoal_node_core_cluster::moves::{DataSet, data_sets};
use shoal_node_core_cluster::volumes::is_system_path;
use shoal_node_core_cluster::volumes::restore::Restore;
use shoal_raft_objects::{BackupSource, BackupTarget, Service, TaskState, VolumeStorage};
use shoal_raft_store::State;
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const REQUESTS_MAX: usize = 64;
const ANONYMOUS: &str = "com.docker.volume.anonymous";
/// The filter is `{"label":["shoal.backup"]}`.
const LABELLED: &str = "/containers/json?all=1&filters=%7B%22label%22:%5B%22shoal.backup%22%5D%7D";

impl Scheduler {
    /// Brings the stored sources in line with the labels. The result includes labels that name an unknown target.
    pub(crate) async fn discover(&self) -> Result<Vec<Wanted>> {
        let _guard = self.cataloging.lock().await;
        let targets = self.swarm.stored::<BackupTarget>().await?;
        let mut found: Vec<_> = targets
            .iter()
            .map(|target| Wanted::cluster(&target.name))
            .collect();
        let (mut of_containers, mut nodes) = (Vec::new(), records::Nodes::default());
        let requests =
            stream::iter(self.nodes()).map(|node| async move { (self.of_containers(&node).await, node.id) });
        for (response, node) in requests.buffered(REQUESTS_MAX).collect::<Vec<_>>().await {
            if self.swarm.is_restricted(&node) {
                nodes.restricted.insert(node.clone());
            }
            match response {
                Ok(wanted) => of_containers.extend(wanted),
                Err(_) => nodes.silent.extend([node]),
            }
        }
        found.extend(self.of_services()?.into_iter().chain(of_containers));

        let exists = |name: &str| targets.iter().any(|target| target.name == name);
        let wanted: Vec<_> = found
            .iter()
            .filter(|wanted| exists(&wanted.target))
            .cloned()
            .collect();
        let reconcile = |all: &mut Vec<BackupSource>| {
            all.retain(|record| exists(&record.source.target));
            records::reconcile(all, &wanted, &nodes, now());
            Ok(())
        };
        self.swarm.change(&reconcile).await?;
        Ok(found)
    }

    /// What the labels ask of `source` at this moment.
    pub(crate) async fn wanted(&self, source: &Source) -> Result<Option<Wanted>, JobError> {
        let node = self
            .nodes()
            .into_iter()
            .find(|node| node.id == source.subject.node_id);
        let all = match (source.subject.kind, node) {
            (SourceKind::Cluster, _) => Ok(vec![Wanted::cluster(&source.target)]),
            (SourceKind::Service, _) => self.of_services(),
            (SourceKind::Container, Some(node)) => self.of_containers(&node).await,
            (SourceKind::Container, None) => Ok(Vec::new()),
        };
        let all = all.map_err(|error| JobError::new(FailureKind::Node, error.message))?;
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

    fn of_services(&self) -> Result<Vec<Wanted>> {
        let state = self.state()?.unwrap_or_default();
        let mut all = Vec::new();
        for service in state
            .services()
            .iter()
            .filter(|service| service.spec.labels.contains_key(BACKUP))
        {
            all.extend(
                data_sets(&state, service)
                    .into_iter()
                    .filter_map(|set| of_replica(&state, service, set)),
            );
        }
        Ok(merge(all))
    }

    async fn of_containers(&self, node: &ClusterNode) -> Result<Vec<Wanted>> {
        let labelled: Vec<ContainerSummary> = self.get(node, LABELLED).await?;
        if !labelled.iter().any(containers::is_labelled) {
            return Ok(Vec::new());
        }
        let containers: Vec<ContainerSummary> = self.get(node, "/containers/json?all=1").await?;
        let VolumeListResponse { mut volumes, .. } = self.get(node, "/volumes").await?;
        volumes.retain(|volume| {
            VolumeStorage::of(&volume.driver, volume.options.keys()) == VolumeStorage::Local
                && !volume.labels.contains_key(ANONYMOUS)
        });
        let host = containers::Host {
            node_id: &node.id,
            node: &node.name,
            containers: &containers,
            local_volumes: &volumes.into_iter().map(|volume| volume.name).collect(),
            is_system_path,
        };
        Ok(merge(host.wanted()))
    }

    async fn get<T: DeserializeOwned>(&self, node: &ClusterNode, path: &str) -> Result<T> {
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

fn of_replica(state: &State, service: &Service, set: DataSet) -> Option<Wanted> {
    let (name, labels) = (&service.spec.name, &service.spec.labels);
    let running = state.tasks_of_slot(&service.id, set.slot).find(|task| {
        task.status.state == TaskState::Running && set.node.as_ref().is_none_or(|node| *node == task.node_id)
    });
    // A dump needs no volume.
    let node = set
        .node
        .as_ref()
        .or(running.map(|task| &task.node_id))
        .and_then(|id| state.node(id));
    let mut members: Vec<String> = set.members.into_iter().map(|(service, _)| service).collect();
    members.dedup();
    let subject = Subject {
        kind: SourceKind::Service,
        owner: name.clone(),
        slot: set.slot,
        members,
        stack: labels.get(STACK).cloned().unwrap_or_default(),
        node_id: node.map(|node| node.id.to_string()).unwrap_or_default(),
        node: node.map_or("", |node| node.display_name()).to_owned(),
        volumes: set.volumes,
        skipped: set.uncovered,
        ..Subject::default()
    };
    let mut wanted = Wanted::new(
        format!("{name}.{}", set.slot),
        format!("services/{name}"),
        subject,
        labels,
    )?;
    wanted.container = running.map(|task| task.name());
    let volumes = &wanted.subject.volumes;
    let mut absent = node.map_or_else(Vec::new, |node| {
        Restore::new(state, &wanted.subject, &[]).mounted(node)
    });
    absent.retain(|name| !volumes.contains(name));
    wanted.lacks_data = node.is_none() || (running.is_none() && volumes.is_empty() && !absent.is_empty());
    wanted.absent = absent;
    Some(wanted)
}
