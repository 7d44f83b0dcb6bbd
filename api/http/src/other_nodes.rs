//! What routes share when a request names other nodes: the filter `node`, the nodes that a list lacks, and hints on a 404.

use crate::backends::Backends;
use axum::response::Response;
use http::HeaderValue;
use percent_encoding::percent_decode_str;
use shoal_api_backend::{Error, Remote};
use shoal_api_types::Filters;
use std::sync::Arc;

/// The other nodes, if the filter `node` selects some. Outside a swarm that filter is as unknown as it is to Docker.
pub(crate) fn selected(
    remote: Option<Arc<dyn Remote>>,
    filters: &Filters,
    known: &[&str],
) -> Result<Option<Arc<dyn Remote>>, Error> {
    let remote = remote.filter(|_| filters.0.contains_key("node"));
    let node: &[&str] = if remote.is_some() { &["node"] } else { &[] };
    filters.check(&[known, node].concat()).map_err(Error::invalid)?;
    Ok(remote)
}

pub(crate) fn with_missing(mut response: Response, missing: &[String]) -> Response {
    if !missing.is_empty()
        && let Ok(names) = HeaderValue::try_from(missing.join(", "))
    {
        response.headers_mut().insert("x-shoal-missing-nodes", names);
    }
    response
}

/// "No such container" with the reason, for a reference that no node has: its node is mistyped, or it names a service.
pub(crate) async fn missing_container(api: &Backends, path: &str) -> Option<Error> {
    let rest = path.strip_prefix("/containers/")?;
    let (reference, verb) = rest.split_once('/').unwrap_or((rest, ""));
    let reference = percent_decode_str(reference).decode_utf8().ok()?;
    let remote = api.remote.as_deref()?;
    // `docker exec` begins with an inspect. Other verbs with a bare name are answered without a manager.
    let explained = reference.contains('/') || matches!(verb, "json" | "exec" | "logs");
    if !explained || !remote.engines().is_member() || api.containers.contains(&reference) {
        return None;
    }
    let why = remote.explain_missing(&reference).await?;
    Some(Error::not_found(format!("No such container: {reference}: {why}")))
}
