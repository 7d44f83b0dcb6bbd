//! The routes, backends and settings that all requests share.

use crate::backends::Backends;
use crate::cut::CutExecs;
use crate::relayed_execs::RelayedExecs;
use crate::routes;
use http::{HeaderName, HeaderValue};
use shoal_api_backend::{ApiVersion, Authorizer};
use std::sync::{Arc, OnceLock};

/// The whole API over one set of backends; cheap to clone.
#[derive(Clone)]
pub struct Router {
    pub(crate) backends: Arc<Backends>,
    pub(crate) routes: axum::Router,
    pub(crate) cut_execs: CutExecs,
    pub(crate) relayed_execs: RelayedExecs,
    pub(crate) oldest: ApiVersion,
    pub(crate) authorizer: Option<Arc<dyn Authorizer>>,
    pub(crate) daemon_ports: Arc<OnceLock<Vec<u16>>>,
    pub(crate) headers: Arc<[(HeaderName, HeaderValue)]>,
}

pub fn router(backends: Backends) -> Router {
    let backends = Arc::new(backends);
    Router {
        routes: routes::all(backends.clone()),
        headers: common_headers(&backends),
        backends,
        cut_execs: CutExecs::default(),
        relayed_execs: RelayedExecs::default(),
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

    /// For the leader's writes of a stack, which the plugins have allowed in advance.
    pub fn without_authorizer(mut self) -> Self {
        self.authorizer = None;
        self
    }

    /// Checks every client's request and its response with `authorizer`.
    pub fn authorized_by(mut self, authorizer: Arc<dyn Authorizer>) -> Self {
        self.authorizer = Some(authorizer);
        self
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
