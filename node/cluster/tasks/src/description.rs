//! This host as the scheduler sees it.

use crate::{TaskRunner, image};
use shoal_node_core_host::restrictions::Restrictions;
use shoal_node_core_host::task::run_options;
use shoal_raft_objects::NodeDescription;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, watch};

/// After this the previous description is used, and the new one is signalled as a change.
const READ_TIMEOUT: Duration = Duration::from_millis(250);

/// Reading a description takes locks that are held during syncs, so the last one is kept for times of a hung disk.
#[derive(Default)]
pub struct LastDescription {
    value: watch::Sender<Option<NodeDescription>>,
    /// One read runs at a time, and at most one more waits for it.
    reading: Mutex<()>,
    is_queued: AtomicBool,
    daemon_ports: OnceLock<Vec<u16>>,
}

impl LastDescription {
    /// Adds the daemon's ports, which are bound after the agent has started, and signals the change.
    pub fn set_daemon_ports(&self, ports: Vec<u16>) {
        self.daemon_ports.get_or_init(|| ports);
        self.value.send_modify(|_| {});
    }
}

/// Only a daemon's first call waits for the engine without a bound.
pub(crate) async fn of(runner: &TaskRunner) -> NodeDescription {
    if !runner.description.is_queued.swap(true, Ordering::AcqRel) {
        let _ = tokio::time::timeout(READ_TIMEOUT, shoal_node_spawn::spawn(refresh(runner.clone()))).await;
    }
    let mut last = runner.description.value.subscribe();
    let last = last
        .wait_for(Option::is_some)
        .await
        .ok()
        .and_then(|last| (*last).clone());
    let mut conditions = runner.conditions.current();
    conditions.extend(runner.overlays.condition().borrow().clone());
    NodeDescription {
        conditions,
        daemon_ports: runner.description.daemon_ports.get().cloned(),
        ..last.unwrap_or_default()
    }
}

/// Changes with the plugins and the conditions, when a volume arrives or leaves, and when a read finds something new.
pub(crate) fn changes(runner: &TaskRunner) -> watch::Receiver<()> {
    let (mut plugins, mut volumes) = (
        runner.inventory.plugins.changes(),
        runner.inventory.volumes.changes(),
    );
    let (mut conditions, mut data_path) = (runner.conditions.changes(), runner.overlays.condition());
    let (mut mtu, mut broken_paths) = (runner.overlays.path_mtu(), runner.overlays.broken_paths());
    let mut last = runner.description.value.subscribe();
    let (any, changes) = watch::channel(());
    shoal_node_spawn::spawn(async move {
        loop {
            tokio::select! {
                Ok(()) = plugins.changed() => {}
                Ok(()) = volumes.changed() => {}
                Ok(()) = conditions.changed() => {}
                Ok(()) = data_path.changed() => {}
                Ok(()) = mtu.changed() => {}
                Ok(()) = broken_paths.changed() => {}
                Ok(()) = last.changed() => {}
                () = any.closed() => return,
            }
            any.send_replace(());
        }
    });
    changes
}

async fn refresh(runner: TaskRunner) {
    let last = &runner.description;
    let _reading = last.reading.lock().await;
    last.is_queued.store(false, Ordering::Release);
    let new = Some(read(&runner).await);
    if *last.value.borrow() != new {
        last.value.send_replace(new);
    }
}

async fn read(runner: &TaskRunner) -> NodeDescription {
    let info = runner.system.info().await.unwrap_or_default();
    let commit = runner.system.version().await.unwrap_or_default().git_commit;
    // As build metadata, which tools that compare Docker versions ignore.
    let engine_version = format!(
        "{}+shoal.{}.{commit}",
        info.server_version,
        env!("CARGO_PKG_VERSION")
    );
    let labels = info.labels.0.clone().unwrap_or_default();
    let pair = |l: &String| l.split_once('=').map(|(k, v)| (k.to_owned(), v.to_owned()));
    // These lists have the built-in drivers and the managed plugins.
    let listed = [
        ("Log", &info.plugins.log),
        ("Network", &info.plugins.network),
        ("Volume", &info.plugins.volume),
    ];
    let mut plugins = Vec::new();
    for (kind, names) in listed {
        plugins.extend(names.iter().map(|name| (kind.to_owned(), name.clone())));
    }
    plugins.extend(runner.inventory.plain_plugins().await);
    plugins.sort();
    plugins.dedup();
    plugins.extend(runner.allowed.as_plugins());
    plugins.extend(
        runner
            .engine
            .restrictions()
            .iter()
            .flat_map(Restrictions::as_plugins),
    );
    let engine = runner.clone();
    let stored = shoal_node_spawn::spawn_blocking(move || {
        let held = [image::held(&engine.images), engine.inventory.held_volumes()].concat();
        let product_uuid = std::fs::read_to_string("/sys/class/dmi/id/product_uuid").unwrap_or_default();
        // The agent adds the boot's id.
        let boot = shoal_raft_objects::node::Boot {
            product_uuid: product_uuid.trim().to_lowercase(),
            macs: engine.overlays.permanent_macs(),
            ..Default::default()
        };
        (held, engine.overlays.key(), engine.overlays.underlay(), boot)
    });
    let (mut held, data_path_key, underlay, boot) = stored.await.unwrap_or_default();
    held.sort_unstable();
    let gpus = run_options::offered_gpus(info.discovered_devices.iter().map(|device| device.id.as_str()));
    NodeDescription {
        hostname: info.name,
        os: info.os_type,
        architecture: info.architecture,
        nano_cpus: info.n_cpu.saturating_mul(1_000_000_000),
        memory_bytes: info.mem_total,
        engine_version,
        engine_labels: labels.iter().filter_map(pair).collect(),
        plugins,
        lists_volume_drivers: true,
        images: held,
        generic: runner.generic.iter().cloned().chain(gpus).collect(),
        data_path_key,
        underlay: underlay.map(Box::new),
        boot: Some(Box::new(boot)),
        ..NodeDescription::default()
    }
}
