//! `/api`: passes a request to the API's router, as the user of its session.

use crate::connection::Visitor;
use crate::reply::{Refusal, Reply, Request, Response, header_text, set_header};
use crate::sessions::Session;
use crate::{gzip, login};
use axum::body::Body;
use http::{HeaderValue, Method, StatusCode, Uri, header};
use hyper_util::rt::TokioIo;

/// In each direction between this crate and the router.
const BUFFER_BYTES: usize = 64 << 10;
const COMPRESS_BYTES_MIN: u64 = 1024;
/// No other header reaches the router, and so neither does the token.
const FORWARDED_HEADERS: [&str; 3] = ["content-length", "content-type", "x-registry-auth"];

pub(crate) async fn forward(visitor: &Visitor, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    let session = login::authenticate(visitor, login::bearer_token(&head.headers))?;
    let target = head.uri.path_and_query().map_or("", |target| target.as_str());
    let mut request = new_request(head.method, target.strip_prefix("/api").unwrap_or_default(), body)?;
    for name in FORWARDED_HEADERS {
        if let Some(value) = head.headers.get(name) {
            request.headers_mut().insert(name, value.clone());
        }
    }
    let mut response = send(visitor, &session, request).await?;
    for name in [header::CONNECTION, header::TRANSFER_ENCODING] {
        response.headers_mut().remove(name);
    }
    if gzip::is_accepted(&head.headers) && is_large_json(&response) {
        response.headers_mut().remove(header::CONTENT_LENGTH);
        set_header(&mut response, header::CONTENT_ENCODING, "gzip");
        response = response.map(gzip::compress_body);
    }
    Ok(response)
}

/// A stream of JSON objects has no length, and is left as it is.
fn is_large_json(response: &Response) -> bool {
    let length = header_text(response.headers(), header::CONTENT_LENGTH).parse::<u64>();
    header_text(response.headers(), header::CONTENT_TYPE) == "application/json"
        && length.is_ok_and(|length| length >= COMPRESS_BYTES_MIN)
}

/// `target` is a path of the Docker API, with its query.
pub(crate) fn new_request(method: Method, target: &str, body: Body) -> Result<Request, Refusal> {
    let uri = target.parse::<Uri>().ok().filter(|_| target.starts_with('/'));
    let uri = uri.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "invalid API path"))?;
    let mut request = Request::new(body);
    *request.method_mut() = method;
    *request.uri_mut() = uri;
    request
        .headers_mut()
        .insert(header::HOST, HeaderValue::from_static("docker"));
    Ok(request)
}

/// Sends a request on a connection of its own, which ends when the response is dropped or the session ends.
pub(crate) async fn send(visitor: &Visitor, session: &Session, request: Request) -> Reply {
    let api = visitor.server.api.get();
    let api = api.ok_or_else(|| Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the daemon is starting"))?;
    let (near, far) = tokio::io::duplex(BUFFER_BYTES);
    shoal_node_spawn::spawn(api(Box::new(far), session.caller(&visitor.address)));
    let response = async {
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(near)).await?;
        shoal_node_spawn::spawn(connection.with_upgrades());
        sender.send_request(request).await
    };
    match response.await {
        Ok(response) => Ok(response.map(Body::new)),
        Err(_) if session.ended.is_cancelled() => Err(login::session_ended()),
        Err(error) => Err(Refusal::new(
            StatusCode::BAD_GATEWAY,
            format!("could not complete the API request: {error}"),
        )),
    }
}
