//! Forwarded logins: a service gets each request's head as a `GET`, and admits the request with a status of 2xx.

use super::edits;
use super::visit::{Stop, Visit};
use crate::body::Upload;
use crate::exchange::Exchange;
use crate::forward::{Kind, forward, pick_again};
use crate::headers::address_value;
use crate::refusal::{self, Refusal};
use crate::target;
use http::header::{CONTENT_LENGTH, HOST, SET_COOKIE};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use hyper::body::{Body, Incoming};
use shoal_node_ingress_protocol::ForwardLogin;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// A longer body is not worth its connection.
const BODY_BYTES_MAX: usize = 64 << 10;
const SILENT: Refusal = Refusal(StatusCode::GATEWAY_TIMEOUT, "the login service did not respond");
const FAILED: Refusal = Refusal(
    StatusCode::BAD_GATEWAY,
    "the login service is unreachable or sent no valid response",
);

#[derive(PartialEq)]
pub struct Forwarded {
    /// Only for comparisons: the route has its backends.
    service: String,
    host: Option<HeaderValue>,
    target: PathAndQuery,
    copied: Vec<HeaderName>,
}

impl Forwarded {
    pub fn new(login: &ForwardLogin) -> Option<Self> {
        let host = |text: &String| text.parse().ok().filter(edits::is_host);
        let copied = |text: &String| edits::name(text).filter(|name| name != HOST);
        Some(Self {
            service: login.service.clone(),
            host: super::optional(login.host.as_ref(), host)?,
            target: login.path.parse().ok().filter(|_| login.path.starts_with('/'))?,
            copied: login.copy_headers.iter().map(copied).collect::<Option<_>>()?,
        })
    }

    pub(super) async fn ask(&self, exchange: &mut Exchange, headers: &mut HeaderMap) -> Result<(), Stop> {
        let mut request = Box::<Request<Upload>>::default();
        *request.headers_mut() = question(exchange, headers)?;
        let visit = Visit::of(exchange);
        (visit.target, visit.authority) = (Some(self.target.clone()), self.host.clone());
        visit.asks_login = true;
        pick_again(exchange, None)?;
        let answer = tokio::time::timeout(TIMEOUT, answer(exchange, request)).await;
        let response = answer.map_err(|_| SILENT)?.map_err(|refusal| match refusal {
            refusal::UNREACHABLE | refusal::NO_TASK | refusal::BAD_RESPONSE => FAILED,
            other => other,
        })?;
        if !response.status().is_success() {
            return Err(Stop::Login(Box::new(response)));
        }
        Visit::of(exchange).cookies = response.headers().get_all(SET_COOKIE).iter().cloned().collect();
        edits::remove(headers, &self.copied);
        for (name, value) in response.headers() {
            if self.copied.contains(name) {
                headers.append(name, value.clone());
            }
        }
        Ok(())
    }
}

/// The login service decides by these headers, so not even a trusted proxy's pass: it may have copied them from its client.
fn question(exchange: &mut Exchange, headers: &HeaderMap) -> Result<HeaderMap, Refusal> {
    let mut question = headers.clone();
    edits::remove_if(&mut question, |name| {
        let origins = ["x-forwarded-", "x-original-", "x-real-ip", "x-auth-request-"];
        matches!(
            name,
            "host" | "forwarded" | "connection" | "upgrade" | "te" | "trailer"
        ) || origins.iter().any(|prefix| edits::begins_as(name, prefix))
    });
    question.remove(CONTENT_LENGTH);
    let (scheme, usual_port) = match Visit::of(exchange).https {
        true => ("https", 443),
        false => ("http", 80),
    };
    // As it was routed: another spelling could miss the service's rule for it.
    let host = match target::host(&exchange.authority)? {
        (name, Some(port)) if port != usual_port => format!("{name}:{port}"),
        (name, _) => name.into(),
    };
    let uri = exchange.uri.path_and_query().ok_or(refusal::BAD_PATH)?;
    for (name, value) in [
        ("x-forwarded-method", exchange.method.as_str()),
        ("x-forwarded-proto", scheme),
        ("x-forwarded-host", &host),
        ("x-forwarded-uri", uri.as_str()),
    ] {
        question.insert(name, value.parse().map_err(|_| refusal::BAD_PATH)?);
    }
    for name in ["x-forwarded-for", "x-real-ip"] {
        question.insert(name, address_value(exchange.address));
    }
    Ok(question)
}

/// Reads the body of a consent, so that its connection serves the next question.
async fn answer(
    exchange: &mut Exchange,
    request: Box<Request<Upload>>,
) -> Result<Response<Incoming>, Refusal> {
    let mut response = forward(exchange, request, Kind::Plain).await?;
    if !response.status().is_success() {
        return Ok(response);
    }
    let mut received = 0;
    while let Some(frame) = poll_fn(|cx| Pin::new(response.body_mut()).poll_frame(cx)).await {
        let frame = frame
            .inspect_err(|error| exchange.set_error(error))
            .map_err(|_| FAILED)?;
        received += frame.data_ref().map_or(0, |data| data.len());
        if received > BODY_BYTES_MAX {
            exchange.connection = None;
            break;
        }
    }
    exchange.complete();
    Ok(response)
}
