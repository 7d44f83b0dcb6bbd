//! The entry point of every request: a tracing span, the layers, then the headers that every response carries.

use crate::backends::Backends;
use crate::connection::Origin;
use crate::cut::CutExecs;
use crate::{layers, reply, routes};
use axum::body::Body;
use axum::extract::FromRequestParts;
use axum::response::Response;
use futures_util::FutureExt;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Request, StatusCode};
use hyper::body::Body as _;
use shoal_api_backend::{ApiVersion, Authorizer};
use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use tracing::Instrument;

/// The whole API over one set of backends; cheap to clone.
#[derive(Clone)]
pub struct Router {
    pub(crate) backends: Arc<Backends>,
    pub(crate) routes: axum::Router,
    pub(crate) cut_execs: CutExecs,
    pub(crate) oldest: ApiVersion,
    pub(crate) authorizer: Option<Arc<dyn Authorizer>>,
    pub(crate) daemon_ports: Arc<OnceLock<Vec<u16>>>,
    headers: Arc<[(HeaderName, HeaderValue)]>,
}

pub fn router(backends: Backends) -> Router {
    let backends = Arc::new(backends);
    Router {
        routes: routes::all(backends.clone()),
        headers: common_headers(&backends),
        backends,
        cut_execs: CutExecs::default(),
        oldest: ApiVersion::MIN,
        authorizer: None,
        daemon_ports: Arc::default(),
    }
}

impl Router {
    /// Serves no version older than `1.minor`.
    pub fn serving_from(mut self, minor: u16) -> Self {
        self.oldest = ApiVersion::new(1, minor);
        self
    }

    /// Keeps deployers from publishing the ports on which this daemon listens. Call it once; it applies to all clones.
    pub fn reserve_ports(&self, ports: Vec<u16>) {
        self.daemon_ports.get_or_init(|| ports);
    }

    /// Checks every client's request and its response with `authorizer`.
    pub fn authorized_by(mut self, authorizer: Arc<dyn Authorizer>) -> Self {
        self.authorizer = Some(authorizer);
        self
    }
}

/// The version that the request speaks; the newest when its path names none.
pub(crate) struct Version(pub ApiVersion);

impl<S: Send + Sync> FromRequestParts<S> for Version {
    type Rejection = Infallible;
    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self(
            parts.extensions.get::<ApiVersion>().copied().unwrap_or_default(),
        ))
    }
}

impl Router {
    /// A panic fails its own request and nothing else. The panic hook has logged it.
    pub(crate) async fn answer(&self, request: Request<Body>, origin: Origin) -> Response {
        let (method, uri) = (request.method().clone(), request.uri().clone());
        // The query is not logged: it may hold secrets such as build arguments.
        let path = uri.path();
        let node = origin.peer.as_ref().map(|peer| peer.node_id.as_str());
        let span = tracing::debug_span!("request", %method, path, node);
        let caught = AssertUnwindSafe(self.respond(request, origin)).catch_unwind();
        let mut response = caught.instrument(span).await.unwrap_or_else(|_| {
            reply::error(
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal error: see the daemon's log",
            )
        });
        tracing::debug!(%method, path, status = response.status().as_u16(), "handled request");
        for (name, value) in self.headers.iter() {
            response.headers_mut().insert(name, value.clone());
        }
        response
    }

    async fn respond(&self, request: Request<Body>, origin: Origin) -> Response {
        let response = layers::run(self, request, &origin).await;
        // A reply of unknown length may stay silent for ever; it ends when the client has gone.
        match response.body().size_hint().exact() {
            Some(_) => response,
            None => response.map(|body| origin.until_gone(body)),
        }
    }
}

/// The headers of every response. They do not change while the daemon runs.
fn common_headers(backends: &Backends) -> Arc<[(HeaderName, HeaderValue)]> {
    let ping = backends.system.ping();
    let server = format!("Docker/{} (linux)", ping.version);
    let headers = [
        ("api-version", shoal_api_types::API_VERSION),
        ("ostype", "linux"),
        (
            "docker-experimental",
            if ping.experimental { "true" } else { "false" },
        ),
        ("server", server.as_str()),
    ];
    let parse = |(name, value): (&'static str, &str)| {
        Some((HeaderName::from_static(name), HeaderValue::from_str(value).ok()?))
    };
    headers.into_iter().filter_map(parse).collect()
}
