//! A port on a loopback address serves a program of one host, such as a proxy. So its service stays on that node.

use crate::placement::{Scene, constraints, constraints_mut, remembered_node, shares_data};
use crate::removal::shares_port;
use shoal_api_types::labels::{Affinity, ServiceOptions};
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::{ModeKind, ServiceSpec};
use shoal_node_core_cluster::data::groups::network_owner;
use shoal_node_core_cluster::volumes::{has_loopback_port, is_local};
use shoal_raft_objects::{Availability, Node};

const PIN: &str = "node.id==";

/// Adds a constraint, which is also how the next deploy knows the node.
pub(crate) fn pin(scene: &mut Scene<'_>, index: usize, spec: &mut ServiceSpec) {
    let is_single = matches!(spec.mode.kind(), ModeKind::Replicated { replicas: 0 | 1 });
    if !is_single || !has_loopback_port(spec) {
        return;
    }
    let mut others = scene.cluster.services_of(&scene.stack.name);
    let owner = others
        .find(|old| old.spec.name != spec.name && has_loopback_port(&old.spec) && shares_port(old, spec));
    let had_port = (scene.cluster.service(&spec.name)).is_some_and(|own| shares_port(own, spec));
    let owner = owner.filter(|_| !had_port);
    // A port that comes from another service stays on its host, so new data goes there too.
    if is_held(spec) && owner.is_none_or(|old| shares_data(&old.spec, spec)) {
        return;
    }
    let mut nodes = scene.allowed(spec);
    if nodes.len() == 1 && !constraints(spec).is_empty() {
        return;
    }
    nodes.retain(|node| node.spec.availability != Availability::Drain);
    let (target, old) = (&scene.stack.target, scene.cluster.service(&spec.name));
    let remembered = remembered_node(scene.stack, scene.cluster);
    let pinned = old.and_then(|old| pin_of(&old.spec));
    let named = |name: Option<&str>| {
        let all = nodes
            .iter()
            .filter(|node| Some(node.description.hostname.as_str()) == name);
        all.max_by_key(|node| node.is_schedulable())
    };
    let with_id = |id: &str| nodes.iter().find(|node| node.id.as_str() == id);
    let given = target.data_node.as_deref();
    // Only a new --data-node takes the service from its node.
    let moved = named(given.filter(|_| pinned.is_some() && given != remembered.as_deref()));
    let inherited = owner
        .into_iter()
        .flat_map(|old| pin_of(&old.spec).into_iter().chain(scene.nodes_of(&old.spec)));
    let present = pinned
        .into_iter()
        .chain(inherited)
        .chain(scene.nodes_of(spec))
        .find_map(with_id);
    let wished = [
        named(given),
        named(remembered.as_deref()),
        with_id(&target.connected_node),
    ];
    let mut free = wished.into_iter().flatten().chain(&nodes);
    let Some(node) = moved.or(present).or(free.find(|node| Node::is_schedulable(node))) else {
        return;
    };
    constraints_mut(spec).push(format!("{PIN}{}", node.id));
    let message = format!(
        "the service stays on {}, because it publishes a port on that node's loopback address; --data-node chooses another node",
        node.display_name()
    );
    scene
        .findings
        .notes
        .insert(scene.finding(index, "ports", message));
}

fn pin_of(spec: &ServiceSpec) -> Option<&str> {
    constraints(spec).last()?.strip_prefix(PIN)
}

/// Its data keeps it on one node, and a constraint would prevent a move.
fn is_held(spec: &ServiceSpec) -> bool {
    let options = ServiceOptions::of(&spec.labels);
    let mut mounts = spec.task_template.mounts();
    let has_volume =
        mounts.any(|mount| is_local(mount) || (mount.kind == MountType::Volume && mount.source.is_empty()));
    network_owner(spec).is_some()
        || options.group.is_some()
        || (has_volume && options.affinity != Affinity::None)
}
