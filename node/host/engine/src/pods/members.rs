//! The containers of pods.

use super::Pods;
use crate::blocking::blocking;
use crate::error::{Result, conflict, failed, rejected};
use crate::launch::{self, Source};
use crate::state::{Handle, Input, Owner};
use crate::{execs, ids};
use shoal_api_backend::CreateContainer;
use shoal_api_types::container::{CreateRequest, Resources, UpdateConfig};
use shoal_api_types::exec::{ExecCreateRequest, ExecStartRequest};
use shoal_node_core_pod::{ExtraLimits, Member, RunAs};
use shoal_node_drivers_cgroup::{Meter, Stats, Usage, Wanted};
use shoal_node_drivers_images::Image;
use shoal_node_drivers_shim::ExecHandle;
use shoal_node_os::layers::Layers;
use std::path::PathBuf;
use std::sync::Arc;

const ALL_COUNTERS: Wanted = Wanted {
    details: true,
    throttling: true,
    memory_events: true,
};

impl Pods {
    /// The containers of all pods.
    pub fn members(&self) -> Vec<Handle> {
        let mut all = self.containers.registry.all();
        all.retain(|handle| handle.view().record.owner() == Owner::Kubelet);
        all
    }

    /// Undoes its work on errors only: the caller must not drop the future.
    pub async fn create(
        &self,
        name: String,
        mut request: CreateRequest,
        mut member: Member,
        run_as: RunAs,
        image: Image,
    ) -> Result<Handle> {
        let (layers, devices) = (image.lower, request.host_config.resources.devices.clone());
        member.user = blocking(move || {
            for device in devices.iter() {
                launch::requested_devices(device)?;
            }
            let layers = Layers::open(layers.iter().map(PathBuf::as_path));
            let source = Source::Layers(layers.map_err(|e| failed("open the image's layers", e))?);
            run_as
                .resolve(&source.text("/etc/passwd")?, &source.text("/etc/group")?)
                .map_err(rejected)
        })
        .await?;
        let variables = std::mem::take(&mut request.config.env);
        let request = CreateContainer {
            name,
            platform: None,
            request,
            of_task: false,
            needs_lease: false,
            image_id: Some(image.id),
            read_only_non_recursive: false,
        };
        let id = ids::new();
        let run_dir = self.containers.actors.directories.runs.join(&id);
        // Before the record, so that every container can start. Recovery removes a run directory without a record.
        let created = match launch::environment::save_for_pod(&run_dir, &variables) {
            Ok(()) => {
                self.containers
                    .create_in(id, Some(Box::new(member)), request)
                    .await
            }
            Err(error) => Err(error),
        };
        if created.is_err() {
            let _ = crate::files::remove_tree(&run_dir);
        }
        self.containers.get(&created?.id)
    }

    pub async fn start(&self, container: &Handle) -> Result<()> {
        let verdict = container.ask(Input::Start).await?;
        verdict.map_err(|_| {
            conflict(format!(
                "container {} is running or being removed",
                container.id()
            ))
        })
    }

    /// Changes the limits that are not zero or empty.
    pub async fn resize(&self, container: &Handle, resources: Resources, extra: ExtraLimits) -> Result<()> {
        let update = Box::new(UpdateConfig {
            resources,
            ..UpdateConfig::default()
        });
        container
            .ask(|reply| Input::Update { update, extra, reply })
            .await
    }

    /// Starts a process in a container. It gets no events and no entry among Docker's execs, which probes would flood.
    pub async fn exec(
        &self,
        container: &Handle,
        request: ExecCreateRequest,
        kind: execs::ExecKind,
    ) -> Result<ExecHandle> {
        let (view, id, start) = (container.view(), ids::new(), ExecStartRequest::default());
        execs::running(&view, container.id())?;
        let execs = &self.containers.actors.execs;
        let made = execs.make(&view, &id, &Arc::new(request), &start, kind).await;
        made.map_err(|(_, error)| error)
    }

    /// Kills an exec with the processes that it has started.
    pub async fn kill_exec(&self, container: &Handle, exec: &ExecHandle) {
        let execs = &self.containers.actors.execs;
        execs.kill(&container.view().record, exec).await;
    }

    /// `None` unless the container is running. Blocks.
    pub fn usage(&self, container: &Handle) -> Option<Usage> {
        let view = Some(container.view()).filter(|view| view.phase().is_live())?;
        let meters = self.groups().meters(&view.record.host.resources.cgroup_parent);
        meters
            .iter()
            .find_map(|meter| meter.read(container.id(), ALL_COUNTERS))
    }

    /// The values that [`Pods::usage`] omits for speed. Blocks.
    pub fn cgroup_stats(&self, container: &Handle) -> Option<Stats> {
        self.groups().of(&container.view().record).ok()?.stats().ok()
    }

    /// The usage of a pod's cgroup, which includes its exited containers. Blocks.
    pub fn parent_usage(&self, cgroup_parent: &str) -> Option<Usage> {
        if cgroup_parent.is_empty() {
            return None;
        }
        let slice = self.groups().slice(cgroup_parent).ok()?;
        let path = slice.map_or_else(|| cgroup_parent.to_owned(), |slice| slice.path());
        Meter::open(&self.groups().hierarchy, &path)
            .ok()?
            .read(".", ALL_COUNTERS)
    }
}
