//! Resolution of a name. For each platform, in this order: the newest image that a user made on a node and has not pushed; the
//! registry's current image; the newest image that a node has under the name.

use super::{id_digits, is_trusted, may_run};
use crate::mesh;
use crate::scheduler::filter::platform::runs_architecture;
use shoal_raft_objects::{
    ImageReport, Node, NodeId, PlatformImage, ResolvedImage, Role, ServiceId, ServiceImage, TagOrigin,
    TaskSpec, Time, image_of,
};
use shoal_raft_store::State;
use std::collections::BTreeMap;

/// What the nodes have under the name of a service's image.
pub struct Resolution {
    name: String,
    /// Newest first.
    candidates: Vec<Candidate>,
    /// The first choice, for the platforms that have one.
    built: Vec<PlatformImage>,
    needs_registry: bool,
}

struct Candidate {
    image: PlatformImage,
    digests: Vec<String>,
    /// Every node that may run the service has it or can copy it.
    available: bool,
}

impl Resolution {
    pub fn new(
        state: &State,
        service: &ServiceId,
        spec: &TaskSpec,
        reports: &BTreeMap<NodeId, ImageReport>,
    ) -> Resolution {
        let name = image_of(spec);
        let runners = || state.nodes().iter().filter(|node| may_run(node, spec));
        let has = |node: &Node, id: &str| {
            let report = reports.get(&node.id);
            report.is_some_and(|report| report.images.iter().any(|image| image.id == id))
        };
        let mut candidates = deployed_from_absent_nodes(state, service, name, reports);
        for (id, report) in reports {
            let Some(node) = state.node(id).filter(|node| is_trusted(state, node)) else {
                continue;
            };
            if report.private && !may_run(node, spec) {
                continue;
            }
            // In a large cluster most nodes cannot reach a worker's images.
            let shared = !report.private && (node.role == Role::Manager || mesh::is_full(state));
            candidates.extend(report.images.iter().map(|image| Candidate {
                image: PlatformImage {
                    node: id.clone(),
                    node_name: node.display_name().to_owned(),
                    ..image.clone()
                },
                digests: report.digests.clone(),
                available: shared || runners().all(|runner| has(runner, &image.id)),
            }));
        }
        candidates.sort_by_key(|c| std::cmp::Reverse((c.available, c.image.tagged_at)));
        // A push hands the name back to the registry, also from builds before it on other nodes.
        let made = candidates
            .iter()
            .filter(|c| c.available && c.image.origin != TagOrigin::Cached);
        let mut built = Vec::new();
        add_first_per_architecture(&mut built, made);
        // An image that was loaded on several nodes is pushed from one of them.
        let is_pushed = |id: &str| {
            let mut images = candidates.iter().map(|c| &c.image);
            images.any(|image| image.id == id && image.origin == TagOrigin::Pushed)
        };
        built.retain(|image| image.origin == TagOrigin::Built && !is_pushed(&image.id));
        let covers = |node: &Node| {
            built
                .iter()
                .any(|image| runs_architecture(node, &image.architecture))
        };
        let is_id = !candidates.is_empty() && candidates.iter().all(|c| is_id_of(name, &c.image));
        Resolution {
            needs_registry: !is_id && (built.is_empty() || !runners().all(|node| covers(node))),
            name: name.to_owned(),
            candidates,
            built,
        }
    }

    /// Whether a node that may run the service has no image of the first choice.
    pub fn needs_registry(&self) -> bool {
        self.needs_registry
    }

    /// `registry` is the registry's current digest or the error of the query; `None` if it was not needed.
    pub fn finish(self, registry: Option<Result<String, String>>, now: Time) -> ServiceImage {
        let mut by_id = self.candidates.iter().filter(|c| is_id_of(&self.name, &c.image));
        if let Some(first) = by_id.next()
            && by_id.any(|other| other.image.id != first.image.id)
        {
            return ServiceImage::Missing("ambiguous image id: the nodes have several that begin so".into());
        }
        let mut resolved = ResolvedImage {
            platforms: self.built,
            ..ResolvedImage::default()
        };
        match registry {
            None if resolved.platforms.is_empty() => {
                add_first_per_architecture(&mut resolved.platforms, self.candidates.iter());
            }
            None => {}
            Some(Ok(digest)) => {
                // With their ids, tasks can start from the nodes' copies while the registry is down.
                let copies = self.candidates.iter().filter(|c| c.digests.contains(&digest));
                let from = resolved.platforms.len();
                add_first_per_architecture(&mut resolved.platforms, copies);
                for copy in &mut resolved.platforms[from..] {
                    copy.origin = TagOrigin::Cached;
                }
                (resolved.digest, resolved.digest_at) = (digest, now);
            }
            Some(Err(error)) if self.candidates.is_empty() => return ServiceImage::Missing(error),
            Some(Err(error)) => {
                let from = resolved.platforms.len();
                add_first_per_architecture(&mut resolved.platforms, self.candidates.iter());
                // Other platforms can then pull the same release once the registry is back.
                let newest = resolved
                    .platforms
                    .get(from)
                    .filter(|image| image.origin != TagOrigin::Built);
                if let Some(newest) = newest {
                    let same = self.candidates.iter().filter(|c| c.image.id == newest.id);
                    resolved.digest = same.flat_map(|c| &c.digests).next().cloned().unwrap_or_default();
                    resolved.digest_at = newest.tagged_at;
                }
                resolved.registry_error = error;
            }
        }
        ServiceImage::Resolved(resolved)
    }
}

fn is_id_of(name: &str, image: &PlatformImage) -> bool {
    let id = image.id.strip_prefix("sha256:");
    id_digits(name)
        .zip(id)
        .is_some_and(|(digits, id)| id.starts_with(digits))
}

/// For each architecture that `chosen` lacks, adds the first candidate, with the other variants that its node has.
fn add_first_per_architecture<'a>(
    chosen: &mut Vec<PlatformImage>,
    candidates: impl Iterator<Item = &'a Candidate>,
) {
    for Candidate { image, .. } in candidates {
        let mut rivals = chosen
            .iter()
            .filter(|other| other.architecture == image.architecture);
        if rivals.all(|other| other.node == image.node && other.variant != image.variant) {
            chosen.push(image.clone());
        }
    }
}

/// The builds that the service runs and whose node did not report. A redeploy during that node's outage must not go back to an
/// older image.
fn deployed_from_absent_nodes(
    state: &State,
    service: &ServiceId,
    name: &str,
    reports: &BTreeMap<NodeId, ImageReport>,
) -> Vec<Candidate> {
    let Some(service) = state.service(service) else {
        return Vec::new();
    };
    let versions = [
        (Some(&service.spec), &service.image),
        (service.previous_spec.as_ref(), &service.previous_image),
    ];
    let deployed = versions.into_iter().find_map(|(spec, image)| {
        spec.filter(|spec| image_of(&spec.task_template) == name)?;
        image.as_deref()?.resolved()
    });
    let is_absent =
        |id: &NodeId| !reports.contains_key(id) && state.node(id).is_some_and(|node| is_trusted(state, node));
    let images = deployed.into_iter().flat_map(|image| &image.platforms);
    images
        .filter(|image| image.origin == TagOrigin::Built && is_absent(&image.node))
        .map(|image| Candidate {
            image: image.clone(),
            digests: Vec::new(),
            available: true,
        })
        .collect()
}
