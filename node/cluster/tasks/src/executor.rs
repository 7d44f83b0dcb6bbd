//! Passes each call of the agent to the module that has that job.

use crate::runner::{TaskRunner, fatal};
use crate::status::status_of;
use crate::{
    description, end, image_reports, logs, network_owner, networks, plugin_tasks, prepare, start, volumes,
};
use async_trait::async_trait;
use shoal_api_wire::dispatcher::ImageQuery;
use shoal_node_agent::{
    Executor, Exit, LogLine, LogOptions, Peers, SecretsAndConfigs, ServiceFilter, Started, TaskError,
};
use shoal_node_core_host::task::TASK_ID;
use shoal_node_core_network::overlay::{Evidence, NetworkUpdate};
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{FoundVolume, ImageReport, NodeDescription, NodeId, Task, TaskId, VolumeQuery};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

#[async_trait]
impl Executor for TaskRunner {
    async fn describe(&self) -> NodeDescription {
        description::of(self).await
    }

    fn description_changes(&self) -> watch::Receiver<()> {
        description::changes(self)
    }

    async fn remove_plugins(&self, keep: &ServiceFilter<'_>) -> Result<(), TaskError> {
        plugin_tasks::remove_unused(self, keep).await.map_err(fatal)
    }

    async fn apply_networks(&self, update: NetworkUpdate) -> Result<(), TaskError> {
        networks::apply(&self.overlays, update).await?;
        self.attachments.applied(self.overlays.own_containers());
        Ok(())
    }

    async fn examine(&self) -> Result<Vec<String>, TaskError> {
        let overlays = self.overlays.clone();
        let examine = move || {
            overlays
                .compare()
                .and_then(|found| Ok([found, overlays.probe()?].concat()))
        };
        shoal_node_spawn::spawn_blocking(examine)
            .await
            .map_err(fatal)?
            .map_err(fatal)
    }

    async fn probe_tunnel_port(&self) -> Result<Vec<String>, TaskError> {
        let overlays = self.overlays.clone();
        let probed = shoal_node_spawn::spawn_blocking(move || overlays.probe_tunnel_port());
        probed.await.map_err(fatal)?.map_err(fatal)
    }

    fn data_path_address(&self) -> Option<std::net::Ipv4Addr> {
        self.overlays.data_path_address()
    }

    async fn check_paths(&self, is_assigned: bool, cross_checked: bool, timeout: Duration) -> Vec<NodeId> {
        let overlays = self.overlays.clone();
        networks::probe(move || overlays.check_paths(is_assigned, cross_checked, timeout)).await
    }

    async fn probe_hosts(&self, hosts: Vec<(NodeId, Evidence)>, timeout: Duration) -> Vec<(NodeId, bool)> {
        let overlays = self.overlays.clone();
        networks::probe(move || overlays.probe_hosts(hosts, timeout)).await
    }

    async fn starting_container(&self, task: &Task) -> Option<ContainerStatus> {
        if task.networks.is_empty() {
            return None;
        }
        let container = self.inspect(task).await.ok()?;
        // Any other task is reported as running right away.
        (container.config.healthcheck.is_some() || !task.ports.is_empty())
            .then(|| status_of(task, &container))
    }

    fn joined(&self, peers: Peers, managers: shoal_node_agent::Attachments) {
        self.images
            .keep_for(Arc::new(image_reports::ClusterServices(peers.clone())));
        let services = volumes::ClusterServices(peers.clone());
        self.inventory.volumes.keep_for(Arc::new(services));
        self.others.set(peers);
        self.images.trust().set_peers(Arc::new(self.others.clone()));
        self.attachments.joined(managers);
        self.conditions.set_enabled(true);
    }

    async fn leaving(&self) {
        self.conditions.set_enabled(false);
        self.attachments.leave().await;
    }

    fn set_trust_policy(&self, policy: &str) {
        self.images.trust().set_cluster_policy_nonblocking(policy);
    }

