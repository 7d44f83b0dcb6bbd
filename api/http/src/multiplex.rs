//! Accepts a client's offer to carry many connections on this one: see `api/multiplex`.
//!
//! Each stream becomes a socket pair that the same listener accepts for the same user. Roles, the audit log, limits and
//! shutdown therefore treat it like any other connection.

use crate::connection::Origin;
use crate::dispatch::dispatch;
use crate::hijack::Takeover;
use crate::router::Router;
use axum::body::Body;
use axum::response::Response;
use http::{Method, Request, header};
use tokio::net::UnixStream;
use tokio::sync::mpsc;

/// Hands a user's connections to a listener.
#[derive(Clone)]
pub(crate) struct Streams {
    pub listener: mpsc::Sender<(UnixStream, String)>,
    pub user: String,
}

pub(crate) fn is_offer(request: &Request<Body>) -> bool {
    let protocol = request.headers().get(header::UPGRADE);
    protocol.is_some_and(|protocol| protocol == shoal_api_multiplex::PROTOCOL)
        && request.method() == Method::GET
        && request.uri().path() == "/_ping"
}

impl Streams {
    /// Upgrades the connection, if the layers allow the ping.
    pub async fn accept(self, router: &Router, mut request: Request<Body>, origin: Origin) -> Response {
        request.extensions_mut().insert(origin.clone());
        let takeover = Takeover::of(&mut request).ok();
        let ping = dispatch(router, request, origin).await;
        let Some(takeover) = takeover.filter(|_| ping.status().is_success()) else {
            return ping;
        };
        takeover.serve(move |link| async move {
            let served = shoal_api_multiplex::serve(link, || self.clone().connect(), self.listener.closed());
            if let Err(reason) = served.await {
                tracing::debug!(%reason, "client connection closed early");
            }
        })
    }

    async fn connect(self) -> Option<UnixStream> {
        let place = self.listener.reserve().await.ok()?;
        let (near, far) = UnixStream::pair()
            .inspect_err(|reason| tracing::warn!(%reason, "could not accept a connection"))
            .ok()?;
        place.send((far, self.user));
        Some(near)
    }
}
