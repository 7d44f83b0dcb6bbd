//! Runs the agent's tasks on this host's engine, through the same traits that serve the API.
//!
//! A task is a container with Docker's name and labels; by its label it is found again, so nothing about tasks is kept
//! here and every act may be asked for twice.

use crate::attachments::Attachments;
use crate::{
    Inventory, description, health, image, image_reports, listening, logs, network_owner, networks,
    node_fault, plugin_tasks, volumes,
};
use async_trait::async_trait;
use futures_util::{StreamExt, TryFutureExt};
use shoal_api_backend::{
    Class, Containers, CreateContainer, ListContainers, Listed, Networks, RemoveContainer, StopContainer,
    System, WaitCondition,
};
use shoal_api_types::Filters;
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::AllowList;
use shoal_api_wire::dispatcher::ImageQuery;
use shoal_node_agent::{
    Executor, Exit, LogLine, LogOptions, Peers, SecretsAndConfigs, ServiceFilter, Started, TaskError,
};
use shoal_node_core_host::restrictions::{self, TaskNeeds};
use shoal_node_core_host::task::{self, OWN_NETWORKS, TASK_ID, TaskFile, run_options, shared_network, start};
use shoal_node_core_network::overlay::{Evidence, NetworkUpdate};
use shoal_node_engine::{ImagesService, Lease, OverlayNetworks, TaskFiles};
use shoal_node_peers::CurrentPeers;
use shoal_raft_objects::node::GenericResource;
use shoal_raft_objects::service::PortConfig;
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{FoundVolume, ImageReport, NodeDescription, NodeId, Task, TaskId, VolumeQuery};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// The engine as tasks need it.
#[derive(Clone)]
pub struct TaskRunner {
    pub containers: Arc<dyn Containers>,
    /// The same containers, for operations that the API does not have.
    pub engine: shoal_node_engine::Containers,
    /// Secrets and configs on their way into containers.
    pub files: TaskFiles,
    pub images: ImagesService,
    pub system: Arc<dyn System>,
    pub networks: Arc<dyn Networks>,
    pub overlays: OverlayNetworks,
    pub attachments: Attachments,
    pub inventory: Inventory,
    pub managed_plugins: Arc<dyn shoal_api_backend::Plugins>,
    /// What a user says that this host has.
    pub generic: Vec<GenericResource>,
    /// The options of `docker run` that services may use here.
    pub allowed: AllowList,
    pub credential_helpers: crate::CredentialHelpers,
    /// Other nodes may copy images from this one.
    pub shares_images: bool,
    /// The other nodes, while this one is in a cluster.
    pub others: CurrentPeers,
    pub conditions: shoal_node_conditions::Conditions,
    pub description: Arc<crate::LastDescription>,
}

pub(crate) fn fatal(e: impl std::fmt::Display) -> TaskError {
    TaskError::Fatal(e.to_string())
}

impl TaskRunner {
    pub fn peers(&self) -> Option<Peers> {
        self.others.get()
    }

    pub(crate) async fn labelled(&self, label: String) -> Result<Vec<Arc<Listed>>, TaskError> {
        let mut filters = Filters::new();
        filters.add("label", label);
        let options = ListContainers {
            all: true,
            filters,
            ..ListContainers::default()
        };
        let found = self.containers.list(options).await;
        found.map_err(|e| TaskError::Temporary(e.to_string()))
    }

    async fn create(&self, task: &Task, image_id: Option<String>) -> Result<(), TaskError> {
        let networks = networks::of_task(self, task).await?;
        let mut request = task::request(task, &networks, &hostname()).map_err(fatal)?;
        let _held = volumes::prepare(self, task, image_id.as_deref(), &mut request).await?;
        let create = CreateContainer {
            name: task.name(),
            request,
            of_task: true,
            needs_lease: task.lease.is_some(),
            image_id,
            ..CreateContainer::default()
        };
        match self.containers.create(create).await {
            Ok(_) => Ok(()),
            // Made by an earlier attempt whose answer was cut off.
            Err(e) if e.class == Class::Conflict && self.inspect(task).await.is_ok() => Ok(()),
            Err(e) => Err(fatal(e)),
        }
    }

