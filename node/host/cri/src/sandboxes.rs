//! The calls on sandboxes. Every step of the teardown can be repeated, so it also rolls a failed setup back.

use crate::error::{Result, blocking, engine, failed, if_found, invalid};
use crate::runtime::{Runtime, info, now};
use crate::sandbox::{Definition, Phase, Sandbox, State};
use futures_util::FutureExt;
use futures_util::future::join_all;
use serde_json::json;
use shoal_api_cri::ContainerEventType::*;
use shoal_api_cri::*;
use shoal_node_core_cri::sandbox::{label_options, name, plan, resolv_conf};
use shoal_node_core_cri::status::selects;
use shoal_node_drivers_shim::Shim;
use shoal_node_engine::pods::Setup;
use shoal_node_os::file;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// For the CNI programs of a cancelled call. One that is killed halfway can leave what its DEL does not find.
const CANCEL_GRACE: Duration = Duration::from_secs(1);

impl Runtime {
    pub(crate) async fn run_pod_sandbox(
        self: &Arc<Self>,
        request: RunPodSandboxRequest,
        cancel: &CancellationToken,
    ) -> Result<RunPodSandboxResponse> {
        let this = self.clone();
        let sandbox = blocking(move || this.define(request)).await?;
        let id = sandbox.id();
        if let Err(status) = self.set_up(&sandbox, cancel).await {
            if let Err(error) = self.remove_sandbox(&sandbox).await {
                // kubelet finds it in the list, and repeats the removal.
                tracing::warn!(id, error = error.message(), "could not roll back a sandbox");
                self.sandboxes.insert(id, sandbox.clone());
            }
            return Err(status);
        }
        self.sandboxes.insert(id, sandbox.clone());
        self.emit(ContainerCreatedEvent, id, id);
        self.emit(ContainerStartedEvent, id, id);
        Ok(RunPodSandboxResponse {
            pod_sandbox_id: id.into(),
        })
    }

    /// Validates the request and reserves the name. Blocks.
    fn define(&self, request: RunPodSandboxRequest) -> Result<Arc<Sandbox>> {
        let (config, handler) = (request.config.unwrap_or_default(), request.runtime_handler);
        let mut shared =
            plan(&config, &rustix::system::uname().nodename().to_string_lossy()).map_err(invalid)?;
        if !self.handlers().contains(&handler) {
            return Err(invalid(format!("no runtime for {handler:?} is configured")));
        }
        shared.id = hex::encode(rand::random::<[u8; 32]>());
        (shared.dir, shared.run_dir) = (self.records.join(&shared.id), self.runs.join(&shared.id));
        let state = State {
            network: self.plan_network(&shared, &config)?,
            memory_limit: config
                .linux
                .as_ref()
                .map_or(0, |linux| memory_limit(&linux.resources, &linux.overhead)),
            ..State::default()
        };
        let owner = self
            .names
            .lock()
            .entry(name(&config))
            .or_insert_with(|| shared.id.clone())
            .clone();
        if owner != shared.id {
            return Err(Status::already_exists(format!(
                "name {:?} is reserved for sandbox {owner}",
                name(&config)
            )));
        }
        let options = label_options(&config, &shared);
        if let Err(error) = self.engine.pods.label_sandbox(&mut shared, &options) {
            self.names.lock().remove(&name(&config));
            return Err(engine("label sandbox", &shared.id)(error));
        }
        Ok(Sandbox::new(
            Definition {
                shared,
                config,
                handler,
                created_at: now(),
                boot_id: self.boot_id.clone(),
            },
            state,
        ))
    }

    async fn set_up(self: &Arc<Self>, sandbox: &Arc<Sandbox>, cancel: &CancellationToken) -> Result<()> {
        let (pods, id) = (&self.engine.pods, sandbox.id());
        let Definition { shared, config, .. } = &sandbox.definition;
        let setup = Setup {
            resolv_conf: config.dns_config.as_ref().map(resolv_conf),
            sysctls: config
                .linux
                .as_ref()
                .map(|linux| linux.sysctls.clone())
                .unwrap_or_default(),
        };
        for dir in [&shared.run_dir, &shared.dir] {
            std::fs::create_dir(dir).map_err(failed("create the directories of sandbox", id))?;
        }
        // Recovery finds mounts without a record, but not the cgroup of a process.
        let (saved, process) = match shared.needs_process() {
            true => (
                sandbox.save_record().await,
                pods.create_sandbox(shared, &setup).await,
            ),
            false => tokio::join!(sandbox.save_record(), pods.create_sandbox(shared, &setup)),
        };
        let process = saved.and(process.map_err(engine("create sandbox", id)))?;
        tokio::select! {
            attached = self.attach_network(sandbox) => attached?,
            () = cancel.cancelled().then(|()| tokio::time::sleep(CANCEL_GRACE)) => {}
        }
        if cancel.is_cancelled() {
            return Err(Status::cancelled("the client cancelled the call"));
        }
        pods.configure_sandbox(shared, &setup)
            .await
            .map_err(engine("configure sandbox", id))?;
        sandbox.state.lock().phase = Phase::Ready;
        if let Some(shim) = process {
            self.watch_process(sandbox, shim);
        }
        sandbox.save_state()
    }

    /// A PID namespace is unusable once its process 1 has exited.
    pub(crate) fn watch_process(self: &Arc<Self>, sandbox: &Arc<Sandbox>, shim: Shim) {
        sandbox.state.lock().pid = shim.pid();
        let (this, sandbox) = (self.clone(), sandbox.clone());
        shoal_node_spawn::spawn(async move {
            shim.exited().await;
            sandbox.state.lock().pid = 0;
            if sandbox.begin_stopping() {
                this.emit(ContainerStoppedEvent, sandbox.id(), sandbox.id());
            }
        });
    }

