//! `docker create`: from a request to a directory that survives anything.

use super::actor::{Services, Stored, spawn};
use super::modes::{HOST_AND_LINKS, known_container};
use super::validate::Checks;
use super::{Containers, image_config, mounts};
use crate::blocking::blocking;
use crate::error::{Result, invalid, io};
use crate::project_files;
use crate::roots::Roots;
use crate::state::{MountRecord, Record, Registry, Run, attributes};
use crate::volumes::{Fill, VolumeTable};
use crate::{clock, files, ids};
use shoal_api_backend::CreateContainer;
use shoal_api_types::container::{CreateRequest, CreateResponse, HostConfig};
use shoal_api_types::mount::MountType;
use shoal_api_types::network::EndpointSettings;
use shoal_node_core_host::{binds, labels, names, selinux, signals};
use shoal_node_core_pod::Member;
use shoal_node_drivers_images::{Image, Images};
use shoal_node_drivers_runtime::quota::Quotas;
use shoal_node_networks::NetworkTable;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

pub struct Creator {
    pub checks: Checks,
    pub registry: Registry,
    pub images: Images,
    pub trust: shoal_node_trust::Trust,
    pub networks: NetworkTable,
    pub volumes: VolumeTable,
    pub roots: Roots,
    /// Where the data root's file system can hold directories to a size.
    pub quotas: Option<Arc<Quotas>>,
    /// What the new container's actor works with.
    pub actors: Arc<Services>,
}

impl Containers {
    /// Undoes its work on errors only: the caller must not drop the future.
    pub async fn create(&self, request: CreateContainer) -> Result<CreateResponse> {
        self.create_in(ids::new(), None, request).await
    }

    pub(crate) async fn create_in(
        &self,
        id: String,
        pod: Option<Box<Member>>,
        request: CreateContainer,
    ) -> Result<CreateResponse> {
        let name = match request.name.as_str() {
            "" => self.registry.reserve_generated(&id)?,
            given => {
                let given = names::check(given).map_err(invalid)?;
                self.registry.reserve(given, &id)?;
                given.to_string()
            }
        };
        let done = self.creator.create(&id, &name, pod, None, request).await;
        if done.is_err() {
            self.registry.release(&name, &id);
        }
        done
    }
}

