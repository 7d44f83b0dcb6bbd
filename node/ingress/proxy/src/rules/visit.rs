//! Takes a request through its route's rules: allow, redirect or fixed response, login, strip, headers.

use super::compress::Offer;
use super::{Login, Rules, basic, edits, sticky};
use crate::backend::Backend;
use crate::body::{Download, Upload};
use crate::exchange::Exchange;
use crate::forward::{Kind, forward, pick_again};
use crate::refusal::{self, Refusal};
use crate::request::{refuse, relay, respond};
use crate::table::Route;
use http::header::{CONTENT_TYPE, LOCATION, SET_COOKIE, WWW_AUTHENTICATE};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use ipnet::IpNet;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

static PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");

const NOT_ALLOWED: Refusal = Refusal(StatusCode::FORBIDDEN, "your address may not use this route");
const UNTRUSTED_PROXY: Refusal = Refusal(
    StatusCode::FORBIDDEN,
    "this route admits only some addresses, and the request came through a proxy that is not trusted: \
     an admin can add it with `shoal ingress enable --trusted-proxy`",
);
const CHANGED: Refusal = Refusal(
    StatusCode::SERVICE_UNAVAILABLE,
    "the route changed while the request waited: try again",
);

/// The state of a request whose route has rules.
pub struct Visit {
    rules: Arc<Rules>,
    pub(super) https: bool,
    /// The peer is no trusted proxy, but says that it sends the request for another client.
    is_relayed: bool,
    /// What is sent in place of the client's.
    pub target: Option<PathAndQuery>,
    pub authority: Option<HeaderValue>,
    /// The request that is being sent is the one to the login service.
    pub asks_login: bool,
    /// Set by the login service as it admitted the request, such as a renewed session.
    pub(super) cookies: Vec<HeaderValue>,
    /// The task that the client's cookie names.
    session: Option<u64>,
}

