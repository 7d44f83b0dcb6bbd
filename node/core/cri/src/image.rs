//! An image's names and user as the CRI reports them.

use shoal_api_cri::Int64Value;
use shoal_node_core_image::Reference;

/// `busybox` becomes `docker.io/library/busybox:latest`. An ID stays as it is.
pub fn full_name(name: &str) -> String {
    match Reference::parse(name) {
        Ok(reference) if !name.starts_with("sha256:") => reference.or_latest().to_string(),
        _ => name.to_owned(),
    }
}

/// The one of an image's names that is closest to `requested`: itself, else one in its repository, else the first.
pub fn closest_name(names: &[String], requested: &str) -> Option<String> {
    let repository = |name: &str| Reference::parse(name).ok().map(|name| name.repository());
    let (exact, near) = (full_name(requested), repository(requested));
    names
        .iter()
        .map(|name| full_name(name))
        .min_by_key(|name| (*name != exact, repository(name) != near))
}

/// The number or the name in `USER`. kubelet enforces `runAsNonRoot` with them.
pub fn user(configured: &str) -> (Option<Int64Value>, String) {
    let user = configured.split(':').next().unwrap_or_default();
    match user.parse() {
        Ok(value) => (Some(Int64Value { value }), String::new()),
        Err(_) => (None, user.to_owned()),
    }
}