    fn has_kernel_wireguard(&self) -> bool {
        self.overlays.has_kernel_wireguard()
    }

    fn allow_keys_on_disk(&self, is_allowed: bool) {
        self.overlays.allow_saved_key(is_allowed);
    }

    async fn query_image(&self, query: &ImageQuery) -> ImageReport {
        image_reports::respond(self, query).await
    }

    async fn query_volumes(&self, query: &VolumeQuery) -> Result<Vec<FoundVolume>, TaskError> {
        volumes::query(self, query).await
    }

    async fn await_others(&self, task: &Task) -> Result<(), TaskError> {
        network_owner::await_start(self, task).await
    }

    async fn fetch(
        &self,
        task: &Task,
        secrets_and_configs: &SecretsAndConfigs,
    ) -> Result<Option<String>, TaskError> {
        prepare::fetch(self, task, secrets_and_configs).await
    }

    async fn prefetch(&self, task: &Task) -> Result<(), TaskError> {
        prepare::prefetch(self, task).await
    }

    async fn prepare(&self, task: &Task, image_id: Option<String>) -> Result<(), TaskError> {
        prepare::prepare(self, task, image_id).await
    }

    async fn start(
        &self,
        task: &Task,
        secrets_and_configs: &SecretsAndConfigs,
        deadline: Option<Duration>,
    ) -> Result<Started, TaskError> {
        start::start(self, task, secrets_and_configs, deadline).await
    }

    async fn make_room(&self) {
        self.engine.make_room().await;
    }

    async fn can_restart(&self, task: &Task) -> bool {
        start::can_restart(self, task).await
    }

    async fn disconnection(&self, task: Arc<Task>, announced: Option<String>) -> Option<String> {
        let overlays = self.overlays.clone();
        let find = move || networks::disconnection(&overlays, &task, announced.as_deref());
        shoal_node_spawn::spawn_blocking(find).await.ok()?
    }

    async fn restart(
        &self,
        task: &Task,
        secrets_and_configs: &SecretsAndConfigs,
    ) -> Result<Started, TaskError> {
        start::restart(self, task, secrets_and_configs).await
    }

    fn renew_leases(&self, deadlines: &[(TaskId, Duration)]) {
        let leases = deadlines.iter().map(|(task, at)| (task.as_str(), *at));
        self.engine.renew_leases(&leases.collect());
    }

    async fn fence(&self, task: &Task) -> Result<(), TaskError> {
        end::fence(self, task).await
    }

    async fn await_ready(
        &self,
        task: &Task,
        report_delay: &(dyn Fn(String) + Sync),
    ) -> Result<(), TaskError> {
        start::await_ready(self, task, report_delay).await
    }

    async fn watch_ports(&self, task: &Task, report: &(dyn Fn(Vec<u16>, String) + Sync)) {
        crate::listening::watch_served(self, task, report).await;
    }

    async fn passes_probe(&self, task: &Task, report: &(dyn Fn(String) + Sync)) -> bool {
        crate::probe::passes(self, task, report).await
    }

    async fn wait(&self, task: &Task) -> Result<Exit, TaskError> {
        end::wait(self, task).await
    }

    async fn shutdown(&self, task: &Task) -> Result<(), TaskError> {
        end::shutdown(self, task).await
    }

    async fn remove(&self, task: &TaskId) -> Result<(), TaskError> {
        end::remove(self, task).await
    }

    async fn tasks(&self) -> Result<Vec<TaskId>, TaskError> {
        let found = self.labelled(TASK_ID.to_string()).await?;
        let id = |labels: &std::collections::BTreeMap<String, String>| {
            labels.get(TASK_ID).map(|id| TaskId::from(id.as_str()))
        };
        Ok(found.iter().filter_map(|c| id(&c.labels)).collect())
    }

    async fn logs(&self, task: &Task, options: LogOptions) -> Result<mpsc::Receiver<LogLine>, TaskError> {
        logs::read(self.containers.as_ref(), &task.name(), options).await
    }
}
