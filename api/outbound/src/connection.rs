//! A connection, and the one request that it carries.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::header::{HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request, Response, Uri};
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use crate::{Body, Error, Proxy, ProxyKind, Result, host, port};

/// For the name lookup, the connection, a proxy's tunnel and the TLS handshake together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A boxed future is compiled here, and that of an `async fn` in each crate that awaits it.
type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub struct Connection {
    stream: Box<dyn Duplex>,
    /// The proxy that reads the request, if there is no tunnel.
    forwarder: Option<Proxy>,
}

pub struct Tls {
    pub config: Arc<ClientConfig>,
    /// The name in the server's certificate, if it is not the URL's host.
    pub name: Option<String>,
}

impl Connection {
    pub fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Connection {
        Connection {
            stream: Box::new(stream),
            forwarder: None,
        }
    }

    #[cfg(unix)]
    pub async fn unix(path: &std::path::Path) -> Result<Connection> {
        Ok(Connection::over(tokio::net::UnixStream::connect(path).await?))
    }

    /// Connects to the host of `uri`, with TLS if `tls` is given.
    pub fn open<'a>(
        uri: &'a Uri,
        tls: Option<Tls>,
        proxy: Option<&'a Proxy>,
    ) -> BoxFuture<'a, Result<Connection>> {
        Box::pin(async move {
            let address = || format!("{}:{}", uri.host().unwrap_or_default(), port(uri));
            let unreachable = |source| Error::Connect {
                address: address(),
                source,
            };
            let open = async {
                let mut connection = match proxy {
                    None => Connection::over(tcp(uri).await.map_err(unreachable)?),
                    Some(proxy) => through(proxy, uri).await.map_err(|source| Error::Proxy {
                        proxy: proxy.shown.clone(),
                        source,
                    })?,
                };
                if let Some(Tls { config, name }) = tls {
                    let secured =
                        handshake(connection.stream, name.as_deref().unwrap_or(host(uri)), config).await;
                    connection.stream = secured.map_err(|source| Error::Handshake {
                        address: address(),
                        source,
                    })?;
                }
                Ok(connection)
            };
            let opened = tokio::time::timeout(CONNECT_TIMEOUT, open).await;
            opened.unwrap_or_else(|_| Err(unreachable(io::ErrorKind::TimedOut.into())))
        })
    }

    /// Sends a request whose body is in memory.
    pub async fn send(
        self,
        request: http::request::Builder,
        body: impl Into<Bytes>,
    ) -> Result<Response<Body>> {
        self.send_full(request.body(Full::new(body.into()))?).await
    }

    fn send_full(self, request: Request<Full<Bytes>>) -> BoxFuture<'static, Result<Response<Body>>> {
        Box::pin(self.send_stream(request))
    }

    /// Sends a request and returns the head of the response. An absolute URL sets `Host`. Upgrades work.
    pub async fn send_stream<B>(self, mut request: Request<B>) -> Result<Response<Body>>
    where
        B: hyper::body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    {
        self.address(&mut request)?;
        let mut builder = http1::Builder::new();
        builder.title_case_headers(true);
        let (mut sender, connection) = builder.handshake(TokioIo::new(self.stream)).await?;
        // Aborts the connection if the caller gives up. Its errors reach the caller through the response or the body.
        let mut task = JoinSet::new();
        task.spawn(connection.with_upgrades());
        let response = sender.send_request(request).await?;
        task.detach_all();
        Ok(response.map(|incoming| Body {
            incoming,
            _sender: Box::new(sender),
        }))
    }

    /// A server gets the path and `Host`; a forwarding proxy gets the whole URL and its credentials.
    fn address<B>(&self, request: &mut Request<B>) -> http::Result<()> {
        let uri = request.uri().clone();
        let Some(authority) = uri.authority() else {
            return Ok(());
        };
        let headers = request.headers_mut();
        headers.insert(HOST, HeaderValue::from_str(authority.as_str())?);
        match self.forwarder.as_ref().map(|proxy| &proxy.authorization) {
            Some(Some(value)) => drop(headers.insert(PROXY_AUTHORIZATION, HeaderValue::from_str(value)?)),
            Some(None) => {}
            None => *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?,
        }
        Ok(())
    }
}