/// Why a request does not reach its task.
pub(super) enum Stop {
    Refused(Refusal),
    Redirect(StatusCode, HeaderValue),
    Fixed(String),
    /// The login service's response, which is for the client.
    Login(Box<Response<Incoming>>),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl Visit {
    pub fn new(rules: &Arc<Rules>, https: bool, is_relayed: bool, headers: &HeaderMap) -> Box<Self> {
        Box::new(Self {
            rules: rules.clone(),
            https,
            is_relayed,
            target: None,
            authority: None,
            asks_login: false,
            cookies: Vec::new(),
            session: rules.cookie.as_ref().and_then(|name| sticky::read(headers, name)),
        })
    }

    pub(super) fn of(exchange: &mut Exchange) -> &mut Self {
        exchange.visit.as_mut().expect("the route has rules")
    }
}

pub async fn serve(
    mut exchange: Box<Exchange>,
    mut request: Box<Request<Upload>>,
    kind: Kind,
) -> Response<Download> {
    let visit = Visit::of(&mut exchange);
    let (rules, https, session) = (visit.rules.clone(), visit.https, visit.session);
    let offer = rules.compress.then(|| Offer::of(&request));
    let response = match prepare(&rules, &mut exchange, request.headers_mut()).await {
        Ok(()) => forward(&mut exchange, request, kind).await.map_err(Stop::from),
        Err(stop) => Err(stop),
    };
    let task = exchange.backend.as_ref().map(|backend| backend.token);
    let cookies = std::mem::take(&mut Visit::of(&mut exchange).cookies);
    let mut response = match response {
        Ok(response) => relay(exchange, response, kind),
        Err(stop) => return with_cookies(end(&rules, exchange, stop), cookies),
    };
    rules.response.apply(response.headers_mut());
    let mut response = with_cookies(response, cookies);
    if let (Some(name), Some(task)) = (&rules.cookie, task)
        && session != Some(task)
    {
        let cookie = sticky::cookie(name, task, https);
        response.headers_mut().append(SET_COOKIE, cookie);
    }
    match offer {
        Some(offer) => offer.apply(response),
        None => response,
    }
}

/// Puts them before the task's own, which therefore prevail, as a logout must.
fn with_cookies(mut response: Response<Download>, mut cookies: Vec<HeaderValue>) -> Response<Download> {
    if !cookies.is_empty() {
        let headers = response.headers_mut();
        cookies.extend(headers.get_all(SET_COOKIE).iter().cloned());
        headers.remove(SET_COOKIE);
        for cookie in cookies {
            headers.append(SET_COOKIE, cookie);
        }
    }
    response
}

/// A load balancer in an allowed private network would admit all its visitors. A proxy that is listed by itself, or that has a
/// public address, such as an office's or a CDN's, is what the list means.
fn check_address(allowed: &[IpNet], address: IpAddr, is_relayed: bool) -> Result<(), Refusal> {
    let is_private = match address {
        IpAddr::V4(address) => address.is_private() || address.is_loopback(),
        IpAddr::V6(address) => address.is_unique_local() || address.is_loopback(),
    };
    // `private` has `::1` as a single address.
    let is_meant = |network: &IpNet| {
        network.prefix_len() == 0
            || (*network == IpNet::from(address) && address != IpAddr::V6(Ipv6Addr::LOCALHOST))
    };
    let mut matching = allowed
        .iter()
        .filter(|network| network.contains(&address))
        .peekable();
    if matching.peek().is_none() {
        return Err(NOT_ALLOWED);
    }
    match is_relayed && is_private && !matching.any(is_meant) {
        true => Err(UNTRUSTED_PROXY),
        false => Ok(()),
    }
}

async fn prepare(rules: &Rules, exchange: &mut Exchange, headers: &mut HeaderMap) -> Result<(), Stop> {
    if let Some(networks) = &rules.guard.allow {
        let is_relayed = Visit::of(exchange).is_relayed;
        check_address(networks, exchange.address, is_relayed)?;
    }
    if let Some(redirect) = &rules.redirect {
        let location = redirect.location(rules.stripped(exchange.uri.path()), exchange.uri.query())?;
        return Err(Stop::Redirect(redirect.status, location));
    }
    if let Some(text) = &rules.respond {
        return Err(Stop::Fixed(text.clone()));
    }
    edits::remove(headers, &rules.reserved);
    match &rules.guard.login {
        None => {}
        Some(Login::Basic(users)) => {
            let user = users.check(headers, exchange.address).await?;
            headers.insert(&basic::USER, user);
        }
        Some(Login::Forward(login)) => login.ask(exchange, headers).await?,
        Some(Login::Nobody(refusal)) => return Err((*refusal).into()),
    }
    let mut target = None;
    if let Some(prefix) = &rules.strip {
        let path = rules.stripped(exchange.uri.path());
        let text = match exchange.uri.query() {
            Some(query) => format!("{path}?{query}"),
            None => path.into(),
        };
        target = Some(text.try_into().map_err(|_| refusal::BAD_PATH)?);
        headers.insert(&PREFIX, prefix.clone());
    }
    rules.request.apply(headers);
    let visit = Visit::of(exchange);
    (visit.target, visit.authority, visit.asks_login) = (target, rules.host().cloned(), false);
    exchange.tried = None;
    Ok(pick_again(exchange, None)?)
}

fn end(rules: &Rules, mut exchange: Box<Exchange>, stop: Stop) -> Response<Download> {
    match stop {
        // The login service was asked with a GET.
        Stop::Login(response) if exchange.method == Method::HEAD => {
            relay(exchange, *response, Kind::Plain).map(|_| Download::Own(None))
        }
        Stop::Login(response) => relay(exchange, *response, Kind::Plain),
        Stop::Redirect(status, location) => {
            let mut response = respond(&mut exchange, status, String::new());
            rules.response.apply(response.headers_mut());
            response.headers_mut().insert(LOCATION, location);
            response
        }
        Stop::Fixed(text) => {
            let mut response = respond(&mut exchange, StatusCode::OK, text);
            let media = HeaderValue::from_static("text/plain; charset=utf-8");
            response.headers_mut().insert(CONTENT_TYPE, media);
            rules.response.apply(response.headers_mut());
            response
        }
        Stop::Refused(refusal) => {
            let mut response = refuse(&mut exchange, refusal);
            if refusal == basic::WRONG {
                let challenge = HeaderValue::from_static(r#"Basic realm="restricted", charset="UTF-8""#);
                response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            }
            response
        }
    }
}

/// Where the request may go. `route` can be newer than the one whose rules it has passed.
pub fn destination<'t>(route: &'t Route, exchange: &Exchange) -> Result<&'t Route, Refusal> {
    let (visit, plain) = (exchange.visit.as_deref(), Rules::default());
    let passed = visit.map_or(&plain, |visit| &visit.rules);
    let current = route.rules.as_deref().unwrap_or(&plain);
    if !(std::ptr::eq(passed, current) || satisfies(passed, current)) {
        return Err(CHANGED);
    }
    match visit.is_some_and(|visit| visit.asks_login) {
        true => route.login.as_deref().ok_or(CHANGED),
        false => Ok(route),
    }
}

/// `None` unless the route has sticky sessions, and a task that has not failed.
pub fn session_backend(
    route: &Route,
    exchange: &Exchange,
    failed: Option<SocketAddr>,
) -> Option<Arc<Backend>> {
    route.rules.as_ref()?.cookie.as_ref()?;
    sticky::pick(
        &route.backends,
        exchange.visit.as_ref()?.session,
        exchange.address,
        failed,
    )
}

/// A request that was prepared by `passed` is as `current` would have it.
fn satisfies(passed: &Rules, current: &Rules) -> bool {
    (current.guard.is_open() || current.guard == passed.guard)
        && current.redirect.is_none()
        && current.respond.is_none()
        && current.strip == passed.strip
        && current.request == passed.request
        && current.reserved.iter().all(|name| passed.reserved.contains(name))
}
