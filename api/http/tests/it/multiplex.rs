//! Many connections on one.

use crate::fake::{Fake, frame};
use crate::wire::{Daemon, Reply};
use shoal_api_backend::Duplex;
use shoal_api_http::router;
use shoal_api_multiplex::{Dialer, PROTOCOL};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

async fn upgrade<S: Duplex>(mut stream: S, request: &str, protocol: &str) -> S {
    let text = format!("{request} HTTP/1.1\r\nHost: d\r\nConnection: Upgrade\r\nUpgrade: {protocol}\r\n\r\n");
    stream.write_all(text.as_bytes()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    assert_eq!(Reply::parse(&head).status, 101);
    stream
}

async fn link(daemon: &Daemon) -> Dialer {
    Dialer::start(upgrade(daemon.connect().await, "GET /_ping", PROTOCOL).await)
        .await
        .unwrap()
}

async fn attach(link: &Dialer, name: &str) -> impl Duplex + use<> {
    let request = format!("POST /containers/{name}/attach?stream=1&stdin=1&stdout=1");
    upgrade(link.dial().await.unwrap(), &request, "tcp").await
}

async fn rest(mut stream: impl Duplex) -> Vec<u8> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await.unwrap();
    bytes
}

#[tokio::test]
async fn a_stalled_stream_is_bounded_and_delays_no_other() {
    let daemon = Daemon::start().await;
    let link = link(&daemon).await;
    let mut stalled = attach(&link, "cat").await;
    let (block, mut sent) = (vec![7; 64 << 10], 0);
    while let Ok(count) = timeout(Duration::from_millis(300), stalled.write(&block)).await {
        sent += count.unwrap();
        assert!(sent < 16 << 20, "no back-pressure");
    }
    // More than can be open at once, so none may be left behind.
    let me = daemon.get("/shoal/whoami").await.body;
    for _ in 0..1100 {
        let mut stream = link.dial().await.unwrap();
        let request = b"GET /shoal/whoami HTTP/1.1\r\nHost: d\r\nConnection: close\r\n\r\n";
        stream.write_all(request).await.unwrap();
        assert_eq!(Reply::parse(&rest(stream).await).body, me);
    }
    stalled.shutdown().await.unwrap();
    assert!(rest(stalled).await.len() > sent);
}

#[tokio::test]
async fn a_half_close_differs_from_a_close() {
    let fake = Fake::default();
    let daemon = Daemon::serving(router(fake.backends())).await;
    let link = link(&daemon).await;
    let mut silent = attach(&link, "forever").await;
    silent.shutdown().await.unwrap();
    let mut echo = attach(&link, "echo").await;
    echo.write_all(b"hello").await.unwrap();
    echo.shutdown().await.unwrap();
    assert_eq!(rest(echo).await, frame(1, b"got: hello"));

    let open = || fake.0.open_streams.load(Ordering::SeqCst);
    assert_eq!(open(), 1);
    drop(silent);
    let released = async {
        while open() > 0 {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(30), released).await.unwrap();
}
