//! The label that tells a node which binds a deployer has chosen. Only the node knows where their paths lead.

use shoal_api_types::labels::GRANTED_FOLDERS;
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::swarm::ContainerSpec;
use std::collections::{BTreeMap, BTreeSet};

/// `labels` are a container's.
pub fn is_listed(labels: &BTreeMap<String, String>, source: &str) -> bool {
    let list = labels.get(GRANTED_FOLDERS);
    list.is_some_and(|list| {
        list.split(',')
            .any(|listed| listed == source.trim_end_matches('/'))
    })
}

/// Replaces the label with the binds that `stored` lists, and those for which `is_added` holds.
pub fn list(
    container: &mut ContainerSpec,
    stored: Option<&ContainerSpec>,
    is_added: impl Fn(&Mount) -> bool,
) {
    let was_listed = |mount: &Mount| stored.is_some_and(|stored| is_listed(&stored.labels, &mount.source));
    let binds = container
        .mounts
        .iter()
        .filter(|mount| mount.kind == MountType::Bind);
    let listed = binds.filter(|mount| was_listed(mount) || is_added(mount));
    let sources = BTreeSet::from_iter(listed.map(|mount| mount.source.trim_end_matches('/')));
    match Vec::from_iter(sources).join(",") {
        list if list.is_empty() => container.labels.remove(GRANTED_FOLDERS),
        list => container.labels.insert(GRANTED_FOLDERS.into(), list),
    };
}
