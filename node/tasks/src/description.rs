//! This host as the scheduler sees it.

use crate::{TaskRunner, image};
use shoal_node_core_host::task::run_options;
use shoal_raft_objects::NodeDescription;

pub(crate) async fn of(runner: &TaskRunner) -> NodeDescription {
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
    let mut held = [image::held(&runner.images), runner.inventory.held_volumes()].concat();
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
        data_path_key: runner.overlays.key(),
        ..NodeDescription::default()
    }
}
