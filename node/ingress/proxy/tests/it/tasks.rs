//! Servers in the place of tasks.

use crate::clients::{Body, full, read_until, send};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use tokio::net::{TcpSocket, TcpStream};

/// Refuses connections until it listens.
pub fn bound() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap();
    (socket, address)
}

pub fn task(name: &'static str) -> SocketAddr {
    task_on(bound().0, name)
}

/// Speaks HTTP/1.1 and h2c.
pub fn task_on(socket: TcpSocket, name: &'static str) -> SocketAddr {
    serve(socket, move |stream, peer| async move {
        let service = hyper::service::service_fn(move |request| respond(name, peer, request));
        let _ = auto::Builder::new(TokioExecutor::new())
            .serve_connection_with_upgrades(TokioIo::new(stream), service)
            .await;
    })
}

/// While the flag is set, it has lost its database: `/page` gets 500, and `/` too unless that is static. `/bug` always gets 500.
pub fn application(has_static_root: bool) -> (SocketAddr, Arc<AtomicBool>) {
    let flag = Arc::new(AtomicBool::new(false));
    let is_cut = flag.clone();
    let service = hyper::service::service_fn(move |request: Request<Incoming>| {
        let fails = match request.uri().path() {
            "/bug" => true,
            "/page" => is_cut.load(Relaxed),
            "/" => is_cut.load(Relaxed) && !has_static_root,
            _ => false,
        };
        std::future::ready(
            Response::builder()
                .status(if fails { 500 } else { 200 })
                .body(full("")),
        )
    });
    let address = serve(bound().0, move |stream, _| {
        let connection = hyper::server::conn::http1::Builder::new()
            .serve_connection(TokioIo::new(stream), service.clone());
        async move { drop(connection.await) }
    });
    (address, flag)
}

/// On each connection, sends the next text after each head, and then closes.
pub fn scripted(texts: &'static [&'static str]) -> SocketAddr {
    serve(bound().0, move |mut stream, _| async move {
        for text in texts {
            read_until(&mut stream, "\r\n\r\n").await;
            send(&mut stream, text).await;
        }
    })
}

fn serve<F: Future<Output = ()> + Send + 'static>(
    socket: TcpSocket,
    handle: impl Fn(TcpStream, SocketAddr) -> F + Send + 'static,
) -> SocketAddr {
    let listener = socket.listen(1024).unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, peer)) = listener.accept().await {
            let _ = stream.set_nodelay(true);
            tokio::spawn(handle(stream, peer));
        }
    });
    address
}

async fn respond(name: &str, peer: SocketAddr, request: Request<Incoming>) -> hyper::Result<Response<Body>> {
    let body = match request.uri().path() {
        "/echo" => request.into_body().boxed_unsync(),
        "/peer" => full(peer.to_string()),
        "/never" => std::future::pending().await,
        "/burst" => {
            let frames = (0..3000).map(|_| Ok(Frame::data(Bytes::from("message"))));
            StreamBody::new(futures_util::stream::iter(frames)).boxed_unsync()
        }
        "/endless" => {
            let frames =
                futures_util::stream::repeat_with(|| Ok(Frame::data(Bytes::from_static(&[0; 1 << 14]))));
            StreamBody::new(frames).boxed_unsync()
        }
        "/socket" => {
            tokio::spawn(async move {
                let upgraded = hyper::upgrade::on(request).await.ok()?;
                let (mut source, mut target) = tokio::io::split(TokioIo::new(upgraded));
                tokio::io::copy(&mut source, &mut target).await.ok()
            });
            let response = Response::builder()
                .status(101)
                .header("connection", "upgrade")
                .header("upgrade", "websocket");
            return Ok(response.body(full("")).unwrap());
        }
        _ => {
            let (head, body) = request.into_parts();
            let headers = head
                .headers
                .iter()
                .map(|(name, value)| format!("<{name}: {}>\n", value.as_bytes().escape_ascii()));
            let headers: String = headers.collect();
            let body = body.collect().await?.to_bytes();
            full(format!(
                "task {name}: {} {} {:?}\n{headers}{body:?}",
                head.method, head.uri, head.version
            ))
        }
    };
    Ok(Response::new(body))
}
