//! Gets a request to a task: holds it while there is none, and retries where that is safe.
//!
//! A request that a task may have seen is sent again only if it is idempotent and has no body. It is never sent again to a
//! task whose host went silent, where it may still be running.

use crate::backend::{Backend, Class, Connection};
use crate::backend_stream::Pulse;
use crate::body::Upload;
use crate::exchange::Exchange;
use crate::health::Fault;
use crate::refusal::{self, Refusal};
use crate::table::{Route, Table};
use crate::{retreat, rules, target};
use http::header::{HOST, TRANSFER_ENCODING};
use http::{HeaderValue, Request, Response, Uri, Version};
use hyper::body::{Body, Incoming};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// So that a request that crashes its task does not crash them all.
const SENDS_MAX: usize = 3;
/// After this time without an acknowledgement from its task's host, a repeatable request looks for another task.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const SILENCE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Grpc,
    Upgrade,
}

/// Begins with the exchange's backend, and leaves the one that responded there, with its connection.
pub async fn forward(
    exchange: &mut Exchange,
    mut request: Box<Request<Upload>>,
    kind: Kind,
) -> Result<Response<Incoming>, Refusal> {
    let repeatable = request.method().is_idempotent() && request.body().is_end_stream();
    let class = move |backend: &Backend| match kind {
        Kind::Grpc => Class::Http2,
        Kind::Plain if backend.h2c => Class::Http2,
        Kind::Plain if repeatable => Class::Repeatable,
        _ => Class::Http1,
    };
    if retreat::avoids_task(exchange)
        && let Some(dismissal) = Box::pin(retreat::leave_failing_task(exchange)).await
    {
        return Err(dismissal);
    }
    let mut pooled = exchange
        .backend
        .as_ref()
        .and_then(|backend| backend.take(class(backend)));
    let mut lost = None;
    for sends in 0..SENDS_MAX {
        exchange.retries += u64::from(sends > 0);
        if sends > 0 && pooled.is_none() {
            pick_again(exchange, lost)?;
        }
        let mut connection = match pooled.take() {
            Some(connection) => connection,
            None => Box::pin(connect(exchange, class, lost)).await?,
        };
        exchange.tried = exchange.backend.as_ref().map(|backend| backend.address);
        exchange.error = None;
        exchange.service.iter().for_each(|service| service.end_outage());
        address(&mut request, exchange, connection.class)?;
        let _waiting = (exchange.backend.as_ref()).map(|backend| backend.begin_request(connection.class));
        let sending = {
            let mut spare = Request::default();
            if repeatable {
                *spare.method_mut() = request.method().clone();
                *spare.headers_mut() = request.headers().clone();
            }
            connection.send(std::mem::replace(&mut *request, spare))
        };
        let sent = tokio::select! {
            biased;
            sent = sending => sent,
            next = replace_silent(exchange, &connection.pulse), if connection.class == Class::Repeatable => {
                exchange.record_fault(Fault::Silent);
                exchange.backend.iter().for_each(|backend| backend.close_idle());
                let (backend, connection) = next?;
                (lost, exchange.backend, pooled) = (exchange.tried, Some(backend), Some(connection));
                continue;
            }
        };
        let mut failure = match sent {
            Ok(response) => {
                exchange.connection = Some(connection);
                return Ok(response);
            }
            Err(failure) => failure,
        };
        exchange.set_error(failure.error());
        if failure.error().is_user() && !repeatable {
            return Err(refusal::BAD_BODY);
        }
        let fault = Fault::of_transfer(failure.error());
        if sends == 0 {
            exchange.record_fault(fault);
        }
        // Its other connections are probably broken too.
        exchange.backend.iter().for_each(|backend| backend.close_idle());
        match failure.take_message() {
            Some(unsent) => *request = unsent,
            None if repeatable && fault == Fault::Silent => lost = exchange.tried,
            None if repeatable && !failure.error().is_parse() => {}
            None => break,
        }
    }
    Err(refusal::BAD_RESPONSE)
}

/// Returns once the task's host is silent and another task has accepted a connection. Until then the request keeps its own
/// connection, because the network may recover. Fails if its visitor is sent to another node.
async fn replace_silent(exchange: &Exchange, pulse: &Pulse) -> Result<(Arc<Backend>, Connection), Refusal> {
    loop {
        sleep(SILENCE_CHECK_INTERVAL).await;
        while let Some(left) = SILENCE_MAX.checked_sub(pulse.silence()) {
            tokio::select! {
                () = sleep(left + SILENCE_CHECK_INTERVAL) => {}
                refusal = Box::pin(retreat::dismissal_from_failing_task(exchange)) => return Err(refusal),
            }
        }
        let other = tokio::select! {
            biased;
            refusal = Box::pin(retreat::dismissal(exchange)) => return Err(refusal),
            other = Box::pin(connect_other(exchange)) => other,
        };
        if let Some(other) = other.filter(|_| pulse.silence() >= SILENCE_MAX) {
            return Ok(other);
        }
    }
}