    async fn started(&self, task: &Task) -> Result<Started, TaskError> {
        let container = self.inspect(task).await?;
        Ok(Started {
            container: status_of(task, &container),
            ports: ports(&container),
        })
    }

    async fn has_run(&self, task: &Task) -> bool {
        let container = self.inspect(task).await;
        let was_started = |error: &str| error.is_empty() || node_fault::is_lease_expiry(task, error);
        container.is_ok_and(|c| c.state.status == "exited" && was_started(&c.state.error))
    }

    /// By name: one look-up instead of a list, on the path that every start takes.
    async fn inspect(&self, task: &Task) -> Result<ContainerInspect, TaskError> {
        self.containers.inspect(&task.name(), false).await.map_err(fatal)
    }
}

/// The task's secrets and configs as its container gets them.
fn files(task: &Task, secrets_and_configs: &SecretsAndConfigs) -> Result<Vec<TaskFile>, TaskError> {
    let SecretsAndConfigs { secrets, configs } = secrets_and_configs;
    task::files(task, secrets, configs, &hostname()).map_err(fatal)
}

fn stop_options(task: &Task) -> StopContainer {
    StopContainer {
        signal: None,
        timeout: Some(task::grace_seconds(task)),
    }
}

fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn status_of(task: &Task, container: &ContainerInspect) -> ContainerStatus {
    let named = task
        .spec
        .container_spec
        .iter()
        .any(|spec| !spec.hostname.is_empty());
    ContainerStatus {
        // With what templates in it have become.
        hostname: match named {
            true => container.config.hostname.clone(),
            false => String::new(),
        },
        http_port: listening::http_port(task, container),
        writes_volume: container
            .mounts
            .iter()
            .any(|mount| mount.rw && mount.kind == MountType::Volume),
        generated_volumes: volumes::generated(task, container),
        warnings: crate::project_files::warnings(task, container),
        container_id: container.id.clone(),
        pid: i32::try_from(container.state.pid).unwrap_or(0),
        exit_code: i32::try_from(container.state.exit_code).unwrap_or(-1),
    }
}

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
        tokio::task::spawn_blocking(examine)
            .await
            .map_err(fatal)?
            .map_err(fatal)
    }

    async fn probe_tunnel_port(&self) -> Result<Vec<String>, TaskError> {
        let overlays = self.overlays.clone();
        let probed = tokio::task::spawn_blocking(move || overlays.probe_tunnel_port());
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
        if let Some(spec) = &task.spec.plugin_spec {
            if task.lease.is_some() {
                return Err(fatal(
                    "a plugin cannot run at most once: remove the label shoal.node-loss",
                ));
            }
            return plugin_tasks::install(self, task, spec).await.map(|()| None);
        }
        volumes::adopt_from_predecessor(self, task).await?;
        // What cannot be had is told before anything is fetched or made.
        run_options::admit(task, &self.allowed).map_err(fatal)?;
        files(task, secrets_and_configs)?;
        if self.containers.inspect(&task.name(), false).await.is_ok() {
            return Ok(None);
        }
        // A manager of an earlier release schedules without regard to them.
        if let Some(own) = self.engine.restrictions()
            && let Some(why) = restrictions::message(own.against_task(&TaskNeeds::of(task)))
        {
            return Err(fatal(why));
        }
        for attachment in &task.networks {
            networks::wait(&self.overlays, attachment.network.as_str()).await?;
        }
        let fetched = crate::project_files::fetch(self, task).and_then(|()| image::ensure(self, task));
        match fetched.await {
            Ok(image_id) => Ok(image_id),
            Err(error) => Err(node_fault::classify_fetch(self, task, error).await),
        }
    }

    async fn prefetch(&self, task: &Task) -> Result<(), TaskError> {
        crate::project_files::fetch(self, task).await?;
        let image_id = image::ensure(self, task).await?;
        volumes::check_image(self, task, image_id.as_deref()).await
    }

    async fn prepare(&self, task: &Task, image_id: Option<String>) -> Result<(), TaskError> {
        if task.spec.plugin_spec.is_some() || self.containers.contains(&task.name()) {
            return Ok(());
        }
        if let Err(error) = self.create(task, image_id).await {
            // Without a container, no removal would find the networks that were made for it.
            for network in &task.node_networks {
                networks::forget_own(self, &network.name).await;
            }
            return Err(node_fault::classify(self, task, error).await);
        }
        Ok(())
    }

    async fn start(
        &self,
        task: &Task,
        secrets_and_configs: &SecretsAndConfigs,
        deadline: Option<Duration>,
    ) -> Result<Started, TaskError> {
        if let Some(spec) = &task.spec.plugin_spec {
            return plugin_tasks::start(self, task, spec)
                .await
                .map(|()| Started::default());
        }
        // The daemon may have restarted with a shorter list since the container was created.
        run_options::admit(task, &self.allowed).map_err(fatal)?;
        let supplied = self.files.supply(&task.name(), files(task, secrets_and_configs)?);
        let lease = deadline.map(|deadline| {
            self.engine.supply_lease(
                task.id.as_str(),
                Lease {
                    deadline,
                    freezes: task.lease_freezes,
                },
            )
        });
        match self.containers.start(&task.name()).await {
            Ok(()) => {}
            Err(e) if e.class == Class::NotModified => {}
            // It was started before the daemon was, and has ended since: how, the wait for its end tells.
            Err(e) if e.class == Class::Conflict && self.has_run(task).await => {}
            Err(e) => return Err(node_fault::classify_start(self, task, fatal(e)).await),
        }
        drop((supplied, lease));
        self.started(task).await
    }

    async fn can_restart(&self, task: &Task) -> bool {
        let is_applied = |id: &str| matches!(self.overlays.applied(id), Ok(Some(_)));
        task.networks.iter().all(|on| is_applied(on.network.as_str()))
            && self.containers.contains(&task.name())
            && network_owner::find(self, task).await.is_ok()
    }

    async fn restart(
        &self,
        task: &Task,
        secrets_and_configs: &SecretsAndConfigs,
    ) -> Result<Started, TaskError> {
        run_options::admit(task, &self.allowed).map_err(fatal)?;
        volumes::check_used(self, task, &self.inspect(task).await?).await?;
        let _held = volumes::hold_current(self, task).await?;
        let _supplied = self.files.supply(&task.name(), files(task, secrets_and_configs)?);
        match self.engine.start_task_again(&task.name()).await {
            Err(e) if e.class != Class::NotModified => Err(fatal(e)),
            _ => self.started(task).await,
        }
    }

    fn renew_leases(&self, deadlines: &[(TaskId, Duration)]) {
        let leases = deadlines.iter().map(|(task, at)| (task.as_str(), *at));
        self.engine.renew_leases(&leases.collect());
    }

    async fn fence(&self, task: &Task) -> Result<(), TaskError> {
        let fenced = self
            .engine
            .fence_task(task.id.as_str(), &stop_options(task))
            .await;
        fenced.map_err(|e| TaskError::Temporary(e.to_string()))
    }

    async fn await_ready(
        &self,
        task: &Task,
        report_delay: &(dyn Fn(String) + Sync),
    ) -> Result<(), TaskError> {
        if task.spec.plugin_spec.is_some() {
            return Ok(());
        }
        let container = self.inspect(task).await?;
        let reachable = listening::await_reachable(self, task, &container, report_delay);
        if !health::is_checked(&container) {
            listening::await_listening(task, container.state.pid).await;
            reachable.await;
            return Ok(());
        }
        let (system, containers) = (self.system.as_ref(), self.containers.as_ref());
        let ready = async {
            health::await_healthy(system, containers, task).await?;
            tokio::select! {
                biased;
                () = reachable => Ok(()),
                () = health::await_unhealthy(system, containers, &container.id) => Err(fatal(start::UNHEALTHY)),
            }
        };
        tokio::select! {
            ready = ready => ready,
            () = network_owner::await_end(self, &container) => Err(fatal(shared_network::lost(task))),
        }
    }

    async fn wait(&self, task: &Task) -> Result<Exit, TaskError> {
        if let Some(spec) = &task.spec.plugin_spec {
            return Err(plugin_tasks::wait(self, task, spec).await);
        }
        let name = task.name();
        let mut end = self
            .containers
            .wait(&name, WaitCondition::NotRunning)
            .await
            .map_err(fatal)?;
        let container = self.inspect(task).await?;
        let was_running = container.state.running;
        let checked = health::is_checked(&container);
        let unhealthy = async {
            if checked {
                health::await_unhealthy(self.system.as_ref(), self.containers.as_ref(), &name).await;
            } else {
                std::future::pending::<()>().await;
            }
        };
        let sick = tokio::select! {
            _ = end.next() => false,
            () = unhealthy => true,
            () = network_owner::await_end(self, &container) => {
                self.shutdown(task).await?;
                false
            }
        };
        if sick {
            self.shutdown(task).await?;
        }
        let container = self.inspect(task).await?;
        let status = status_of(task, &container);
        let error = match sick {
            true => Some(start::UNHEALTHY.to_owned()),
            // With code 0 the error only says that a full disk did not take the record of the exit.
            false => Some(container.state.error.clone()).filter(|e| !e.is_empty() && status.exit_code != 0),
        };
        let fault = node_fault::of_exit(self, task, &container).await;
        Ok(Exit {
            code: status.exit_code,
            node_fault: fault.is_some(),
            was_running,
            stopped_by_user: !sick && fault.is_none() && self.engine.was_stopped(&name),
            error: fault.or(error),
            container: status,
        })
    }

    async fn shutdown(&self, task: &Task) -> Result<(), TaskError> {
        networks::finish_exchanges(self.containers.as_ref(), task).await;
        match self.containers.stop(&task.name(), stop_options(task)).await {
            Ok(()) => Ok(()),
            Err(e) if matches!(e.class, Class::NotFound | Class::NotModified) => Ok(()),
            Err(e) => Err(TaskError::Temporary(e.to_string())),
        }
    }

    async fn remove(&self, task: &TaskId) -> Result<(), TaskError> {
        // More than one only if a creation was cut off and repeated.
        let found = self.labelled(format!("{TASK_ID}={task}")).await?;
        for container in &found {
            let options = RemoveContainer {
                volumes: true,
                force: true,
                link: false,
            };
            match self.containers.remove(&container.id, options).await {
                Ok(()) => {}
                // Gone, or going by somebody else's hand.
                Err(e) if matches!(e.class, Class::NotFound | Class::Conflict) => {}
                Err(e) => return Err(TaskError::Temporary(e.to_string())),
            }
        }
        for container in &found {
            if let Some(names) = container.labels.get(OWN_NETWORKS) {
                networks::forget_own(self, names).await;
            }
        }
        Ok(())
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

/// The host ports that the container really has.
fn ports(container: &ContainerInspect) -> Vec<PortConfig> {
    let mut found = Vec::new();
    for (port, bindings) in container.network_settings.ports.iter() {
        let (target, protocol) = port.split_once('/').unwrap_or((port, "tcp"));
        for binding in bindings.iter() {
            if let (Ok(target_port), Ok(published_port)) = (target.parse(), binding.host_port.parse()) {
                found.push(PortConfig {
                    name: String::new(),
                    protocol: protocol.to_owned(),
                    target_port,
                    published_port,
                    publish_mode: "host".into(),
                });
            }
        }
    }
    // IPv4 and IPv6 bindings of one port are one port to the user.
    found.sort();
    found.dedup();
    found
}