    pub(crate) async fn stop_pod_sandbox(
        &self,
        request: StopPodSandboxRequest,
        _: &CancellationToken,
    ) -> Result<StopPodSandboxResponse> {
        if let Some(sandbox) = if_found(self.sandboxes.get(&request.pod_sandbox_id))? {
            self.stop_sandbox(&sandbox).await?;
        }
        Ok(StopPodSandboxResponse {})
    }

    pub(crate) async fn stop_sandbox(&self, sandbox: &Arc<Sandbox>) -> Result<()> {
        let (id, _turn) = (sandbox.id(), sandbox.turn.write().await);
        let was_ready = sandbox.begin_stopping();
        // A full disk must not prevent the eviction of a pod. Without these two writes, recovery repeats the stop.
        let warn = |error: Status| {
            tracing::warn!(
                id,
                error = error.message(),
                "could not save a pod sandbox's stopped state"
            )
        };
        if was_ready {
            sandbox.save_state().unwrap_or_else(warn);
        }
        let members = self.members(sandbox);
        let stopped = join_all(members.iter().map(|container| self.stop(container, 0))).await;
        stopped.into_iter().collect::<Result<()>>()?;
        if was_ready {
            self.emit(ContainerStoppedEvent, id, id);
        }
        if sandbox.phase() == Phase::Stopped {
            return Ok(());
        }
        let detached = self.detach_network(sandbox).await;
        // The next DEL may need the interface, to find its NAT rules or to return its device.
        if !sandbox.addresses().is_empty() {
            return detached;
        }
        let destroyed = self.engine.pods.destroy_sandbox(sandbox.shared()).await;
        let done = detached.and(destroyed.map_err(engine("stop sandbox", id)));
        if done.is_ok() {
            sandbox.state.lock().phase = Phase::Stopped;
        }
        sandbox.save_record().await.unwrap_or_else(warn);
        done
    }

    pub(crate) async fn remove_pod_sandbox(
        &self,
        request: RemovePodSandboxRequest,
        _: &CancellationToken,
    ) -> Result<RemovePodSandboxResponse> {
        if let Some(sandbox) = if_found(self.sandboxes.get(&request.pod_sandbox_id))? {
            self.remove_sandbox(&sandbox).await?;
        }
        Ok(RemovePodSandboxResponse {})
    }

    pub(crate) async fn remove_sandbox(&self, sandbox: &Arc<Sandbox>) -> Result<()> {
        self.stop_sandbox(sandbox).await?;
        let (id, _turn) = (sandbox.id(), sandbox.turn.write().await);
        for container in self.members(sandbox) {
            self.remove(&container).await?;
        }
        let own = sandbox.clone();
        blocking(move || {
            file::remove_directory(&own.shared().dir).map_err(failed("remove sandbox", own.id()))
        })
        .await?;
        self.emit(ContainerDeletedEvent, id, id);
        self.names.lock().retain(|_, owner| owner != id);
        self.sandboxes.remove(id);
        Ok(())
    }

    /// kubelet resizes the pod's cgroup itself. The limit is needed for the statistics.
    pub(crate) async fn update_pod_sandbox_resources(
        &self,
        request: UpdatePodSandboxResourcesRequest,
        _: &CancellationToken,
    ) -> Result<UpdatePodSandboxResourcesResponse> {
        let sandbox = self.sandboxes.get(&request.pod_sandbox_id)?;
        let _turn = sandbox.turn.write().await;
        sandbox.require_ready()?;
        sandbox.state.lock().memory_limit = memory_limit(&request.resources, &request.overhead);
        sandbox.save_state()?;
        Ok(UpdatePodSandboxResourcesResponse {})
    }

    pub(crate) fn list_pod_sandbox(&self, request: ListPodSandboxRequest) -> Result<EncodedList> {
        let filter = request.filter.unwrap_or_default();
        let selected = self.sandboxes.select(&filter.id, |sandbox| {
            filter
                .state
                .is_none_or(|wanted| wanted.state == sandbox.readiness())
                && selects(&filter.label_selector, &sandbox.definition.config.labels)
        });
        Ok(EncodedList {
            items: selected.iter().map(|sandbox| sandbox.list_item()).collect(),
        })
    }

    pub(crate) fn pod_sandbox_status(
        &self,
        request: PodSandboxStatusRequest,
    ) -> Result<PodSandboxStatusResponse> {
        let sandbox = self.sandboxes.get(&request.pod_sandbox_id)?;
        let (shared, pid) = (sandbox.shared(), sandbox.state.lock().pid);
        // Network tools look for the namespace where containerd and CRI-O report it.
        let details = || {
            let namespaces = Vec::from_iter(
                shared
                    .netns()
                    .map(|path| json!({"type": "network", "path": path.to_string_lossy()})),
            );
            json!({"pid": pid, "runtimeSpec": {"linux": {"namespaces": namespaces}}})
        };
        Ok(PodSandboxStatusResponse {
            timestamp: now(),
            status: Some(sandbox.status()),
            info: info(request.verbose, details),
            containers_statuses: self.statuses(&sandbox),
        })
    }
}

fn memory_limit(
    containers: &Option<LinuxContainerResources>,
    overhead: &Option<LinuxContainerResources>,
) -> i64 {
    match [containers, overhead]
        .map(|limits| limits.as_ref().map_or(0, |limits| limits.memory_limit_in_bytes))
    {
        [0, _] => 0,
        [limit, overhead] => limit.saturating_add(overhead),
    }
}
