//! Checks a request, decides who responds to it, and prepares the response.

use crate::body::{Download, Upload};
use crate::client::Client;
use crate::exchange::Exchange;
use crate::forward::{Kind, forward};
use crate::headers::{self, Origin};
use crate::refusal::{self, Refusal};
use crate::retreat::{self, checkup};
use crate::rules::{self, Visit};
use crate::table::Table;
use crate::target;
use crate::tunnel::Tunnel;
use http::header::{CONNECTION, CONTENT_TYPE, LOCATION};
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, Version};
use hyper::body::{Body, Incoming};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

enum Action {
    /// Boxed, because each future that it passes through would have room for a copy.
    Forward(Box<Request<Upload>>, Kind),
    Challenge(String),
    Health(checkup::Question),
    Redirect(HeaderValue),
}

pub fn serve(
    client: &Arc<Client>,
    request: Request<Incoming>,
) -> impl Future<Output = Result<Response<Download>, Infallible>> + Send + use<> {
    let shared = client.shared;
    let table = shared.table.load();
    let (head, body) = request.into_parts();
    let mut exchange = Exchange::begin(client, &head, &table);
    let is_http1 = head.version < Version::HTTP_2;
    let action = decide(&table, &mut exchange, head, body);
    async move {
        let mut response = match action {
            Ok(Action::Forward(request, kind)) if exchange.visit.is_some() => {
                Box::pin(rules::serve(exchange, request, kind)).await
            }
            Ok(Action::Forward(request, kind)) => match forward(&mut exchange, request, kind).await {
                Ok(response) => relay(exchange, response, kind),
                Err(refusal) => refuse(&mut exchange, refusal),
            },
            Ok(Action::Challenge(text)) => respond(&mut exchange, StatusCode::OK, text),
            Ok(Action::Health(question)) => {
                let (status, text) = Box::pin(checkup::answer(shared, question)).await;
                respond(&mut exchange, status, text)
            }
            Ok(Action::Redirect(location)) => {
                let mut response = respond(&mut exchange, StatusCode::PERMANENT_REDIRECT, String::new());
                response.headers_mut().insert(LOCATION, location);
                response
            }
            Err(refusal) => refuse(&mut exchange, refusal),
        };
        if is_http1 && shared.retiring.load(Relaxed) {
            response
                .headers_mut()
                .entry(CONNECTION)
                .or_insert(HeaderValue::from_static("close"));
        }
        Ok(response)
    }
}

