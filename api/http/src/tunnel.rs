//! Serves the API on byte streams that are not sockets.

use crate::connection::{ClientSocket, Peer, TunnelEnd};
use crate::router::Router;
use crate::server::{Client, Limits, serve_connection};
use shoal_api_backend::{Caller, Duplex};
use std::sync::Arc;
use tokio::io::{AsyncWriteExt, DuplexStream};
use tokio_util::sync::CancellationToken;

/// Bytes of a tunnel under way in each direction.
const TUNNEL_BYTES: usize = 64 << 10;

/// Answers the calls that another node passes on over `duplex`. What its [`crate::Access`] does not cover is refused, however the
/// request is written. They are answered here and passed on no further.
pub async fn serve_duplex(duplex: Box<dyn Duplex>, router: Router, peer: Peer) {
    let (near, far) = tokio::io::duplex(TUNNEL_BYTES);
    let end = TunnelEnd::default();
    let client = Client {
        peer: Some(peer),
        ..Client::new(ClientSocket::Tunnel(end.clone()), Arc::default())
    };
    // A takeover goes on after its connection's requests have ended: the end of our bytes is the end.
    let serving = async {
        serve_connection(near, router, client, Limits::default(), CancellationToken::new()).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = relay(duplex, far, &end) => {}
        () = serving => {}
    }
}

/// Serves HTTP/1.1 with upgrades on `io` as `caller`. Streams and takeovers end when `io` ends or the caller is revoked.
pub async fn serve_as(io: Box<dyn Duplex>, router: Router, caller: Caller) {
    let (near, far) = tokio::io::duplex(TUNNEL_BYTES);
    let end = TunnelEnd::default();
    let _end_on_drop = end.ended.clone().drop_guard();
    let revoked = caller.revoked.clone();
    let client = Client {
        caller: Some(caller),
        ..Client::new(ClientSocket::Tunnel(end.clone()), Arc::default())
    };
    // As on a socket, a handler runs to its end even if its client has gone.
    let no_shutdown = CancellationToken::new();
    shoal_node_spawn::spawn(serve_connection(
        near,
        router,
        client,
        Limits::default(),
        no_shutdown,
    ));
    revoked.run_until_cancelled(relay(io, far, &end)).await;
}

/// Copies both ways until the server's bytes end, and sets `end` when the client's do. Only a read reveals that, and
/// hyper does not read while it responds.
async fn relay(client: Box<dyn Duplex>, server: DuplexStream, end: &TunnelEnd) {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_server, mut to_server) = tokio::io::split(server);
    let reading = async {
        if tokio::io::copy(&mut from_client, &mut to_server).await.is_ok() {
            end.complete.cancel();
        }
        end.ended.cancel();
        let _ = to_server.shutdown().await;
        std::future::pending::<()>().await;
    };
    let writing = async {
        let _ = tokio::io::copy(&mut from_server, &mut to_client).await;
        let _ = to_client.shutdown().await;
    };
    tokio::select! {
        () = reading => {}
        () = writing => {}
    }
}
