//! Spare copies of the images and project files that services and their rollbacks need, so that the loss of a node strands none.

use super::{id_digits, is_exact, is_trusted, may_run};
use crate::mesh;
use crate::scheduler::filter::platform::runs_architecture;
use shoal_node_core_host::project_files;
use shoal_raft_objects::{
    Availability, ConditionKind, FeatureLevel, ImageReport, Node, NodeId, NodeState, Role, ServiceId,
    ServiceImage, TaskSpec, held_image, image_of,
};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Nodes that should have what no registry has.
const COPIES: usize = 3;
/// Enough for a registry's image, and the most for which nodes that cannot run a build are used.
const COPIES_MIN: usize = 2;

/// The services that need one image. Project files have no `service` and no specs: any node may keep them.
#[derive(Default)]
pub struct Need<'a> {
    /// The one among whose releases a copy counts.
    pub service: ServiceId,
    /// Rises when one of them changes.
    pub version: u64,
    specs: Vec<&'a TaskSpec>,
}

/// By the image's id, or its name with a digest.
pub fn needs(state: &State) -> BTreeMap<String, Need<'_>> {
    let of_revisions = state.revisions().iter().flat_map(|revision| {
        revision.restorable().iter().map(move |old| {
            let service = state.service_named(&old.spec.name).map(|service| &service.id);
            let (spec, image) = (&old.spec.task_template, old.image.as_deref());
            (service, revision.meta.version, spec, image)
        })
    });
    let of_services = state.services().iter().flat_map(|service| {
        super::needed::versions(state, service)
            .map(move |(spec, image)| (Some(&service.id), service.meta.version, spec, image))
    });
    let mut needs = BTreeMap::<String, Need>::new();
    for (service, version, spec, image) in of_revisions.chain(of_services) {
        for files in spec.mounts().filter_map(project_files::of_mount) {
            let need = needs.entry(files.image_id()).or_default();
            need.version = need.version.max(version);
        }
        for name in exact_names(image_of(spec), image) {
            let need = needs.entry(name).or_default();
            need.version = need.version.max(version);
            if let Some(service) = service {
                need.service.clone_from(service);
            }
            need.specs.push(spec);
        }
    }
    needs
}

fn exact_names(name: &str, image: Option<&ServiceImage>) -> Vec<String> {
    let Some(image) = image.and_then(ServiceImage::resolved) else {
        let exact = id_digits(name).map_or_else(|| name.to_owned(), |digits| format!("sha256:{digits}"));
        return Vec::from_iter(is_exact(name).then_some(exact));
    };
    let own = image.platforms.iter().filter(|own| !image.is_from_registry(own));
    let in_registry = !image.digest.is_empty() && image.registry_error.is_empty();
    let by_digest = in_registry.then(|| format!("{name}@{}", image.digest));
    own.map(|own| own.id.clone()).chain(by_digest).collect()
}

/// The nodes whose copies count. In a large cluster, most nodes can reach only the managers' images.
pub fn keepers(state: &State) -> Vec<&Arc<Node>> {
    let keeps = |node: &&Arc<Node>| {
        node.status.state == NodeState::Ready
            && node.description.feature_level() >= FeatureLevel::V2
            && is_trusted(state, node)
    };
    match mesh::is_full(state) {
        true => state.nodes().iter().filter(keeps).collect(),
        false => state.managers().filter(keeps).collect(),
    }
}

impl Need<'_> {
    /// The registry login of a service that `node` may run, which it could receive with a task anyway.
    pub fn login(&self, node: &Node) -> Option<&String> {
        self.specs
            .iter()
            .filter(|spec| may_run(node, spec))
            .find_map(|spec| spec.pull_auth())
    }

    /// The nodes that shall fetch `name`, given what those that responded have of it. `None` if no node offers it.
    ///
    /// The choice is stable, so a repeated order starts no further copy, and a service's next release finds the last one's layers.
    pub fn fetchers<'a>(
        &self,
        state: &'a State,
        name: &str,
        reports: &BTreeMap<NodeId, ImageReport>,
    ) -> Option<Vec<&'a Arc<Node>>> {
        let offered = reports.values().filter(|report| !report.private);
        let copies: Vec<_> = offered.filter_map(|report| report.images.first()).collect();
        let architecture = &copies.first()?.architecture;
        let (in_registry, is_files) = (name.contains('@'), self.specs.is_empty());
        let runs = |node: &Node| is_files || self.specs.iter().any(|spec| may_run(node, spec));
        let bytes = reports.values().map(|report| report.bytes).max()?;
        let lacking = reports.iter().filter(|(_, report)| report.images.is_empty());
        let mut nodes: Vec<_> = lacking
            .filter(|(_, report)| report.room.is_none_or(|room| room > bytes))
            .filter_map(|(id, _)| state.node(id))
            .filter(|node| is_files || runs_architecture(node, architecture))
            .filter(|node| {
                !node.has_condition(ConditionKind::DiskFull) && !node.has_condition(ConditionKind::DiskHung)
            })
            // Earlier builds report nothing for a digest.
            .filter(|node| {
                !in_registry || (runs(node) && node.description.feature_level() >= FeatureLevel::V8)
            })
            .collect();
        nodes.sort_by_cached_key(|node| {
            (
                !runs(node),
                is_files && node.role != Role::Manager,
                node.spec.availability == Availability::Drain,
                held_image(&format!("{}{}", self.service, node.id)),
            )
        });
        let wanted = |node: &Node| {
            if runs(node) && !in_registry {
                COPIES
            } else {
                COPIES_MIN
            }
        };
        let chosen = (copies.len()..)
            .zip(nodes)
            .take_while(|(count, node)| *count < wanted(node));
        Some(chosen.map(|(_, node)| node).collect())
    }
}