impl Creator {
    /// `name` is reserved. A container with a `predecessor` takes over its mounts and networks.
    pub(super) async fn create(
        &self,
        id: &str,
        name: &str,
        pod: Option<Box<Member>>,
        predecessor: Option<&Record>,
        request: CreateContainer,
    ) -> Result<CreateResponse> {
        let CreateContainer {
            name: _,
            platform,
            request,
            of_task,
            needs_lease,
            image_id,
            read_only_non_recursive,
        } = request;
        let CreateRequest {
            config,
            mut host_config,
            networking_config,
        } = request;
        // Docker's bounds, such as 6 MiB of memory, are not those of Kubernetes.
        let pod_limits = pod.is_some().then(|| std::mem::take(&mut host_config.resources));
        let mut warnings = self.checks.check(&config, &mut host_config)?;
        if let Some(limits) = pod_limits {
            host_config.resources = limits;
        }
        self.checks.complete(&mut host_config);
        self.actors
            .logs
            .check_driver(&host_config.log_config.kind)
            .await?;
        if config.image.is_empty() {
            return Err(invalid("config cannot be empty in order to create a container"));
        }
        let image = image_id.as_ref().unwrap_or(&config.image);
        let image = crate::images::find_for(&self.images, image, platform.as_ref())?;
        project_files::refuse_to_run(&image)?;
        warnings.extend(crate::images::admit(&self.trust, &config.image, &image).await?);
        if platform.is_none() {
            warnings.extend(crate::images::foreign(&image));
        }
        if host_config.mounts.iter().any(|m| m.kind == MountType::Image) {
            warnings.push("Image mount is an experimental feature".into());
        }
        // In Docker's order, which decides the error if several things are wrong.
        let endpoints = networking_config.endpoints_config.into_map();
        let networks = match pod {
            Some(_) => BTreeMap::new(),
            None => {
                self.endpoints(networks(&host_config.network_mode, endpoints), of_task)
                    .await?
            }
        };
        self.name_containers(&mut host_config)?;
        // Before the merge: an image's label must not relabel the host's files.
        let bind_modes = match of_task {
            true => selinux::relabelled_binds(&config).map_err(invalid)?,
            false => BTreeMap::new(),
        };
        let own_hostname = config.hostname.clone();
        let requested = (pod.is_none() && !of_task).then(|| Box::new(config.clone()));
        let mut config = match pod {
            Some(_) => image_config::merge_for_pod(config, crate::images::config_of(&image)),
            None => image_config::merge(config, crate::images::config_of(&image)),
        };
        image_config::expand_port_ranges(&mut config)?;
        let (path, args) = image_config::command(&config)?;
        config.hostname = self.hostname(id, own_hostname, &host_config);
        if !config.working_dir.is_empty() {
            config.working_dir = binds::clean(&config.working_dir);
        }
        let mode = host_config.network_mode.clone();
        if matches!(mode.as_str(), "host" | "none") && networks.len() > 1 {
            return Err(invalid(format!(
                "conflicting options: cannot attach both {mode} and other networks"
            )));
        }
        let legacy = mode == "bridge" && networks.contains_key("bridge");
        self.name_links(&mut host_config, legacy)?;
        let stop_signal = signals::number(&config.stop_signal).unwrap_or(15);
        match of_task {
            true => self.volumes.check_task_mounts(&host_config.mounts).await?,
            // Only warnings: labels also come from images, which the user may be unable to change.
            false => warnings.extend(labels::container_warnings(&config, &host_config)),
        }
        let resolved = mounts::resolve(
            self,
            id,
            &config,
            &host_config,
            read_only_non_recursive,
            predecessor,
        )
        .await?;
        let mut record = Record {
            id: id.into(),
            name: name.into(),
            created: clock::now(),
            path,
            args,
            image_id: image.id.clone(),
            image_manifest: Some(crate::images::manifest(&image)),
            config,
            host: host_config,
            networks,
            mounts: resolved.mounts.clone(),
            stop_signal,
            of_task,
            needs_lease,
            pod,
            whole_layer: true,
            inherited: Default::default(),
            requested,
            copied: predecessor.map(|old| old.copied.clone()).unwrap_or_default(),
            recreate: None,
            selinux: None,
        };
        if let Some(old) = predecessor {
            record.networks.clone_from(&old.networks);
            record.inherited.clone_from(&old.inherited);
            record.recreate.clone_from(&old.recreate);
        }
        record.inherit(&self.checks.defaults);
        let dir = self.actors.directories.containers.join(id);
        let selinux = &self.checks.confinement.selinux;
        let made = async {
            warnings.extend(selinux.assign(&mut record, &bind_modes, predecessor)?);
            if of_task {
                let sources = record.mounts.iter().map(|mount| mount.point.source.clone());
                self.volumes.mark_used_by_task(sources.collect()).await?;
            }
            self.make(&record, &image, &dir, &resolved.fill).await
        };
        if let Err(e) = made.await {
            selinux.release(id);
            self.undo(id, &record.mounts, &dir).await;
            mounts::undo(&self.volumes, id, &resolved).await;
            self.volumes.forget_pending(id);
            return Err(e);
        }
        let attributes = attributes(&record);
        let stored = Stored {
            record,
            run: Run::default(),
            dir,
        };
        self.registry.insert(spawn(&self.actors, stored));
        selinux.release(id);
        self.volumes.forget_pending(id);
        self.actors.events.publish("container", "create", id, attributes);
        warnings.extend(resolved.warnings);
        warnings.dedup();
        Ok(CreateResponse {
            id: id.into(),
            warnings,
        })
    }

    /// Containers whose namespaces are shared go by their ids from now on.
    fn name_containers(&self, host: &mut HostConfig) -> Result<()> {
        for mode in [&mut host.ipc_mode, &mut host.pid_mode] {
            if let Some(full) = known_container(&self.registry, mode)? {
                *mode = format!("container:{full}");
            }
        }
        // Whose network it shall have is asked again at each start: that container may come later.
        if let Ok(Some(full)) = known_container(&self.registry, &host.network_mode) {
            host.network_mode = format!("container:{full}");
        }
        Ok(())
    }

    /// The same for links on the default bridge.
    fn name_links(&self, host: &mut HostConfig, legacy: bool) -> Result<()> {
        let has_resolver = !legacy && host.network_mode != "none";
        for link in host.links.iter_mut() {
            if link.is_empty() {
                return Err(invalid("empty string specified for links"));
            }
            if link.matches(':').count() > 1 {
                return Err(invalid(format!("bad format for links: {link}")));
            }
            let (name, alias) = shoal_node_networks::split_link(link);
            let other = match self.registry.get(name) {
                Ok(other) => other,
                // The resolver looks for the name whenever it is asked: that container may come later.
                Err(_) if has_resolver => continue,
                Err(e) => {
                    return Err(invalid(format!(
                        "could not get container for {name}: {}",
                        e.message
                    )));
                }
            };
            if other.view().record.host.network_mode == "host" {
                return Err(invalid(HOST_AND_LINKS));
            }
            if legacy {
                // It leads to that container, whatever that is called later.
                *link = format!("{}:{alias}", other.id());
            }
        }
        Ok(())
    }

    fn hostname(&self, id: &str, own: String, host: &HostConfig) -> String {
        match (own.as_str(), host.network_mode.as_str()) {
            ("", "host") => crate::host::Host::name_now(),
            ("", _) if host.uts_mode == "host" => crate::host::Host::name_now(),
            ("", mode) => match mode
                .strip_prefix("container:")
                .and_then(|id| self.registry.get(id).ok())
            {
                Some(other) => other.view().record.config.hostname.clone(),
                None => ids::short(id).into(),
            },
            _ => own,
        }
    }