/// Runs a request on the calling thread, which must not be an async one.
pub fn block_on<T>(timeout: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(async { tokio::time::timeout(timeout, request).await });
    // A name lookup that hangs must not extend the timeout.
    runtime.shutdown_background();
    result.unwrap_or(Err(Error::Timeout(timeout)))
}

async fn tcp(uri: &Uri) -> io::Result<TcpStream> {
    let addresses: Vec<_> = tokio::net::lookup_host((host(uri), port(uri))).await?.collect();
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    // An address that drops packets must leave time for the next one.
    let share = CONNECT_TIMEOUT / addresses.len().clamp(1, 4) as u32;
    for address in addresses {
        match tokio::time::timeout(share, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return stream.set_nodelay(true).map(|()| stream),
            Ok(Err(error)) => last = error,
            Err(_) => last = io::ErrorKind::TimedOut.into(),
        }
    }
    Err(last)
}

async fn through(proxy: &Proxy, uri: &Uri) -> io::Result<Connection> {
    let mut stream: Box<dyn Duplex> = Box::new(tcp(&proxy.uri).await?);
    if proxy.kind == ProxyKind::Https {
        let config =
            tokio::task::spawn_blocking(|| shoal_api_tls::client(shoal_api_tls::Trust::System, None));
        let config = config.await?.map_err(io::Error::other)?;
        stream = handshake(stream, host(&proxy.uri), Arc::new(config)).await?;
    }
    let forwards = proxy.pass(&mut stream, uri).await?;
    Ok(Connection {
        stream,
        forwarder: forwards.then(|| proxy.clone()),
    })
}

async fn handshake(
    stream: Box<dyn Duplex>,
    name: &str,
    config: Arc<ClientConfig>,
) -> io::Result<Box<dyn Duplex>> {
    let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
    Ok(Box::new(TlsConnector::from(config).connect(name, stream).await?))
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;
    use crate::Proxies;

    /// Requests `url` through a proxy that answers each request with the next response. Returns the requests and the body.
    fn exchange(url: &str, responses: &'static [&str]) -> (String, Result<Vec<u8>>) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let proxy = format!("u:p@{}", listener.local_addr().expect("an address"));
        let server = std::thread::spawn(move || {
            let (mut stream, mut requests) = (
                BufReader::new(listener.accept().expect("a client").0),
                String::new(),
            );
            for response in responses {
                while stream.read_line(&mut requests).expect("a header") > 2 {}
                stream.get_mut().write_all(response.as_bytes()).expect("written");
            }
            requests
        });
        let proxies = Proxies::new(&proxy, &proxy, "").expect("a proxy");
        let body = block_on(Duration::from_secs(20), async {
            let uri = url.parse().expect("a URL");
            let connection = Connection::open(&uri, None, proxies.of(&uri)).await?;
            let (response, mut body) = (connection.send(Request::get(uri), "").await?, Vec::new());
            response
                .into_body()
                .read_to_end(&mut body, 5)
                .await
                .map(|()| body)
        });
        (server.join().expect("a server"), body)
    }

    #[test]
    fn a_forwarding_proxy_gets_the_url_and_credentials() {
        let (request, body) = exchange("http://logs.test/a", &["HTTP/1.0 200 OK\r\n\r\nhello"]);
        let expected =
            "GET http://logs.test/a HTTP/1.1\r\nHost: logs.test\r\nProxy-Authorization: Basic dTpw\r\n\r\n";
        assert_eq!((&*request, &*body.expect("a body")), (expected, &b"hello"[..]));
    }

    #[test]
    fn credentials_of_a_proxy_stay_outside_its_tunnel() {
        let responses = &["HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.0 200 OK\r\n\r\ntoo long"];
        let (requests, body) = exchange("https://logs.test/a", responses);
        let connect = "CONNECT logs.test:443 HTTP/1.1\r\nHost: logs.test:443\r\nProxy-Authorization: Basic dTpw\r\n\r\n";
        assert_eq!(
            requests,
            format!("{connect}GET /a HTTP/1.1\r\nHost: logs.test\r\n\r\n")
        );
        assert!(matches!(body, Err(Error::TooLarge(5))), "{body:?}");
    }
}
