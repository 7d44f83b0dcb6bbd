//! The volume, network and log plugins that a task needs.

use super::{Filter, Load, on_nodes};
use shoal_api_types::plugin::same_name;
use shoal_raft_objects::network::BUILT_IN_DRIVERS;
use shoal_raft_objects::{Node, Task};
use std::collections::BTreeSet;

/// The types in a node's list of plugins.
const VOLUME: &str = "Volume";
const NETWORK: &str = "Network";
const LOG: &str = "Log";

/// By type and name.
struct Plugins(BTreeSet<(&'static str, String)>);

pub fn filter(task: &Task) -> Option<Box<dyn Filter>> {
    let volumes = task
        .spec
        .mounts()
        .filter_map(|mount| mount.volume_options.as_ref()?.driver_config.as_ref());
    let volumes = volumes
        .map(|driver| (VOLUME, &driver.name))
        .filter(|(_, name)| *name != "local");
    let networks = task
        .node_networks
        .iter()
        .map(|network| (NETWORK, &network.driver));
    let networks = networks.filter(|(_, name)| !BUILT_IN_DRIVERS.contains(&name.as_str()));
    let log = task
        .spec
        .log_driver
        .iter()
        .map(|driver| (LOG, &driver.name))
        .filter(|(_, name)| *name != "none");
    let needed = volumes
        .chain(networks)
        .chain(log)
        .filter(|(_, name)| !name.is_empty());
    let needed: BTreeSet<_> = needed.map(|(kind, name)| (kind, name.clone())).collect();
    (!needed.is_empty()).then(|| Box::new(Plugins(needed)) as Box<dyn Filter>)
}

fn has(node: &Node, kind: &str, name: &str) -> bool {
    let mut listed = node
        .description
        .plugins
        .iter()
        .filter(|(of, _)| of == kind)
        .peekable();
    // A node of an older version may not report this type.
    let reports = match kind {
        VOLUME => node.description.lists_volume_drivers,
        _ => listed.peek().is_some(),
    };
    !reports || listed.any(|(_, own)| same_name(own, name))
}

impl Filter for Plugins {
    fn admits(&self, node: &Node, _: &Load) -> bool {
        self.0.iter().all(|(kind, name)| has(node, kind, name))
    }

    fn explain(&self, nodes: u64) -> String {
        on_nodes("missing plugin", nodes)
    }

    fn reason(&self, node: &Node, _: &Load) -> String {
        let missing = self.0.iter().filter(|(kind, name)| !has(node, kind, name));
        let missing: Vec<_> = missing
            .map(|(kind, name)| format!("the {} driver {name}", kind.to_lowercase()))
            .collect();
        format!("lacks {}", missing.join(" and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn task(volume: &str, network: &str, log: &str) -> Task {
        let volume = json!({"Type": "volume", "VolumeOptions": {"DriverConfig": {"Name": volume}}});
        let spec =
            json!({"ContainerSpec": {"Mounts": [{"Type": "bind"}, volume]}, "LogDriver": {"Name": log}});
        serde_json::from_value(json!({"spec": spec, "node_networks": [{"driver": network}]})).unwrap()
    }

    #[test]
    fn a_task_goes_where_all_its_plugins_are() {
        assert!(filter(&task("local", "macvlan", "none")).is_none());
        let (needs, load) = (
            filter(&task("nfs", "dhcp", "loki:latest")).unwrap(),
            Load::default(),
        );
        let mut node = Node::default();
        assert!(needs.admits(&node, &load), "an older version reports none");
        let add = |node: &mut Node, kind: &str, name: &str| {
            node.description.plugins.push((kind.into(), name.into()))
        };
        node.description.lists_volume_drivers = true;
        add(&mut node, NETWORK, "bridge");
        add(&mut node, LOG, "nfs");
        assert_eq!(
            needs.reason(&node, &load),
            "lacks the log driver loki:latest and the network driver dhcp and the volume driver nfs"
        );
        add(&mut node, VOLUME, "nfs:latest");
        add(&mut node, NETWORK, "dhcp");
        assert!(!needs.admits(&node, &load));
        add(&mut node, LOG, "loki");
        assert!(needs.admits(&node, &load));
        assert_eq!(needs.explain(1), "missing plugin on 1 node");
    }
}
