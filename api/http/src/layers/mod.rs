//! The layers that a request passes on its way to a handler.
//!
//! A layer either responds itself or calls [`Next::run`], and may change the request before and the response after
//! that call. To add one, write such a function and list it in [`LAYERS`].

mod audit;
mod lookup;
mod path;
mod roles;

use crate::access::Access;
use crate::connection::Origin;
use crate::reply::Answer;
use crate::router::Router;
use crate::{authorize, forward, other_nodes, remote};
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use shoal_api_backend::Route;
use shoal_node_core_access::{Server, classify};
use tower::ServiceExt;

type Request = http::Request<Body>;
type Layer = for<'a> fn(Request, Next<'a>) -> BoxFuture<'a, Answer>;

/// Outermost first. Layers before `path::version` see the request as the client sent it.
const LAYERS: &[Layer] = &[
    |request, next| Box::pin(audit::audit(request, next)),
    |request, next| Box::pin(authorize(request, next)),
    |request, next| Box::pin(path::version(request, next)),
    |request, next| Box::pin(path::normalize(request, next)),
    |request, next| Box::pin(roles::enforce(request, next)),
    |request, next| Box::pin(access(request, next)),
    |request, next| Box::pin(other_node(request, next)),
    |request, next| Box::pin(leader(request, next)),
];

/// The remaining layers, and the context of the request.
#[derive(Clone, Copy)]
struct Next<'a> {
    router: &'a Router,
    origin: &'a Origin,
    layers: &'static [Layer],
}

pub(crate) async fn run(router: &Router, request: Request, origin: &Origin) -> Response {
    let layers = LAYERS;
    Next {
        router,
        origin,
        layers,
    }
    .run(request)
    .await
    .into_response()
}

impl<'a> Next<'a> {
    fn run(self, mut request: Request) -> BoxFuture<'a, Answer> {
        if let [layer, layers @ ..] = self.layers {
            return layer(request, Next { layers, ..self });
        }
        request.extensions_mut().insert(self.origin.clone());
        let handler = self.router.routes.clone().oneshot(request);
        Box::pin(async { Ok(handler.await.into_response()) })
    }
}

/// Checks the request and its response with the authorization plugins.
async fn authorize(mut request: Request, next: Next<'_>) -> Answer {
    // A forwarded request is checked too, since the forwarding node may have no plugin.
    let peer = next.origin.peer.as_ref();
    let applies = peer.is_none_or(|peer| matches!(peer.access, Access::Cluster | Access::Engine));
    let authorizer = next.router.authorizer.as_deref();
    let Some(authorizer) = authorizer.filter(|authorizer| applies && authorizer.is_enabled()) else {
        return next.run(request).await;
    };
    let call = authorize::request(authorizer, &mut request, next.origin).await?;
    let response = next.run(request).await.into_response();
    Ok(authorize::response(authorizer, &call, response).await?)
}

/// Restricts another node to the routes that its connection allows.
async fn access(request: Request, next: Next<'_>) -> Answer {
    if let Some(peer) = &next.origin.peer {
        let (method, path) = (request.method(), request.uri().path());
        let containers = &*next.router.backends.containers;
        peer.access.check(method, path, containers).await?;
    }
    next.run(request).await
}

/// Forwards a client's request for another node's container or exec to that node.
async fn other_node(request: Request, next: Next<'_>) -> Answer {
    let Next { router, origin, .. } = next;
    if origin.peer.is_none() {
        let path = request.uri().path();
        if let Some((remote, location)) = remote::locate(&router.backends, path).await {
            // Boxed, so that the future of a local request stays small.
            return Box::pin(remote::replay(
                remote,
                location,
                request,
                origin,
                &router.cut_execs,
            ))
            .await;
        }
        if let Some(error) = other_nodes::missing_container(&router.backends, path).await {
            return Err(error.into());
        }
    }
    next.run(request).await
}

/// Forwards a client's cluster request to the leader, or to any manager if it reads a log.
async fn leader(request: Request, next: Next<'_>) -> Answer {
    let (method, path) = (request.method(), request.uri().path());
    let forwarding = &next.router.backends.forwarding;
    let users = next.router.backends.users.as_deref();
    let route = match classify(method.as_str(), path).map(|found| found.rule.server) {
        _ if next.origin.peer.is_some() => Route::Local,
        None | Some(Server::Node) => Route::Local,
        Some(Server::LeaderOrHost) if users.is_none_or(|users| users.is_standalone()) => Route::Local,
        Some(Server::Leader | Server::LeaderOrHost) => forwarding.route().await,
        Some(Server::Manager) => forwarding.route_log().await,
    };
    match route {
        Route::Local => next.run(request).await,
        Route::Remote(duplex) => Ok(Box::pin(forward::replay(request, duplex, next.origin)).await?),
        Route::Refuse(error) => Err(error.into()),
    }
}
