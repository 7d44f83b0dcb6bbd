//! The layers that forward a request to another node.

use super::next::{Next, Request};
use crate::relayed_execs::Call;
use crate::reply::Answer;
use crate::{forward, other_nodes, remote};
use shoal_api_backend::Route;
use shoal_node_core_access::{Server, classify};

/// Forwards a client's request for another node's container or exec to that node.
pub(super) async fn other_node(request: Request, next: Next<'_>) -> Answer {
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
    let call = origin
        .peer
        .as_ref()
        .and_then(|peer| Call::of(&peer.node_id, &request));
    if let Some(call) = &call {
        router.relayed_execs.check(call)?;
    }
    let response = next.run(request).await?;
    if let Some(call) = call.filter(|_| origin.exchange.is_taken_over()) {
        router
            .relayed_execs
            .insert(call, |id| router.backends.execs.contains(id));
    }
    Ok(response)
}

/// Forwards a client's cluster request to the leader, or to any manager if it reads a log.
pub(super) async fn leader(request: Request, next: Next<'_>) -> Answer {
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
