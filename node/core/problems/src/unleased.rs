//! Single replicas that would write to shared storage beside their replacement if their node were cut off.

use crate::codes::NO_LEASE;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{NODE_LOSS, ServiceOptions, Shared, is_disposable};
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem, ProblemKind};
use shoal_api_types::swarm::ModeKind;
use shoal_node_core_cluster::node_loss::Policy;
use shoal_raft_objects::{CopyState, ServiceSpec, VolumeStorage};
use shoal_raft_store::State;

pub(crate) fn advice(state: &State) -> impl Iterator<Item = Problem> {
    let services = state.services().iter().filter(|_| state.nodes().len() > 1);
    services.filter_map(|service| {
        let (id, spec) = (&service.id, &service.spec);
        let mount = mount_at_risk(state, spec)?;
        Some(Problem {
            id: format!("service/{id}/{}", NO_LEASE.0),
            kind: ProblemKind::Service,
            name: spec.name.clone(),
            object_id: id.to_string(),
            stack: spec.labels.get(STACK).cloned().unwrap_or_default(),
            source: CLUSTER_SOURCE.into(),
            hint: format!("give it the service label {NODE_LOSS}=at-most-once, or {NODE_LOSS}=replace if two tasks may write there"),
            ..NO_LEASE.because(format!(
                "if the node of {} is cut off, its task and the replacement both write to the shared storage at {}",
                spec.name, mount.target
            ))
        })
    })
}

/// Any value of the label is the user's choice.
pub(crate) fn mount_at_risk<'a>(state: &State, spec: &'a ServiceSpec) -> Option<&'a Mount> {
    let options = ServiceOptions::of(&spec.labels);
    let may_overlap = matches!(spec.mode.kind(), ModeKind::Replicated { replicas: 1 })
        && !spec.labels.contains_key(NODE_LOSS)
        && Policy::of(spec) == Policy::Replace
        && !is_pinned(spec);
    if !may_overlap || matches!(options.shared, Shared::All) || is_disposable(&spec.labels) {
        return None;
    }
    let mut writable = spec.task_template.mounts().filter(|mount| !mount.read_only);
    writable.find(|mount| match mount.kind {
        MountType::Bind => options.is_shared_path(&mount.source),
        MountType::Volume => !mount.source.is_empty() && is_shared_volume(state, mount),
        _ => false,
    })
}

fn is_pinned(spec: &ServiceSpec) -> bool {
    let placements = spec.task_template.placement.iter();
    let constraints = placements.flat_map(|placement| placement.constraints.iter());
    constraints
        .filter_map(|text| text.split_once("=="))
        .any(|(key, _)| matches!(key.trim(), "node.id" | "node.hostname"))
}

fn is_shared_volume(state: &State, mount: &Mount) -> bool {
    let options = mount.volume_options.as_ref();
    match options.and_then(|options| options.driver_config.as_ref()) {
        Some(driver)
            if matches!(driver.name.as_str(), "" | "local") && driver.options.contains_key("device") =>
        {
            let kind = driver.options.get("type").map_or("", String::as_str);
            matches!(kind, "nfs" | "nfs4" | "cifs" | "smb3" | "ceph")
        }
        Some(driver) if VolumeStorage::of(&driver.name, driver.options.keys()) == VolumeStorage::External => {
            true
        }
        _ => state
            .volumes()
            .with_prefix(&mount.source)
            .any(|record| record.name == mount.source && record.state == CopyState::External),
    }
}