async fn connect_other(exchange: &Exchange) -> Option<(Arc<Backend>, Connection)> {
    let (other, limits) = {
        let table = exchange.client.shared.table.load();
        (
            route(&table, exchange).ok()?.pick_other(exchange.tried?)?,
            table.limits,
        )
    };
    let class = if other.h2c {
        Class::Http2
    } else {
        Class::Repeatable
    };
    let connection = other.connect(class, &limits).await.ok()?;
    Some((other, connection))
}

async fn connect(
    exchange: &mut Exchange,
    class: impl Fn(&Backend) -> Class,
    lost: Option<SocketAddr>,
) -> Result<Connection, Refusal> {
    let limits = exchange.client.shared.table.load().limits;
    loop {
        let mut refusal = refusal::NO_TASK;
        if let Some(backend) = &exchange.backend {
            exchange.tried = Some(backend.address);
            let connected = tokio::select! {
                biased;
                connected = backend.connect(class(backend), &limits) => connected,
                refusal = retreat::dismissal(exchange) => return Err(refusal),
            };
            match connected {
                Ok(connection) => return Ok(connection),
                Err(error) => exchange.error = Some(format!("could not connect to the task: {error}")),
            }
            refusal = refusal::UNREACHABLE;
            exchange.retries += 1;
            pick_again(exchange, lost)?;
        } else {
            exchange.error = Some(refusal.1.into());
            exchange
                .service
                .iter()
                .for_each(|service| service.record_no_task());
        }
        if let Some(dismissal) = retreat::try_dismiss(exchange) {
            return Err(dismissal);
        }
        if exchange.started.elapsed() >= Duration::from_millis(limits.hold_ms) {
            return Err(refusal);
        }
        if exchange.backend.as_ref().is_none_or(|next| next.is_avoided()) {
            // A held request must not delay a drain.
            exchange.backend = None;
            if !exchange
                .service
                .as_ref()
                .expect("the request has a route")
                .hold(&limits)
                .await
            {
                return Err(refusal);
            }
            pick_again(exchange, lost)?;
        }
    }
}

/// Uses the current table, in which the route may lead to another service.
pub fn pick_again(exchange: &mut Exchange, lost: Option<SocketAddr>) -> Result<(), Refusal> {
    let table = exchange.client.shared.table.load();
    let route = route(&table, exchange)?;
    if !exchange.visit.as_ref().is_some_and(|visit| visit.asks_login) {
        exchange.set_service(&route.service);
    }
    exchange.backend =
        rules::session_backend(route, exchange, lost.or(exchange.tried)).or_else(|| match lost {
            Some(lost) => route.pick_other(lost),
            None => route.pick(exchange.tried),
        });
    Ok(())
}

fn route<'t>(table: &'t Table, exchange: &Exchange) -> Result<&'t Route, Refusal> {
    let host = table
        .host(&target::host(&exchange.authority)?.0)
        .ok_or(refusal::NO_ROUTE)?;
    rules::destination(host.route(exchange.uri.path())?, exchange)
}

/// Writes the target and framing as the connection's protocol needs them. An earlier attempt may have used the other one.
fn address(request: &mut Request<Upload>, exchange: &Exchange, class: Class) -> Result<(), Refusal> {
    let visit = exchange.visit.as_deref();
    let target = visit.and_then(|visit| visit.target.as_ref());
    let target = target.or(exchange.uri.path_and_query());
    let target = target.ok_or(refusal::BAD_PATH)?.clone();
    let authority = visit.and_then(|visit| visit.authority.as_ref());
    let authority = authority.unwrap_or(&exchange.authority);
    if class == Class::Http2 {
        let tls = exchange.backend.as_ref().is_some_and(|backend| backend.tls);
        let uri = Uri::builder()
            .scheme(if tls { "https" } else { "http" })
            .authority(authority.as_bytes())
            .path_and_query(target);
        *request.uri_mut() = uri.build().map_err(|_| refusal::BAD_HOST)?;
        *request.version_mut() = Version::HTTP_2;
        request.headers_mut().remove(HOST);
        return Ok(());
    }
    *request.uri_mut() = target.into();
    *request.version_mut() = Version::HTTP_11;
    request
        .headers_mut()
        .entry(HOST)
        .or_insert_with(|| authority.clone());
    // Without this, hyper would drop the body of a GET.
    if request.body().size_hint().exact().is_none() {
        request
            .headers_mut()
            .insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    Ok(())
}