fn decide(
    table: &Table,
    exchange: &mut Exchange,
    mut head: Parts,
    body: Incoming,
) -> Result<Action, Refusal> {
    if head.method == Method::CONNECT {
        return Err(refusal::CONNECT);
    }
    if let Some(question) = checkup::question(table, &head) {
        return Ok(Action::Health(question));
    }
    exchange.authority = target::authority(&head)?;
    let (name, port) = target::host(&exchange.authority)?;
    let client = &exchange.client;
    let trusted = table.trusts(client.address);
    if trusted {
        exchange.address = headers::client_address(&head.headers, client.address, |hop| table.trusts(hop));
    }
    let https = match client.server_name.get() {
        Some(server_name) if server_name.is_empty() => true,
        Some(server_name) if *server_name != name && !table.shares_connection(server_name, &name) => {
            return Err(refusal::MISDIRECTED);
        }
        Some(_) => true,
        None => trusted && headers::forwarded_as_https(&head.headers),
    };
    let is_empty = body.is_end_stream();
    headers::check_framing(
        &head.headers,
        if is_empty {
            Some(0)
        } else {
            body.size_hint().exact()
        },
    )?;

    let host = table.host(&name).ok_or(refusal::NO_ROUTE)?;
    let token = target::challenge_token(head.uri.path());
    if let Some(text) = token.and_then(|token| host.challenges.get(token)) {
        return Ok(Action::Challenge(text.clone()));
    }
    // An unknown token may be the service's own: a mail server orders its certificate itself.
    let is_challenge = token.is_some() && matches!(head.method, Method::GET | Method::HEAD);
    if host.https && !https && !is_challenge {
        return match host.key.as_ref().filter(|_| !host.has_placeholder) {
            None => Err(refusal::NO_CERTIFICATE),
            Some(_) => location(&name, table.https_port, &head).map(Action::Redirect),
        };
    }
    let route = host.route(head.uri.path())?;

    let upgrade = headers::upgrade(&head.headers).filter(|_| head.version == Version::HTTP_11);
    let kind = match head.version {
        Version::HTTP_2 if headers::is_grpc(&head.headers) => Kind::Grpc,
        _ if upgrade.is_some() => Kind::Upgrade,
        _ => Kind::Plain,
    };
    let is_relayed = route.rules.is_some() && !trusted && headers::names_a_client(&head.headers);
    let origin = Origin {
        peer: client.address,
        peer_text: &client.address_text,
        trusted,
        client: exchange.address,
        https,
        authority: &exchange.authority,
        port,
    };
    headers::prepare_request(&mut head.headers, &origin);
    if let Some(protocols) = upgrade {
        headers::set_upgrade(&mut head.headers, protocols);
    }
    head.extensions.clear();
    let body = Upload::new(body, client, &route.service, kind == Kind::Grpc);
    exchange.set_service(&route.service);
    if !exchange.admitted {
        return Err(refusal::OVERLOADED);
    }
    match &route.rules {
        Some(rules) => exchange.visit = Some(Visit::new(rules, https, is_relayed, &head.headers)),
        None => exchange.backend = route.pick(None),
    }
    Ok(Action::Forward(Box::new(Request::from_parts(head, body)), kind))
}

fn location(name: &str, port: u16, head: &Parts) -> Result<HeaderValue, Refusal> {
    let target = head
        .uri
        .path_and_query()
        .filter(|target| target.path().starts_with('/'))
        .ok_or(refusal::BAD_PATH)?;
    let url = match port {
        0 | 443 => format!("https://{name}{target}"),
        _ => format!("https://{name}:{port}{target}"),
    };
    url.try_into().map_err(|_| refusal::BAD_PATH)
}

pub fn relay(
    mut exchange: Box<Exchange>,
    mut response: Response<Incoming>,
    kind: Kind,
) -> Response<Download> {
    let switches = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    let upgrade = headers::upgrade(response.headers()).filter(|_| switches && kind == Kind::Upgrade);
    if (switches && upgrade.is_none()) || !headers::is_decoded(response.headers()) {
        return refuse(&mut exchange, refusal::BAD_RESPONSE);
    }
    exchange.set_status(response.status());
    *response.version_mut() = Version::HTTP_11;
    headers::prepare_response(response.headers_mut());
    if exchange.version == Version::HTTP_2 {
        headers::detach(response.headers_mut());
    }
    let Some(protocol) = upgrade else {
        return response.map(|body| Download::new(body, exchange));
    };
    headers::set_upgrade(response.headers_mut(), protocol);
    exchange.record_success();
    let (client, task) = (exchange.client.clone(), hyper::upgrade::on(&mut response));
    *client.tunnel.lock() = Some(Box::new(Tunnel { task, exchange }));
    response.map(|_| Download::Own(None))
}

pub fn refuse(exchange: &mut Exchange, Refusal(status, why): Refusal) -> Response<Download> {
    exchange.error.get_or_insert_with(|| why.into());
    let mut response = respond(exchange, status, format!("{status}: {why}\n"));
    retreat::complete(exchange, Refusal(status, why), response.headers_mut());
    response
}

pub fn respond(exchange: &mut Exchange, status: StatusCode, text: String) -> Response<Download> {
    let text = Some(text).filter(|text| !text.is_empty() && exchange.method != Method::HEAD);
    exchange.set_status(status);
    exchange.sent_bytes = text.as_ref().map_or(0, String::len) as u64;
    let mut response = Response::new(Download::Own(text.map(Into::into)));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}