    /// What is asked for of each network, under the network's own name.
    async fn endpoints(
        &self,
        asked: BTreeMap<String, Option<EndpointSettings>>,
        of_task: bool,
    ) -> Result<BTreeMap<String, EndpointSettings>> {
        let mut out = BTreeMap::new();
        for (name, asked) in asked {
            let asked = shoal_node_networks::requested_endpoint(asked.unwrap_or_default());
            let network = match of_task {
                // The managers have chosen its addresses on their networks, and a dead one must not delay it.
                true => self
                    .networks
                    .find(&name)
                    .ok()
                    .filter(|own| own.driver != shoal_node_networks::Driver::Overlay),
                // One that is not there yet may be when the container starts.
                false => self.networks.find_any(&name).await.ok(),
            };
            shoal_node_networks::check_endpoint(&asked, network.as_ref())
                .map_err(|e| e.context(format!("invalid config for network {name}")))?;
            out.insert(network.map_or(name, |network| network.name), asked);
        }
        Ok(out)
    }

    /// The layer and the directory, at the same time; then the volumes' first contents.
    async fn make(&self, record: &Record, image: &Image, dir: &Path, fill: &[Fill]) -> Result<()> {
        let written = {
            let (record, dir) = (record.clone(), dir.to_owned());
            blocking(move || write(&record, &dir))
        };
        let layer = async {
            let made = self.images.prepare(&record.id, image).await;
            made.map_err(crate::images::error)
        };
        let (written, layer) = tokio::join!(written, layer);
        written?;
        layer?;
        for mount in record.mounts.iter().filter(|m| !m.layer.is_empty()) {
            let image = crate::images::find(&self.images, &mount.image)?;
            if !project_files::are_own(record, &image) {
                crate::images::admit(&self.trust, &mount.point.name, &image).await?;
            }
            let layer = self.images.prepare(&mount.layer, &image).await;
            layer.map_err(crate::images::error)?;
            // kubelet expects this error from the creation, Docker's clients from the start.
            if record.pod.is_some() {
                let (roots, mount) = (self.roots.clone(), mount.clone());
                blocking(move || crate::launch::image_mount::for_start(&roots, &mount).map(drop)).await?;
            }
        }
        if let (Some(quotas), Some(size)) = (&self.quotas, record.host.storage_opt.get("size"))
            && let Some(bytes) = shoal_node_drivers_volumes::size(size)
        {
            let rootfs = self.roots.snapshot(&record.id)?;
            let limited = quotas.limit(&[&rootfs.upper, &rootfs.work], bytes);
            limited.map_err(io("limit the size of container", &record.id))?;
        }
        crate::rootfs::make_working_dir(&self.roots, record).await;
        if !fill.is_empty() {
            project_files::prepare_copy_up(&self.images, &self.volumes, record).await?;
            let tmp = self.actors.directories.tmp.clone();
            crate::volumes::fill(&self.volumes, &self.roots.of(record)?, fill, tmp).await?;
        }
        Ok(())
    }

    async fn undo(&self, id: &str, mounts: &[MountRecord], dir: &Path) {
        let layers = mounts.iter().map(|m| m.layer.as_str()).filter(|l| !l.is_empty());
        for layer in layers.chain([id]) {
            let _ = self.images.discard(layer).await;
        }
        let _ = files::remove_tree(dir);
    }
}

/// Which networks the container is put on. Those that something is said of decide; the mode counts where there are none.
fn networks(
    mode: &str,
    mut named: BTreeMap<String, Option<EndpointSettings>>,
) -> BTreeMap<String, Option<EndpointSettings>> {
    if mode.starts_with("container:") {
        return BTreeMap::new();
    }
    // Old clients call the default network by its mode.
    if let Some(default) = named.remove("default") {
        named.entry(mode.to_owned()).or_insert(default);
    }
    if named.is_empty() || matches!(mode, "host" | "none") {
        named.entry(mode.to_owned()).or_default();
    }
    named
}

/// On disk, with its name in the directory above, before the create is answered.
fn write(record: &Record, dir: &Path) -> Result<()> {
    let fail = |e| io("write the configuration of container", &record.id)(e);
    files::make_dir(dir, 0o710).map_err(fail)?;
    record.create(dir).map_err(fail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_networks_decide_and_the_mode_counts_without_them() {
        let on = |mode: &str, named: &[&str]| {
            let named = named.iter().map(|name| (name.to_string(), None)).collect();
            networks(mode, named).into_keys().collect::<Vec<_>>().join(" ")
        };
        assert_eq!(on("bridge", &[]), "bridge");
        assert_eq!(on("bridge", &["net1"]), "net1");
        assert_eq!(on("net2", &["net1", "net3"]), "net1 net3");
        assert_eq!(on("bridge", &["default"]), "bridge");
        assert_eq!(on("container:x", &["net1"]), "");
        // Refused by whoever called.
        assert_eq!(on("host", &["net1"]), "host net1");
    }
}
