//! Calls. Each has its own connection, or its own stream of a shared link, so that a long one never delays another.

use crate::connect::{Connector, Dial, Duplex, Payload, handshake};
use crate::error::{Error, Result};
use crate::link::{Brief, Link};
use crate::target::Target;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use http::header::{CONTENT_TYPE, HOST, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_api_types::go::percent_encode;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncRead;
use tokio_util::io::ReaderStream;

/// The newest API that this client speaks.
const API_MAX: (u32, u32) = (1, 57);
/// An error's body is a sentence; whatever is longer is cut.
const ERROR_BYTES_MAX: usize = 64 << 10;
/// Covers a restart of the daemon. No other request has a limit.
const PING_TIMEOUT: Duration = Duration::from_secs(15);
/// Set by a daemon that could not start.
const START_ERROR: &str = "x-shoal-start-error";

/// How the daemon knows us.
const AGENT: &str = concat!("shoal/", env!("CARGO_PKG_VERSION"));

pub type ByteStream = stream::BoxStream<'static, Result<Bytes>>;

/// What a request carries.
pub enum Body {
    Empty,
    Json(Vec<u8>),
    Tar(Box<dyn AsyncRead + Send + Sync + Unpin>),
}

impl Body {
    pub fn json(value: &impl Serialize) -> Result<Body> {
        Ok(Body::Json(serde_json::to_vec(value)?))
    }
}

#[derive(Clone)]
pub struct Client {
    connector: Connector,
    /// None where connections are cheap.
    link: Option<Arc<Link>>,
    version: String,
    /// Until then requests name no version, which an older daemon would refuse.
    is_version_agreed: bool,
    /// With every request.
    headers: HeaderMap,
}

impl Client {
    /// Reads certificates; connects only when something is asked. Speaks the daemon's API until [`Client::negotiate`].
    pub fn new(target: Target) -> Result<Client> {
        let headers = [(HOST, "docker"), (USER_AGENT, AGENT)]
            .map(|(name, value)| (name, HeaderValue::from_static(value)));
        Ok(Client::with(
            Connector::new(target)?,
            HeaderMap::from_iter(headers),
        ))
    }

    /// A client of a server in this process.
    pub fn over(dial: Dial) -> Result<Client> {
        let client = Client::new(Target::Unix(Default::default()))?;
        let connector = client.connector.with_dial(dial);
        Ok(Client { connector, ..client })
    }

    fn with(connector: Connector, headers: HeaderMap) -> Client {
        let is_expensive = matches!(connector.target, Target::Ssh { .. } | Target::Pipe(_));
        Client {
            link: is_expensive.then(|| Arc::new(Link::new(connector.target.clone()))),
            connector,
            version: format!("{}.{}", API_MAX.0, API_MAX.1),
            is_version_agreed: false,
            headers,
        }
    }

    /// A new client for another server, with the same certificates and headers. That server's certificate may have
    /// `alias` in place of its host. `timeout` limits each direct TCP connect.
    pub fn redirected(&self, target: Target, alias: &str, timeout: Option<Duration>) -> Client {
        Client::with(
            self.connector.redirected(target, alias, timeout),
            self.headers.clone(),
        )
    }

    /// The same with headers that every request is to have.
    pub fn carrying(mut self, headers: HeaderMap) -> Client {
        self.headers.extend(headers);
        self
    }

    /// The message for a link that has broken, since gRPC and child programs hide the cause of their failure.
    pub fn take_loss(&self) -> Option<String> {
        let loss = &self.link.as_ref()?.loss;
        loss.take().then(|| loss.to_string())
    }

    /// The same with a TLS configuration that is not read from files.
    pub(crate) fn with_tls(self, config: rustls::ClientConfig) -> Client {
        let connector = self.connector.with_tls(config);
        Client { connector, ..self }
    }

    /// Speaks exactly this API, whatever the daemon's is.
    pub fn speak(&mut self, version: &str) {
        self.version = version.to_owned();
        self.is_version_agreed = true;
    }

    pub fn target(&self) -> &Target {
        &self.connector.target
    }

    pub fn version(&self) -> &str {
        &self.version
    }

    /// Speaks no newer API than `1.minor`: where a newer one says less.
    pub fn at_most(&mut self, minor: u32) {
        let spoken = self
            .version
            .split_once('.')
            .and_then(|(_, m)| m.parse::<u32>().ok());
        if spoken.is_some_and(|m| m > minor) {
            self.speak(&format!("1.{minor}"));
        }
    }

    /// systemd's socket accepts connections whether or not a daemon runs, so only a response shows that one does.
    async fn ping(&self) -> Result<Response<Incoming>> {
        let failed = |kind, why: String| self.connector.failed(std::io::Error::new(kind, why));
        // A login may wait for the user. `dial-stdio` applies the limit at its other end.
        let limit = self.link.as_ref().map_or(PING_TIMEOUT, |_| Duration::MAX);
        let ping = self.send(Method::HEAD, "/_ping", Body::Empty, HeaderMap::new(), Some(Brief));
        let Ok(response) = tokio::time::timeout(limit, ping).await else {
            let why = format!(
                "no response within {} seconds; it hangs or is still starting: see `journalctl -u shoald` on its host",
                limit.as_secs()
            );
            return Err(failed(ErrorKind::TimedOut, why));
        };
        let response = response?;
        match response.headers().get(START_ERROR) {
            Some(error) => Err(failed(
                ErrorKind::ConnectionAborted,
                String::from_utf8_lossy(error.as_bytes()).into(),
            )),
            None => Ok(response),
        }
    }

    /// Takes the daemon's version if it is older. Returns the headers of `_ping`.
    pub async fn negotiate(&mut self) -> Result<HeaderMap> {
        let response = self.ping().await?;
        if let Some(theirs) = response
            .headers()
            .get("api-version")
            .and_then(|v| v.to_str().ok())
        {
            let parsed = theirs
                .split_once('.')
                .and_then(|(a, b)| Some((a.parse::<u32>().ok()?, b.parse::<u32>().ok()?)));
            if let Some((1, minor)) = parsed {
                self.at_most(minor);
            }
        }
        self.is_version_agreed = true;
        Ok(response.headers().clone())
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.json(Method::GET, path, Body::Empty).await
    }

    /// A POST without a body, whose response is discarded.
    pub async fn post(&self, path: &str) -> Result<()> {
        self.plain(Method::POST, path, Body::Empty).await
    }

    /// A POST of JSON, whose response is discarded.
    pub async fn post_json(&self, path: &str, body: &impl Serialize) -> Result<()> {
        self.plain(Method::POST, path, Body::json(body)?).await
    }

    /// A POST of JSON, whose response is JSON.
    pub async fn submit<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T> {
        self.json(Method::POST, path, Body::json(body)?).await
    }

    pub async fn delete(&self, path: &str) -> Result<()> {
        self.plain(Method::DELETE, path, Body::Empty).await
    }

    /// A GET whose response is a stream of bytes.
    pub async fn download(&self, path: &str) -> Result<(HeaderMap, ByteStream)> {
        self.stream(Method::GET, path, Body::Empty, HeaderMap::new())
            .await
    }

    /// A call whose answer is JSON.
    pub async fn json<T: DeserializeOwned>(&self, method: Method, path: &str, body: Body) -> Result<T> {
        self.json_with(method, path, body, HeaderMap::new()).await
    }

    pub async fn json_with<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Body,
        headers: HeaderMap,
    ) -> Result<T> {
        Ok(serde_json::from_slice(
            &self.fetch(method, path, body, headers).await?,
        )?)
    }

    async fn fetch(&self, method: Method, path: &str, body: Body, headers: HeaderMap) -> Result<Bytes> {
        let response = self.call(method, path, body, headers, Some(Brief)).await?;
        Ok(response.into_body().collect().await?.to_bytes())
    }

    /// A call whose answer does not matter beyond success. 304 is success: it was so already.
    pub async fn plain(&self, method: Method, path: &str, body: Body) -> Result<()> {
        self.fetch(method, path, body, HeaderMap::new()).await.map(drop)
    }

    /// A call whose answer is a stream of bytes, and the answer's headers.
    pub async fn stream(
        &self,
        method: Method,
        path: &str,
        body: Body,
        headers: HeaderMap,
    ) -> Result<(HeaderMap, ByteStream)> {
        let response = self.call(method, path, body, headers, None).await?;
        let (parts, body) = response.into_parts();
        let frames = body.into_data_stream().map_err(Error::from);
        Ok((parts.headers, Box::pin(frames)))
    }

    /// A call whose answer is one JSON document a line (events, progress).
    pub async fn lines<T: DeserializeOwned + Send + 'static>(
        &self,
        method: Method,
        path: &str,
        body: Body,
        headers: HeaderMap,
    ) -> Result<impl Stream<Item = Result<T>> + Send + Unpin + use<T>> {
        let (_, bytes) = self.stream(method, path, body, headers).await?;
        let lines = stream::try_unfold((bytes, Vec::<u8>::new()), |(mut bytes, mut held)| async move {
            loop {
                if let Some(end) = held.iter().position(|b| *b == b'\n') {
                    let line: Vec<u8> = held.drain(..=end).collect();
                    if line.iter().all(u8::is_ascii_whitespace) {
                        continue;
                    }
                    return Ok::<_, Error>(Some((serde_json::from_slice(&line)?, (bytes, held))));
                }
                match bytes.next().await {
                    Some(chunk) => held.extend_from_slice(&chunk?),
                    None if held.iter().all(u8::is_ascii_whitespace) => return Ok(None),
                    None => held.push(b'\n'),
                }
            }
        });
        Ok(Box::pin(lines))
    }

    /// The bare connection, for `system dial-stdio`.
    pub async fn dial(&self) -> Result<Box<dyn Duplex>> {
        if let Some(link) = &self.link
            && let Some(stream) = link.dial().await?
        {
            return Ok(stream);
        }
        self.connector.open().await
    }

    pub(crate) fn versioned(&self, path: &str) -> String {
        match self.is_version_agreed {
            true => format!("/v{}{path}", self.version),
            false => path.to_owned(),
        }
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Body,
        headers: HeaderMap,
        brief: Option<Brief>,
    ) -> Result<Response<Incoming>> {
        let response = self
            .send(method, &self.versioned(path), body, headers, brief)
            .await?;
        if response.status().is_success() || response.status() == StatusCode::NOT_MODIFIED {
            Ok(response)
        } else {
            Err(Self::refused(response).await)
        }
    }

    /// Boxed, so that the future of every call stays small, and the HTTP client is compiled once.
    pub(crate) fn send<'a>(
        &'a self,
        method: Method,
        path: &'a str,
        body: Body,
        headers: HeaderMap,
        brief: Option<Brief>,
    ) -> BoxFuture<'a, Result<Response<Incoming>>> {
        Box::pin(async move {
            let mut request = Request::builder().method(method).uri(path);
            if let Some(brief) = brief {
                request = request.extension(brief);
            }
            if let Some(all) = request.headers_mut() {
                all.extend(self.headers.clone());
                all.extend(headers);
            }
            let full = |bytes: Vec<u8>| Full::from(bytes).map_err(|never| match never {}).boxed();
            let (kind, body): (_, Payload) = match body {
                Body::Empty => (None, full(Vec::new())),
                Body::Json(bytes) => (Some("application/json"), full(bytes)),
                Body::Tar(reader) => {
                    let frames = ReaderStream::with_capacity(reader, 256 << 10).map_ok(Frame::data);
                    (Some("application/x-tar"), BodyExt::boxed(StreamBody::new(frames)))
                }
            };
            if let (Some(kind), Some(all)) = (kind, request.headers_mut()) {
                all.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
            }
            let request = request.body(body)?;
            match &self.link {
                Some(link) => link.send(&self.connector, &self.headers, request).await,
                None => Ok(handshake(self.connector.open().await?)
                    .await?
                    .send_request(request)
                    .await?),
            }
        })
    }

    pub(crate) async fn refused(response: Response<Incoming>) -> Error {
        let status = response.status().as_u16();
        let bytes = http_body_util::Limited::new(response.into_body(), ERROR_BYTES_MAX)
            .collect()
            .await
            .map(|b| b.to_bytes())
            .unwrap_or_default();
        let message = serde_json::from_slice::<serde_json::Value>(&bytes)
            .ok()
            .and_then(|v| v["message"].as_str().map(str::to_owned))
            .unwrap_or_else(|| String::from_utf8_lossy(&bytes).trim().to_owned());
        Error::Daemon { status, message }
    }
}

/// Appends escaped parameters to a path, which may have a query already. Empty values are left out.
pub fn query(path: &str, pairs: &[(&str, &str)]) -> String {
    let mut out = path.to_owned();
    for (key, value) in pairs.iter().filter(|(_, value)| !value.is_empty()) {
        let mark = if out.contains('?') { '&' } else { '?' };
        out += &format!("{mark}{key}={}", percent_encode(value));
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn queries_are_escaped() {
        assert_eq!(
            super::query("/x", &[("a", "b c"), ("n", ""), ("f", "{\"k\"}")]),
            "/x?a=b%20c&f=%7B%22k%22%7D"
        );
        assert_eq!(super::query("/x", &[]), "/x");
    }
}
