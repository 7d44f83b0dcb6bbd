//! Finds out that this host cannot start a task's container, without disturbing the task that it is to replace.
//!
//! A doubtful case passes: a wrong refusal would make the update impossible.

use super::granted;
use super::prepare::{Preparer, devices, open_layers};
use crate::blocking::blocking;
use crate::error::{Result, invalid};
use crate::runtimes;
use crate::selinux::SERVICE_ID;
use crate::state::Record;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::task::TASK_ID;
use shoal_node_drivers_archive::within;
use shoal_node_os::layers::Layers;
use shoal_node_volumes::LOCAL;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The same update may free a port, as by moving it from the routing mesh.
const PORT_RETRIES: u32 = 8;
const PORT_PAUSE: Duration = Duration::from_millis(250);
/// Types of volumes that may be mounted twice. A block device or a plugin's volume may be in use on another node.
const SHAREABLE: [&str; 5] = ["none", "tmpfs", "nfs", "nfs4", "cifs"];

impl Preparer {
    pub async fn check_host(self: Arc<Self>, record: Arc<Record>) -> Result<()> {
        let run = |check: fn(&Self, &Record) -> Result<()>| {
            let (preparer, record) = (self.clone(), record.clone());
            blocking(move || check(&preparer, &record))
        };
        run(Self::check_files).await?;
        self.check_volumes(&record).await?;
        for _ in 0..PORT_RETRIES {
            if run(Self::check_ports).await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(PORT_PAUSE).await;
        }
        run(Self::check_ports).await
    }

    fn check_files(&self, record: &Record) -> Result<()> {
        devices(record)?;
        for mount in record
            .mounts
            .iter()
            .filter(|mount| granted::is_granted(record, mount))
        {
            granted::open(&mount.point.source, &self.roots.own_paths)?;
        }
        // Another runtime may have a kernel of its own.
        if !matches!(
            runtimes::find(&self.settings.get(), &record.host.runtime),
            Ok(None)
        ) {
            return Ok(());
        }
        if let Some(name) = record.host.sysctls.keys().find(|name| is_unknown_sysctl(name)) {
            return Err(invalid(format!(
                "cannot set sysctl {name}: this node's kernel does not have it"
            )));
        }
        let Ok(layers) = self.roots.of(record).and_then(|rootfs| open_layers(&rootfs)) else {
            return Ok(());
        };
        let points = || record.mounts.iter().map(|mount| &mount.point);
        for mount in &record.mounts {
            let (point, target) = (&mount.point, mount.point.destination.as_str());
            let is_dir = match point.kind {
                MountType::Bind => Path::new(&point.source)
                    .metadata()
                    .ok()
                    .map(|found| found.is_dir()),
                MountType::Volume if mount.subpath.is_empty() => Some(true),
                _ => None,
            };
            // Another mount hides what the image has there.
            let is_hidden = points()
                .map(|other| other.destination.as_str())
                .chain(record.host.tmpfs.keys().map(String::as_str))
                .chain(["/dev", "/proc", "/sys"])
                .any(|other| other != target && within(target, other));
            if let Some(is_dir) = is_dir.filter(|_| !is_hidden) {
                check_target(&layers, target, is_dir).map_err(invalid)?;
            }
        }
        Ok(())
    }

    async fn check_volumes(&self, record: &Record) -> Result<()> {
        let user = format!("check-{}", record.id);
        for mount in &record.mounts {
            let name = &mount.point.name;
            let is_shareable = mount.point.kind == MountType::Volume
                && self.volumes.get(name).is_ok_and(|volume| {
                    let kind = volume.options.get("type");
                    volume.driver == LOCAL && kind.is_some_and(|kind| SHAREABLE.contains(&kind.as_str()))
                });
            if is_shareable && !self.volumes.is_locked(name) {
                let mounted = self.volumes.mount(name, &user).await;
                self.volumes.unmount(name, &user);
                mounted?;
            }
        }
        Ok(())
    }

    /// The ports of tasks do not count: the managers stop such a task first.
    fn check_ports(&self, record: &Record) -> Result<()> {
        let mode = record.host.network_mode.as_str();
        if record.host.port_bindings.is_empty()
            || matches!(mode, "host" | "none")
            || mode.starts_with("container:")
        {
            return Ok(());
        }
        let mut of_tasks = Vec::new();
        for handle in self.registry.all() {
            let view = handle.view();
            let (host, labels) = (&view.record.host, &view.record.config.labels);
            if view.phase().is_live() && labels.contains_key(TASK_ID) {
                // The predecessor's program may listen on any port.
                if host.network_mode == "host"
                    && labels.get(SERVICE_ID) == record.config.labels.get(SERVICE_ID)
                {
                    return Ok(());
                }
                let published = view.endpoints.iter().flat_map(|endpoint| &endpoint.published);
                of_tasks.extend(published.map(|port| (port.protocol.clone(), port.host_port)));
            }
        }
        let networks: Vec<&str> = record.networks.keys().map(String::as_str).collect();
        self.networks
            .check_ports(record.endpoint_request(), &networks, &of_tasks)
    }
}

/// Interfaces differ between the host and a container, so their settings are not judged.
fn is_unknown_sysctl(name: &str) -> bool {
    let root = Path::new("/proc/sys");
    let is_judged = !["/", ".conf.", ".neigh."].iter().any(|part| name.contains(part));
    is_judged
        && root.join("net").is_dir()
        && matches!(root.join(name.replace('.', "/")).try_exists(), Ok(false))
}

fn check_target(layers: &Layers, target: &str, is_dir: bool) -> std::result::Result<(), String> {
    let (source, found) = match is_dir {
        true if matches!(layers.read(target, 0), Ok(Some(_))) => ("directory", "file"),
        false if matches!(layers.is_dir(target), Ok(true)) => ("file", "directory"),
        _ => return Ok(()),
    };
    Err(format!(
        "cannot mount a {source} at {target}: the image has a {found} there; check the mount's source and target"
    ))
}
