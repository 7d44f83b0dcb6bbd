//! What a name means that is no stage: an image, or a named context.

use super::Base;
use crate::image::ImageName;
use crate::options::{Context, Options};
use shoal_node_core_image::Platform;

/// An image, or what a named context puts in its place.
pub(super) fn outside(name: &str, options: &Options, platform: &Platform) -> Base {
    match name {
        "scratch" => Base::Scratch,
        _ => named(options, name, platform).unwrap_or_else(|| {
            Base::Image(ImageName {
                name: name.to_owned(),
                platform: platform.clone(),
            })
        }),
    }
}

/// A named context, under any name that Docker takes for the same.
pub(super) fn named(options: &Options, name: &str, platform: &Platform) -> Option<Base> {
    if options.contexts.is_empty() || matches!(name, "scratch" | "context") {
        return None;
    }
    let short = name.strip_prefix("docker.io/").unwrap_or(name);
    let short = short.strip_prefix("library/").unwrap_or(short);
    let untagged = short.strip_suffix(":latest").unwrap_or(short);
    let names = [name, short, untagged].map(String::from);
    let names = names
        .into_iter()
        .chain([format!("{untagged}:latest"), format!("docker.io/library/{short}")]);
    let names = names.flat_map(|name| [format!("{name}::{platform}"), name]);
    let (key, context) = names
        .into_iter()
        .find_map(|name| options.contexts.get_key_value(&name))?;
    Some(match context {
        Context::Files => Base::Files(key.clone()),
        Context::Image(reference) => Base::Image(ImageName {
            name: reference.clone(),
            platform: platform.clone(),
        }),
    })
}

/// Roughly: exactly knows only who looks it up.
pub(super) fn is_image_name(name: &str) -> bool {
    let repository = name.split('@').next().unwrap_or_default();
    let valid = |c: char| c.is_ascii_alphanumeric() || "._-/:[]".contains(c);
    repository.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[')
        && repository.chars().all(valid)
        && !repository.ends_with([':', '/', '-', '.'])
        && !repository.contains("//")
        // `name:$TAG-slim` and `$REGISTRY/name` without their values.
        && ![":-", ":.", "-:", "/:", "/-"].iter().any(|pair| repository.contains(pair))
}
