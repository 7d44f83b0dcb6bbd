//! Clients: raw bytes for HTTP/1, and hyper for HTTP/2.

use crate::proxy::{PLAIN, Proxy, SECURE, soon};
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub type Body = UnsyncBoxBody<Bytes, hyper::Error>;

impl Proxy {
    pub async fn tls(&self, name: &str, protocol: &str) -> io::Result<TlsStream<TcpStream>> {
        let config = rustls::ClientConfig::builder_with_provider(crate::provider());
        let config = config.with_safe_default_protocol_versions().unwrap();
        let mut config = config
            .with_root_certificates(self.roots.clone())
            .with_no_client_auth();
        config.alpn_protocols = vec![protocol.into()];
        TlsConnector::from(Arc::new(config))
            .connect(name.to_owned().try_into().unwrap(), open(self.https, "").await)
            .await
    }

    pub async fn http2(&self) -> SendRequest<Body> {
        http2_over(self.tls(SECURE, "h2").await.unwrap()).await
    }

    /// Sends the text on a new connection, and returns the first response.
    pub async fn raw(&self, text: &str) -> String {
        response(&mut open(self.http, text).await).await
    }

    pub async fn get(&self, path: &str) -> String {
        self.raw(&head("GET", path, "")).await
    }

    pub async fn begin(&self, method: &str, path: &str, headers: &str) -> TcpStream {
        open(self.http, &head(method, path, headers)).await
    }

    pub async fn websocket(&self) -> TcpStream {
        let mut stream = self
            .begin(
                "GET",
                "/socket",
                "Connection: keep-alive, Upgrade\nUpgrade: WebSocket\n",
            )
            .await;
        has(
            &response(&mut stream).await,
            &[" 101 ", "upgrade: websocket", "connection: Upgrade"],
        );
        stream
    }
}

pub async fn http2_over(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> SendRequest<Body> {
    let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream))
        .await
        .unwrap();
    tokio::spawn(connection);
    sender
}

pub fn head(method: &str, path: &str, headers: &str) -> String {
    format!("{method} {path} HTTP/1.1\nHost: {PLAIN}\n{headers}\n")
}

pub async fn open(address: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    send(&mut stream, text).await;
    stream
}

/// Ends lines with CRLF.
pub async fn send(stream: &mut (impl AsyncWrite + Unpin), text: &str) {
    stream
        .write_all(text.replace('\n', "\r\n").as_bytes())
        .await
        .unwrap();
    stream.flush().await.unwrap();
}

/// Also stops at the end of the stream.
pub async fn read_until(stream: &mut (impl AsyncRead + Unpin), end: &str) -> String {
    let mut text = String::new();
    while !text.ends_with(end)
        && let Ok(byte) = soon(stream.read_u8()).await
    {
        text.push(byte.into());
    }
    text
}

pub async fn rest(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let mut bytes = Vec::new();
    let _ = soon(stream.read_to_end(&mut bytes)).await;
    String::from_utf8_lossy(&bytes).into()
}

/// The head, and the body if it has a length.
pub async fn response(stream: &mut (impl AsyncRead + Unpin)) -> String {
    let head = read_until(stream, "\r\n\r\n").await;
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    head + rest(&mut stream.take(length.unwrap_or(0))).await.as_str()
}

pub async fn ask(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), text: &str) -> String {
    send(stream, text).await;
    response(stream).await
}

pub async fn assert_echoes(stream: &mut TcpStream) {
    send(stream, "ping").await;
    assert_eq!(read_until(stream, "ping").await, "ping");
}

pub fn request(path: &str) -> http::request::Builder {
    Request::get(format!("https://{SECURE}{path}"))
}

pub async fn fetch(sender: &mut SendRequest<Body>, request: http::request::Builder) -> String {
    text(
        soon(sender.send_request(request.body(full("")).unwrap()))
            .await
            .unwrap(),
    )
    .await
}

pub async fn text(response: Response<Incoming>) -> String {
    let status = response.status();
    format!(
        " {status}\n{}",
        String::from_utf8_lossy(&soon(response.collect()).await.unwrap().to_bytes())
    )
}

pub fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into())
        .map_err(|never| match never {})
        .boxed_unsync()
}

pub fn streamed() -> (mpsc::UnboundedSender<Frame<Bytes>>, Body) {
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let frames = futures_util::stream::poll_fn(move |cx| receiver.poll_recv(cx).map(|frame| frame.map(Ok)));
    (sender, StreamBody::new(frames).boxed_unsync())
}

#[track_caller]
pub fn has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "expected {part:?} in:\n{text}");
    }
}

#[track_caller]
pub fn lacks(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(!text.contains(part), "unexpected {part:?} in:\n{text}");
    }
}
