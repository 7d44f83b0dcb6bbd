//! One question to a registry, until there is an answer: through redirects, with a token where one is asked for, and again
//! where the server fails for the moment.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, header};
use hyper::body::Incoming;
use shoal_node_core_image::{Error, Result};

use super::auth::Authorizer;
use super::challenge::challenges;
use super::http::{Outgoing, full};
use super::location::{resolved, same_server};
use super::session::Session;

pub(crate) const REDIRECTS_MAX: usize = 5;

/// A request that can be made again.
pub(crate) struct Ask {
    pub method: Method,
    pub uri: Uri,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Asked again by whoever asks, when the server fails: not here too.
    pub once: bool,
}

impl Ask {
    pub fn new(method: Method, uri: Uri) -> Ask {
        Ask {
            method,
            uri,
            headers: HeaderMap::new(),
            body: Bytes::new(),
            once: false,
        }
    }

    /// Whether what comes is checked against a digest, so that it does not matter which way it came.
    fn is_by_digest(&self) -> bool {
        let last = self.uri.path().rsplit('/').next().unwrap_or_default();
        last.contains(':')
    }
}

impl Session {
    pub(crate) async fn exchange(&self, ask: Ask) -> Result<Response<Incoming>> {
        self.exchange_at(ask).await.map(|(response, _)| response)
    }

    /// The answer, and where it came from.
    pub(crate) async fn exchange_at(&self, ask: Ask) -> Result<(Response<Incoming>, Uri)> {
        let mut target = ask.uri.clone();
        let mut renewed: Vec<Uri> = Vec::new();
        let (mut hops, mut tries) = (0, 1);
        let reads = matches!(ask.method, Method::GET | Method::HEAD);
        loop {
            let who = self.known_at(&target);
            let body = full(ask.body.clone());
            let request = request(&ask.method, &target, &ask.headers, body, who.as_deref())?;
            let response = self.http.send(request).await?;
            let status = response.status();
            if status == StatusCode::UNAUTHORIZED && !renewed.iter().any(|at| same_server(at, &target)) {
                renewed.push(target.clone());
                let challenges = challenges(response.headers());
                // Gateways send on to the real registry, which asks for a token of its own.
                let who = who.unwrap_or_else(|| self.introduce(&target));
                if who.answer(&self.http, &target, &challenges, self.idle).await? {
                    continue;
                }
            }
            let wait = self
                .http
                .tries
                .next(tries, status, response.headers(), reads && !ask.once);
            if let Some(delay) = wait {
                tokio::time::sleep(delay).await;
                tries += 1;
                continue;
            }
            // Only these leave the method as it is.
            let moved = matches!(
                status,
                StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT
            );
            if (reads && status.is_redirection() || moved)
                && let Some(next) = response.headers().get(header::LOCATION)
            {
                let next = resolved(&target, next.to_str().unwrap_or_default())?;
                let loses_tls = target.scheme_str() == Some("https") && next.scheme_str() == Some("http");
                if loses_tls && !ask.is_by_digest() {
                    return Err(Error::Refused(format!(
                        "Get \"{target}\": redirected to {next}, which has no TLS, for content that has no digest to verify"
                    )));
                }
                target = next;
                hops += 1;
                if hops < REDIRECTS_MAX {
                    continue;
                }
                return Err(Error::Unreachable(format!(
                    "Get \"{}\": stopped after {REDIRECTS_MAX} redirects",
                    ask.uri
                )));
            }
            return Ok((response, target));
        }
    }

    /// Who we are to a server: the registry itself knows us by our credentials, others at most as somebody with a token.
    pub(crate) fn known_at(&self, target: &Uri) -> Option<Arc<Authorizer>> {
        if self.is_home(target) {
            return Some(self.authorizer.clone());
        }
        let guests = self.guests.lock();
        let known = guests.iter().find(|(at, _)| same_server(at, target));
        known.map(|(_, who)| who.clone())
    }

    fn introduce(&self, target: &Uri) -> Arc<Authorizer> {
        let who = Arc::new(self.authorizer.guest());
        self.guests.lock().push((target.clone(), who.clone()));
        who
    }
}

pub(crate) fn request(
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    body: Outgoing,
    who: Option<&Authorizer>,
) -> Result<Request<Outgoing>> {
    let mut request = Request::builder().method(method.clone()).uri(uri);
    if let Some(header) = who.and_then(Authorizer::header) {
        request = request.header(header::AUTHORIZATION, header);
    }
    if let Some(all) = request.headers_mut() {
        all.extend(headers.clone());
    }
    request
        .body(body)
        .map_err(|e| Error::Unreachable(format!("{method} \"{uri}\": {e}")))
}
