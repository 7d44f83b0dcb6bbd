//! A call on its way to another node: the request itself is replayed as HTTP/1.1 over a connection to that node, and the
//! answer relayed as it comes, streams and upgrades included, so that a client cannot tell.

use crate::connection::Origin;
use crate::cut::{Format, Source};
use crate::hijack::{Output, pump};
use crate::relayed_execs::{FORWARDED, RUN};
use crate::reply;
use axum::body::Body;
use axum::response::Response;
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use shoal_api_backend::{ApiVersion, Class, Duplex, Error};
use shoal_api_outbound::Connection;
use std::io;
use std::time::Duration;

/// The newest version that every released build serves. Later ones only add to it, so such a request is forwarded without a
/// version, and gets the other node's newest.
const VERSION_OF_ALL_NODES: ApiVersion = ApiVersion::new(1, 55);

/// For [`ask`].
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Asks a manager over `duplex` for what this daemon itself has to know to answer its client. Answers the body; a refusal
/// is an error in the manager's words.
pub async fn ask(
    duplex: Box<dyn Duplex>,
    method: Method,
    path: &str,
    body: Option<&impl serde::Serialize>,
) -> Result<bytes::Bytes, Error> {
    let content = match body {
        Some(body) => serde_json::to_vec(body).map_err(Error::internal)?,
        None => Vec::new(),
    };
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::CONTENT_TYPE, "application/json")
        .body(Body::from(content))
        .map_err(Error::internal)?;
    let answer = async { whole(call(duplex, request, unreachable).await?.into_body()).await };
    let answer = tokio::time::timeout(REQUEST_TIMEOUT, answer).await;
    answer.map_err(|_| unreachable(io::ErrorKind::TimedOut.into()))?
}

/// Makes a request of this daemon's own. A refusal is an error in the other node's words; `broken` words a failure of the
/// connection.
pub async fn call(
    duplex: Box<dyn Duplex>,
    request: Request<Body>,
    broken: impl FnOnce(io::Error) -> Error,
) -> Result<Response, Error> {
    let response = send(request, duplex).await.map_err(broken)?;
    match response.status() {
        status if status.is_success() || status == StatusCode::NOT_MODIFIED => Ok(response),
        _ => Err(refusal(response).await),
    }
}

/// The body of another node's answer that is no stream.
pub async fn whole(body: Body) -> Result<bytes::Bytes, Error> {
    let whole = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await;
    whole.map_err(|e| {
        Error::from_source(Class::Unavailable, e).context("could not read another node's response")
    })
}

pub(crate) async fn refusal(response: Response) -> Error {
    let class = reply::class_of(response.status());
    let body = whole(response.into_body()).await.unwrap_or_default();
    let said: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    Error::new(
        class,
        said["message"]
            .as_str()
            .unwrap_or("the request failed without an error message"),
    )
}

/// Replays a cluster call to a manager.
pub(crate) async fn replay(
    request: Request<Body>,
    duplex: Box<dyn Duplex>,
    origin: &Origin,
) -> Result<Response, Error> {
    relay(request, duplex, origin, None).await.map_err(unreachable)
}

/// Replays a client's request over `duplex` and relays the answer.
pub(crate) async fn relay(
    mut request: Request<Body>,
    duplex: Box<dyn Duplex>,
    origin: &Origin,
    source: Option<Source>,
) -> io::Result<Response> {
    let version = request
        .extensions()
        .get::<ApiVersion>()
        .copied()
        .unwrap_or_default();
    let client = request.extensions_mut().remove::<OnUpgrade>();
    let mut response = send(request, duplex).await?;
    response.headers_mut().remove(header::DATE);
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        strip_hop_headers(response.headers_mut());
        return Ok(response);
    }
    let client = client.ok_or_else(|| io::Error::other("unexpected connection upgrade in the response"))?;
    let relayed = source.map_or(Output::Plain, |source| {
        Output::Relayed(source, Format::of(response.headers(), version))
    });
    origin.exchange.take_over();
    let (node, origin) = (hyper::upgrade::on(&mut response), origin.clone());
    shoal_node_spawn::spawn(async move {
        if let (Ok(client), Ok(node)) = tokio::join!(client, node) {
            pump(TokioIo::new(client), &origin, TokioIo::new(node), relayed).await;
        }
    });
    Ok(response.map(|_| Body::empty()))
}

async fn send(mut request: Request<Body>, duplex: Box<dyn Duplex>) -> io::Result<Response> {
    let version = request.extensions().get::<ApiVersion>().copied();
    prepare(&mut request, version)?;
    let response = Connection::over(duplex).send_stream(request).await;
    Ok(response.map_err(io::Error::other)?.map(Body::new))
}

fn prepare(request: &mut Request<Body>, version: Option<ApiVersion>) -> io::Result<()> {
    let target = request
        .uri()
        .path_and_query()
        .map_or("/", |target| target.as_str());
    let target = match version.filter(|version| *version <= VERSION_OF_ALL_NODES) {
        Some(version) => format!("/v{version}{target}"),
        None => target.to_owned(),
    };
    *request.uri_mut() = target.parse::<Uri>().map_err(io::Error::other)?;
    let upgrade = request.headers().get(header::UPGRADE).cloned();
    let headers = request.headers_mut();
    strip_hop_headers(headers);
    if let Some(protocol) = upgrade {
        headers.insert(header::UPGRADE, protocol);
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    }
    headers
        .entry(header::HOST)
        .or_insert(HeaderValue::from_static("docker"));
    headers.insert(FORWARDED, HeaderValue::from(*RUN));
    *request.version_mut() = http::Version::HTTP_11;
    Ok(())
}

/// Headers that are about one connection only.
fn strip_hop_headers(headers: &mut HeaderMap) {
    for name in [
        header::CONNECTION,
        header::UPGRADE,
        header::TRANSFER_ENCODING,
        header::TE,
        header::TRAILER,
    ] {
        headers.remove(name);
    }
    headers.remove("keep-alive");
    headers.remove("proxy-connection");
}

fn unreachable(reason: io::Error) -> Error {
    tracing::warn!(%reason, "could not forward a request to a manager");
    Error::from_source(Class::Unavailable, reason)
        .context("rpc error: code = Unavailable desc = could not reach a manager of the swarm")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_version_is_forwarded_that_older_nodes_refuse() {
        for (minor, target) in [
            (44, "/v1.44/tasks?a=b"),
            (55, "/v1.55/tasks?a=b"),
            (56, "/tasks?a=b"),
            (57, "/tasks?a=b"),
        ] {
            let mut request = Request::get("/tasks?a=b").body(Body::empty()).unwrap();
            prepare(&mut request, Some(ApiVersion::new(1, minor))).unwrap();
            assert_eq!(request.uri(), target);
        }
    }
}
