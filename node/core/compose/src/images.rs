//! Recognises a deployed image under another spelling: its tag, its digest or its id.

use shoal_api_types::swarm::ServiceExplanation;

/// Whether a service whose file names the image `name` already runs `newest`, an id or `NAME@DIGEST`. `id` is that of
/// an image that is known to have the digest.
pub fn is_deployed(name: &str, newest: &str, id: Option<&str>, deployed: &ServiceExplanation) -> bool {
    let version = newest.rsplit('@').next().unwrap_or(newest);
    let mut running = deployed.resolved_image.iter().map(|resolved| &resolved.image);
    // An id names one platform's image. A digest covers all, so no platform may have another image.
    let is_same = match newest.contains('@') {
        true => running.len() > 0 && running.all(|image| image == version || id == Some(image.as_str())),
        false => running.any(|image| image == version),
    };
    is_same && may_stand_for(&deployed.image, name)
}

/// Whether `stored` is an id, or `name` with or without a digest.
pub(crate) fn may_stand_for(stored: &str, name: &str) -> bool {
    stored.starts_with("sha256:") || familiar(stored) == familiar(name)
}

/// Without the digest, the default tag and Docker Hub's prefixes.
fn familiar(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    name.trim_start_matches("docker.io/")
        .trim_start_matches("library/")
        .trim_end_matches(":latest")
}
