//! The layers that a request passes on its way to a handler.
//!
//! A layer either responds itself or calls [`Next::run`], and may change the request before and the response after
//! that call. To add one, write such a function and list it in [`LAYERS`].

mod audit;
mod forwarding;
mod lookup;
mod marks;
mod next;
mod path;
mod rehearsal;
mod roles;

use crate::access::Access;
use crate::authorize;
use crate::connection::Origin;
use crate::reply::{self, Answer};
use crate::router::Router;
use axum::response::{IntoResponse, Response};
use forwarding::{leader, other_node};
use next::{Layer, Next, Request};

/// Outermost first. Layers before `path::version` see the request as the client sent it.
const LAYERS: &[Layer] = &[
    |request, next| Box::pin(audit::audit(request, next)),
    |request, next| Box::pin(authorize(request, next)),
    |request, next| Box::pin(path::version(request, next)),
    |request, next| Box::pin(path::normalize(request, next)),
    |request, next| Box::pin(roles::enforce(request, next)),
    |request, next| Box::pin(access(request, next)),
    |request, next| Box::pin(rehearsal::check(request, next, CHECKS)),
    |request, next| Box::pin(other_node(request, next)),
    |request, next| Box::pin(leader(request, next)),
];

/// For a request that is only rehearsed.
const CHECKS: &[Layer] = &[
    |request, next| Box::pin(authorize(request, next)),
    |request, next| Box::pin(roles::enforce(request, next)),
    |_, _| Box::pin(async { Ok(reply::no_content()) }),
];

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
