//! The image that a service's tag was resolved to and its origin, in words.

use crate::format::{short_id, short_image};
use crate::stand_in::is_docker;
use serde_json::Value as Json;
use shoal_api_types::swarm::ResolvedImage;

/// With `whole`: the full id or digest, the platform and the details.
pub fn describe(image: &ResolvedImage, whole: bool) -> String {
    let origin = match image.origin.as_str() {
        "spec" => "from the spec".to_owned(),
        "registry" => "from the registry".to_owned(),
        "node" => format!("from node {}", image.node),
        "cache" => format!("cached on node {}", image.node),
        other => other.to_owned(),
    };
    let parts = match whole {
        true => [
            image.image.clone(),
            origin,
            wrapped("for ", &image.platform, ""),
            wrapped("(", &image.detail, ")"),
        ],
        false => [short_id(&image.image), origin, String::new(), String::new()],
    };
    let parts: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    parts.join(" ")
}

/// The column IMAGE: a name without its digest, or an id, short unless `whole`.
pub fn column(image: &str, whole: bool) -> String {
    let has_tag = short_image(image)
        .rsplit('/')
        .next()
        .is_some_and(|name| name.contains(':'));
    match image.starts_with("sha256:") && !whole {
        // Docker shortens only a name with a tag.
        _ if is_docker() => if has_tag { short_image(image) } else { image }.to_owned(),
        true => short_id(image),
        false => image.split('@').next().unwrap_or_default().to_owned(),
    }
}

fn wrapped(before: &str, text: &str, after: &str) -> String {
    match text {
        "" => String::new(),
        text => format!("{before}{text}{after}"),
    }
}

/// Empty for a tag on a daemon that does not resolve tags.
pub fn of_task(task: &Json, whole: bool) -> String {
    let images: Vec<ResolvedImage> = serde_json::from_value(task["ResolvedImage"].clone())
        .unwrap_or_else(|_| named_exactly(task).into_iter().collect());
    let described: Vec<String> = images.iter().map(|image| describe(image, whole)).collect();
    described.join(", ")
}

/// The daemon does not repeat a digest or a full id that is in the spec.
fn named_exactly(task: &Json) -> Option<ResolvedImage> {
    let name = task["Spec"]["ContainerSpec"]["Image"].as_str()?;
    let image = name.rsplit('@').next()?;
    let digits = image.strip_prefix("sha256:").unwrap_or(image);
    let is_id = digits.len() == 64 && digits.bytes().all(|b| b.is_ascii_hexdigit());
    (is_id || name.contains('@')).then(|| ResolvedImage {
        image: image.to_owned(),
        origin: "spec".into(),
        ..ResolvedImage::default()
    })
}
