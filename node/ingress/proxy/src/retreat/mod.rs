//! Moves visitors to another node while nodes are out of touch and no task in this proxy's reach serves their site.
//!
//! Clients try a name's next address only when a connect fails, so the proxy closes its ports. That hits all sites, which is
//! why it first asks other proxies, and closes them only briefly while it serves any site.
//!
//! ```text
//! survey (reach; other proxies' checkup) → verdict → gate ← accept, forward
//! ```

pub mod checkup;
mod gate;
mod reach;
pub mod survey;
mod verdict;

pub use gate::Gate;

use crate::exchange::Exchange;
use crate::refusal::Refusal;
use crate::shared::now_ms;
use http::header::{CONNECTION, LOCATION};
use http::{HeaderMap, HeaderValue, Method, StatusCode, Version};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const WHY: &str = "this node cannot reach the service, or the service fails here: connect again, to any address of the name";

/// Succeeds if the request's client should try another node now, which its next connect will make it do.
pub fn try_dismiss(exchange: &Exchange) -> Option<Refusal> {
    exchange
        .service
        .as_ref()
        .filter(|service| service.is_stranded())?;
    exchange.client.shared.gate.close_for_visitor(now_ms()).then(|| {
        exchange.client.dismiss();
        refusal(&exchange.method)
    })
}

/// Returns once [`try_dismiss`] succeeds.
pub async fn dismissal(exchange: &Exchange) -> Refusal {
    loop {
        if let Some(refusal) = try_dismiss(exchange) {
            return refusal;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether the request's task is failing, and other nodes should serve its visitors.
pub fn avoids_task(exchange: &Exchange) -> bool {
    exchange
        .backend
        .as_ref()
        .is_some_and(|backend| backend.is_failing())
        && exchange
            .service
            .as_ref()
            .is_some_and(|service| service.is_stranded())
}

/// Waits for [`try_dismiss`] to succeed, as long as [`avoids_task`] holds.
pub async fn leave_failing_task(exchange: &Exchange) -> Option<Refusal> {
    while avoids_task(exchange) {
        if let Some(refusal) = try_dismiss(exchange) {
            return Some(refusal);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    None
}

/// Returns once a request that waits for its task's response should [leave](leave_failing_task) it.
pub async fn dismissal_from_failing_task(exchange: &Exchange) -> Refusal {
    let service = exchange.service.as_ref().expect("the request has a route");
    loop {
        service.until_stranded().await;
        if let Some(refusal) = leave_failing_task(exchange).await {
            return refusal;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// A script that follows no redirects could take one for the success of its upload.
fn refusal(method: &Method) -> Refusal {
    match *method {
        Method::GET | Method::HEAD => Refusal(StatusCode::TEMPORARY_REDIRECT, WHY),
        _ => Refusal(StatusCode::SERVICE_UNAVAILABLE, WHY),
    }
}

/// Adds the headers of a dismissal, if the refusal is one. An HTTP/2 connection sends GOAWAY by itself.
pub fn complete(exchange: &Exchange, refused: Refusal, headers: &mut HeaderMap) {
    if refused != refusal(&exchange.method) {
        return;
    }
    if exchange.version < Version::HTTP_2 {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    // With the host, because a path that begins with two slashes would name another one.
    if refused.0.is_redirection()
        && let (Ok(authority), Some(target)) = (exchange.authority.to_str(), exchange.uri.path_and_query())
        && let Ok(url) = format!("//{authority}{target}").try_into()
    {
        headers.insert(LOCATION, url);
    }
}
