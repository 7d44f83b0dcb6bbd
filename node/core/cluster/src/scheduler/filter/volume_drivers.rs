//! Drivers of the volumes that a task mounts.

use super::{Filter, Load, on_nodes};
use shoal_raft_objects::{Node, Task};
use std::collections::BTreeSet;

const VOLUME: &str = "Volume";
/// Every node has it.
const LOCAL: &str = "local";

struct VolumeDrivers(BTreeSet<String>);

pub fn filter(task: &Task) -> Option<Box<dyn Filter>> {
    let volumes = task
        .spec
        .mounts()
        .filter_map(|mount| mount.volume_options.as_ref());
    let drivers: BTreeSet<String> = volumes
        .filter_map(|volume| Some(volume.driver_config.as_ref()?.name.as_str()))
        .filter(|name| !matches!(*name, "" | LOCAL))
        .map(str::to_owned)
        .collect();
    (!drivers.is_empty()).then(|| Box::new(VolumeDrivers(drivers)) as Box<dyn Filter>)
}

impl Filter for VolumeDrivers {
    fn admits(&self, node: &Node, _: &Load) -> bool {
        let has = |driver: &String| {
            let mut plugins = node.description.plugins.iter();
            plugins
                .any(|(kind, name)| kind == VOLUME && name.strip_suffix(":latest").unwrap_or(name) == driver)
        };
        // A node of an earlier version does not say which it has.
        !node.description.lists_volume_drivers || self.0.iter().all(has)
    }

    fn explain(&self, nodes: u64) -> String {
        on_nodes("missing plugin", nodes)
    }

    fn reason(&self, _: &Node, _: &Load) -> String {
        let drivers: Vec<&str> = self.0.iter().map(String::as_str).collect();
        format!("lacks the volume driver {}", drivers.join(" or "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_volume_goes_where_its_driver_is() {
        let task = |driver: &str| {
            let volume = json!({"Type": "volume", "VolumeOptions": {"DriverConfig": {"Name": driver}}});
            let mounts = [json!({"Type": "bind"}), volume];
            Task {
                spec: serde_json::from_value(json!({"ContainerSpec": {"Mounts": mounts}})).unwrap(),
                ..Task::default()
            }
        };
        assert!(filter(&task("local")).is_none());
        let nfs = filter(&task("nfs")).unwrap();
        let mut node = Node::default();
        assert!(nfs.admits(&node, &Load::default()), "of an earlier version");
        node.description.lists_volume_drivers = true;
        assert!(!nfs.admits(&node, &Load::default()));
        node.description
            .plugins
            .push((VOLUME.into(), "nfs:latest".into()));
        assert!(nfs.admits(&node, &Load::default()));
        assert_eq!(nfs.explain(1), "missing plugin on 1 node");
    }
}
