//! A version's image and its origin, for `service ps` and `service explain`.

use super::is_exact;
use shoal_api_types::swarm::ResolvedImage as Shown;
use shoal_raft_objects::{PlatformImage, ResolvedImage, ServiceImage, TagOrigin, TaskSpec, image_of};

/// One entry for each image that tasks of the version may run. Empty only if the spec has no container.
pub fn describe(spec: &TaskSpec, image: Option<&ServiceImage>) -> Vec<Shown> {
    let name = image_of(spec);
    if name.is_empty() {
        return Vec::new();
    }
    let only = |origin: &str, detail: &str| {
        vec![Shown {
            origin: origin.into(),
            detail: detail.into(),
            ..Shown::default()
        }]
    };
    match image {
        Some(ServiceImage::Resolved(image)) => resolved(image),
        Some(ServiceImage::Pending) => only("pending", "waiting for the nodes and the registry to respond"),
        Some(ServiceImage::Missing(error)) => only("missing", error),
        None if is_exact(name) => vec![Shown {
            image: name.rsplit('@').next().unwrap_or(name).to_owned(),
            origin: "spec".into(),
            ..Shown::default()
        }],
        None => only(
            "unpinned",
            "each node resolves the name by itself; run `service update --force` once all managers are upgraded",
        ),
    }
}

fn resolved(image: &ResolvedImage) -> Vec<Shown> {
    let of_node = |own: &PlatformImage| Shown {
        image: own.id.clone(),
        platform: [&own.os, &own.architecture, &own.variant]
            .into_iter()
            .filter(|part| !part.is_empty())
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join("/"),
        origin: if own.origin == TagOrigin::Built {
            "node"
        } else {
            "cache"
        }
        .into(),
        node: own.node_name.clone(),
        detail: image.registry_error.clone(),
    };
    let own = image.platforms.iter().filter(|own| !image.is_from_registry(own));
    let mut shown: Vec<Shown> = own.map(of_node).collect();
    if !image.digest.is_empty() && image.registry_error.is_empty() {
        shown.push(Shown {
            image: image.digest.clone(),
            origin: "registry".into(),
            ..Shown::default()
        });
    }
    shown
}
