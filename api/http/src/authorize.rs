//! Shows requests and responses to the authorizer. It sees exactly the body that the handler gets, whatever type or length
//! the request declares. A body that is too large to show is refused.

use crate::connection::Origin;
use axum::body::Body;
use axum::response::Response;
use http::{HeaderMap, Method, Request, StatusCode, header};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Body as _;
use shoal_api_backend::{Authorizer, Call, CallAnswer, Error};
use std::collections::BTreeMap;

/// Docker's bound for what a plugin is shown of a request.
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// Lists of a large host are longer than any request.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Authorizes the request, and leaves its body for the handler.
pub(crate) async fn request(
    authorizer: &dyn Authorizer,
    request: &mut Request<Body>,
    origin: &Origin,
) -> Result<Call, Error> {
    let mut call = Call {
        method: request.method().to_string(),
        uri: request.uri().to_string(),
        headers: headers(request.headers()),
        body: None,
        certificates: origin.certificates.to_vec(),
        node: origin.peer.as_ref().map(|peer| peer.node_id.clone()),
    };
    let path = without_version(request.uri().path());
    let shown = !has_keys(path) && (is_json(request.headers()) || !is_upload(request.method(), path));
    if shown {
        let body = std::mem::take(request.body_mut());
        let whole = read_body(body, "request", REQUEST_BYTES_MAX).await?;
        *request.body_mut() = Body::from(whole.clone());
        call.body = Some(whole).filter(|bytes| !bytes.is_empty());
    }
    authorizer.may_call(&call).await?;
    Ok(call)
}

/// Authorizes the response: a stream by its head only, and a hijacked connection not at all.
pub(crate) async fn response(
    authorizer: &dyn Authorizer,
    call: &Call,
    response: Response,
) -> Result<Response, Error> {
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        return Ok(response);
    }
    let (head, mut body) = response.into_parts();
    let mut shown = CallAnswer {
        status: head.status.as_u16(),
        headers: headers(&head.headers),
        body: None,
    };
    if body.size_hint().exact().is_some() {
        let whole = read_body(body, "response", RESPONSE_BYTES_MAX).await?;
        shown.body = Some(whole.clone()).filter(|bytes| !bytes.is_empty() && is_json(&head.headers));
        body = Body::from(whole);
    }
    authorizer.may_answer(call, &shown).await?;
    Ok(Response::from_parts(head, body))
}

async fn read_body(body: Body, kind: &str, bytes_max: usize) -> Result<bytes::Bytes, Error> {
    match Limited::new(body, bytes_max).collect().await {
        Ok(whole) => Ok(whole.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(Error::forbidden(format!(
            "{kind} body is larger than {bytes_max} bytes, the limit for authorization plugins"
        ))),
        Err(error) => Err(Error::invalid(format!("could not read the {kind} body: {error}"))),
    }
}

fn without_version(path: &str) -> &str {
    match path.strip_prefix("/v").and_then(|rest| rest.split_once('/')) {
        Some((version, rest)) if version.starts_with(|c: char| c.is_ascii_digit()) => {
            // With its slash.
            &path[path.len() - rest.len() - 1..]
        }
        _ => path,
    }
}

/// Whether the body holds credentials, which no plugin receives.
fn has_keys(path: &str) -> bool {
    let backups = [
        "/shoal/backups/targets",
        "/shoal/backups/recover",
        "/shoal/backup-jobs",
    ];
    // A deploy has registry logins. A plugin receives each of its writes instead.
    let is_deploy = path.starts_with("/shoal/stacks/") && path.ends_with("/deploy");
    is_deploy || path.ends_with("/auth") || backups.iter().any(|route| path.starts_with(route))
}

/// Whether the body is a byte stream rather than JSON.
fn is_upload(method: &Method, path: &str) -> bool {
    let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).take(4).collect();
    match parts[..] {
        ["containers", _, .., "archive" | "data"] => method == Method::PUT,
        ["build"]
        | ["session"]
        | ["grpc"]
        | ["images", "load"]
        | ["images", "create"]
        | ["shoal", "swarm", "restore"]
        | ["plugins", "create"] => method == Method::POST,
        ["containers", _, "attach"] => method == Method::POST,
        _ => false,
    }
}

fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    kind.is_some_and(|kind| {
        let kind = kind.split(';').next().unwrap_or_default().trim();
        kind.eq_ignore_ascii_case("application/json")
    })
}

fn headers(headers: &HeaderMap) -> BTreeMap<String, String> {
    let hidden = [
        "authorization",
        "x-registry-auth",
        "x-registry-config",
        "x-shoal-backup-key",
    ];
    headers
        .iter()
        .filter(|(name, _)| !hidden.contains(&name.as_str()))
        .map(|(name, value)| {
            (
                canonical(name.as_str()),
                String::from_utf8_lossy(value.as_bytes()).into_owned(),
            )
        })
        .collect()
}

/// `content-type` as Go writes it: `Content-Type`.
fn canonical(name: &str) -> String {
    let part = |part: &str| {
        let mut letters = part.chars();
        letters.next().map_or_else(String::new, |first| {
            first.to_ascii_uppercase().to_string() + letters.as_str()
        })
    };
    name.split('-').map(part).collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uploads_are_told_from_words() {
        for (method, path, upload) in [
            (Method::PUT, "/containers/a/archive", true),
            (Method::POST, "/images/load", true),
            (Method::POST, "/shoal/swarm/restore", true),
            (Method::POST, "/containers/create", false),
            (Method::POST, "/exec/a/start", false),
            (Method::POST, "/containers/archive/rename", false),
        ] {
            assert_eq!(is_upload(&method, path), upload, "{path}");
        }
        assert_eq!(without_version("/v1.44/images/load"), "/images/load");
        assert_eq!(without_version("/volumes/x"), "/volumes/x");
        assert_eq!(without_version("/images/load"), "/images/load");
        assert_eq!(canonical("x-registry-auth"), "X-Registry-Auth");
    }
}
