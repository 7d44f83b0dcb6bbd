//! Slow, idle and numerous clients.

use crate::clients::*;
use crate::proxy::*;
use crate::tasks::task;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;

#[tokio::test]
async fn slow_heads_and_idle_connections_are_closed() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.limits(|limits| limits.idle_ms = 200).await;
    let mut socket = proxy.websocket().await;
    let mut sender = proxy.http2().await;
    fetch(&mut sender, request("/")).await;
    has(&rest(&mut proxy.begin("GET", "/", "").await).await, &["task web"]);
    until(async || sender.is_closed()).await;

    proxy.limits(|limits| limits.head_ms = 200).await;
    for (address, text) in [
        (proxy.https, "\x16\x03"),
        (proxy.http, "G"),
        (proxy.http, "GET / HT"),
    ] {
        assert_eq!(rest(&mut open(address, text).await).await, "");
    }
    let mut dripping = open(proxy.http, "GET /").await;
    until(async || dripping.write_all(b"a").await.is_err()).await;
    assert_echoes(&mut socket).await;
}

#[tokio::test]
async fn stalled_bodies_are_ended_but_a_slow_task_is_awaited() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy.limits(|limits| limits.stall_ms = 500).await;
    let mut patient = proxy.begin("GET", "/never", "").await;
    proxy.until_active(1).await;
    let _download = proxy.begin("GET", "/endless", "").await;
    let _upload = proxy.begin("POST", "/", "Content-Length: 9\n").await;
    let mut sender = proxy.http2().await;
    let _unread = sender
        .send_request(request("/endless").body(full("")).unwrap())
        .await;
    proxy.until_connections(1).await;
    proxy.until_active(1).await;
    proxy.limits(|limits| limits.silence_ms = 200).await;
    rest(&mut patient).await;
    proxy.until_active(0).await;
}

#[tokio::test]
async fn one_address_cannot_take_all_connections_or_requests() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    proxy
        .limits(|limits| (limits.connections, limits.requests) = (5, 5))
        .await;
    let mut sender = proxy.http2().await;
    let _waiting = sender.send_request(request("/never").body(full("")).unwrap());
    let _sockets = [
        proxy.websocket().await,
        proxy.websocket().await,
        proxy.websocket().await,
    ];
    proxy.until_active(4).await;
    has(
        &fetch(&mut sender, request("/")).await,
        &[" 503 ", "too many requests"],
    );
    assert_eq!(rest(&mut open(proxy.http, "").await).await, "");
    assert_eq!(proxy.counters().await.refused_connections, 1);

    let other = TcpSocket::new_v4().unwrap();
    other.bind(([127, 0, 0, 2], 0).into()).unwrap();
    has(
        &ask(
            &mut other.connect(proxy.http).await.unwrap(),
            &head("GET", "/", ""),
        )
        .await,
        &["task web"],
    );
}

#[tokio::test]
async fn a_service_without_tasks_holds_only_a_share_of_all_requests() {
    let mut proxy = Proxy::start(&[]).await;
    proxy.limits(|limits| limits.requests = 8).await;
    let mut sender = proxy.http2().await;
    let requests = (0..3).map(|_| Box::pin(sender.send_request(request("/").body(full("")).unwrap())));
    let (refused, _, _held) = soon(futures_util::future::select_all(requests)).await;
    assert_eq!(refused.unwrap().status(), 503);
    proxy.until_active(2).await;
}

#[tokio::test]
async fn streams_are_limited_and_cancelled_ones_are_released() {
    let mut proxy = Proxy::start(&[task("web")]).await;
    let mut sender = proxy.http2().await;
    fetch(&mut sender, request("/")).await;
    let waiting: Vec<_> = (0..150)
        .map(|_| sender.send_request(request("/never").body(full("")).unwrap()))
        .collect();
    proxy.until_active(128).await;
    drop(waiting);
    proxy.until_active(0).await;
    has(&fetch(&mut sender, request("/")).await, &["task web"]);
}

#[tokio::test]
async fn a_flood_of_resets_ends_the_connection() {
    let proxy = Proxy::start(&[task("web")]).await;
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        [
            &[0, 0, payload.len() as u8, kind, flags][..],
            &stream.to_be_bytes(),
            payload,
        ]
        .concat()
    };
    let (headers, reset, settings) = (1, 3, 4);
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(settings, 0, 0, &[]));
    for stream in (1..2000).step_by(2) {
        bytes.extend(frame(headers, 5, stream, b"\x82\x86\x84\x01\x0aplain.test"));
        bytes.extend(frame(reset, 0, stream, &[0, 0, 0, 8]));
    }
    let mut stream = open(proxy.http, "").await;
    let _ = stream.write_all(&bytes).await;
    has(&rest(&mut stream).await, &["too_many_resets"]);
    has(&proxy.get("/").await, &["task web"]);
}
