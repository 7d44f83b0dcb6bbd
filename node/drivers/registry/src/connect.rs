//! Connections, directly or through a proxy of any kind.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use shoal_api_outbound::{Proxies, Proxy, ProxyKind};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tower::Service;

#[derive(Debug, Clone)]
pub(crate) struct Connector {
    pub tcp: HttpConnector,
    pub proxies: Arc<Proxies>,
    /// For proxies that are themselves spoken to with TLS.
    pub tls: Option<Arc<ClientConfig>>,
}

type Failed = Box<dyn std::error::Error + Send + Sync>;

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = Failed;
    type Future = Pin<Box<dyn Future<Output = std::result::Result<Stream, Failed>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<std::result::Result<(), Failed>> {
        self.tcp.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let Some(proxy) = self.proxies.of(&uri).cloned() else {
            let connecting = self.tcp.call(uri);
            return Box::pin(async move {
                let io = Io::Plain(connecting.await?);
                Ok(Stream { io, through: false })
            });
        };
        let (connecting, tls) = (self.tcp.call(proxy.uri.clone()), self.tls.clone());
        Box::pin(async move {
            let said =
                |e: &dyn std::fmt::Display| io::Error::other(format!("proxyconnect {}: {e}", proxy.shown));
            let mut stream = connecting.await.map_err(|e| said(&deepest(&e)))?.into_inner();
            let (io, through) = match (proxy.kind, tls) {
                (ProxyKind::Https, Some(tls)) => {
                    let mut stream = with_tls(stream, &proxy, tls).await.map_err(|e| said(&e))?;
                    let through = proxy.pass(&mut stream, &uri).await.map_err(|e| said(&e))?;
                    (Io::Tls(Box::new(TokioIo::new(stream))), through)
                }
                _ => {
                    let through = proxy.pass(&mut stream, &uri).await.map_err(|e| said(&e))?;
                    (Io::Plain(TokioIo::new(stream)), through)
                }
            };
            Ok(Stream { io, through })
        })
    }
}

fn deepest(error: &dyn std::error::Error) -> String {
    let mut error = error;
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

async fn with_tls(
    stream: TcpStream,
    proxy: &Proxy,
    tls: Arc<ClientConfig>,
) -> io::Result<TlsStream<TcpStream>> {
    let host = proxy.uri.host().unwrap_or_default();
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let name = ServerName::try_from(host).map_err(io::Error::other)?;
    TlsConnector::from(tls).connect(name, stream).await
}

/// A connection, and whether a proxy reads what is asked on it.
#[derive(Debug)]
pub(crate) struct Stream {
    io: Io,
    through: bool,
}

#[derive(Debug)]
enum Io {
    Plain(TokioIo<TcpStream>),
    Tls(Box<TokioIo<TlsStream<TcpStream>>>),
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        let connected = match &self.io {
            Io::Plain(io) => io.connected(),
            Io::Tls(io) => io.inner().get_ref().0.connected(),
        };
        connected.proxy(self.through)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_read(cx, buffer),
            Io::Tls(io) => Pin::new(io).poll_read(cx, buffer),
        }
    }
}

impl Write for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_write(cx, bytes),
            Io::Tls(io) => Pin::new(io).poll_write(cx, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_flush(cx),
            Io::Tls(io) => Pin::new(io).poll_flush(cx),
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.io {
            Io::Plain(io) => Pin::new(io).poll_shutdown(cx),
            Io::Tls(io) => Pin::new(io).poll_shutdown(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::ServerConfig;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    /// Says `hello` on a connection through a proxy, and returns what comes back.
    async fn through(proxy: &str, uri: &str) -> std::result::Result<String, Failed> {
        let provider = shoal_api_tls::provider();
        let tls =
            ClientConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions()?;
        let tls = tls
            .dangerous()
            .with_custom_certificate_verifier(shoal_api_tls::unverified(&provider));
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        let mut connector = Connector {
            tcp,
            proxies: Arc::new(Proxies::new(proxy, proxy, "")?),
            tls: Some(Arc::new(tls.with_no_client_auth())),
        };
        let mut stream = TokioIo::new(connector.call(uri.parse()?).await?);
        stream.write_all(b"hello").await?;
        let mut back = [0; 5];
        stream.read_exact(&mut back).await?;
        Ok(String::from_utf8_lossy(&back).into_owned())
    }

    /// Answers once with what `serve` does.
    async fn once<F: Future<Output = io::Result<()>> + Send>(
        serve: impl FnOnce(TcpStream) -> F + Send + 'static,
    ) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind");
        let address = listener.local_addr().expect("address").to_string();
        tokio::spawn(async move {
            let (stream, _) = listener.accept().await.expect("a client");
            serve(stream).await.expect("served");
        });
        address
    }

    #[tokio::test]
    async fn proxies_may_want_tls_themselves() {
        let key = rcgen::KeyPair::generate().expect("key");
        let own = rcgen::CertificateParams::new(vec!["proxy".to_owned()]).expect("parameters");
        let own = own.self_signed(&key).expect("certificate").der().clone();
        let builder = ServerConfig::builder_with_provider(shoal_api_tls::provider());
        let builder = builder.with_safe_default_protocol_versions().expect("versions");
        let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
        let config = builder.with_no_client_auth().with_single_cert(vec![own], key);
        let acceptor = TlsAcceptor::from(Arc::new(config.expect("certificate")));
        let address = once(move |stream| async move {
            let mut stream = acceptor.accept(stream).await?;
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                head.push(stream.read_u8().await?);
            }
            let head = String::from_utf8_lossy(&head).into_owned();
            assert!(
                head.starts_with("CONNECT registry.test:443 ") && head.contains("Basic bWU6cHc="),
                "{head}"
            );
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
            let mut said = [0; 5];
            stream.read_exact(&mut said).await?;
            stream.write_all(&said).await?;
            stream.flush().await
        });
        let address = address.await;
        let back = through(&format!("https://me:pw@{address}"), "https://registry.test/v2/").await;
        assert_eq!(back.expect("through"), "hello");
    }

    #[tokio::test]
    async fn proxies_may_speak_socks() {
        let address = once(|mut stream| async move {
            let mut hello = [0; 4];
            stream.read_exact(&mut hello).await?;
            assert_eq!(hello, [5, 2, 0, 2]);
            stream.write_all(&[5, 2]).await?;
            let mut login = [0; 7];
            stream.read_exact(&mut login).await?;
            assert_eq!(&login, b"\x01\x02me\x02pw");
            stream.write_all(&[1, 0]).await?;
            let mut ask = vec![0; 4 + 1 + "registry.test".len() + 2];
            stream.read_exact(&mut ask).await?;
            assert_eq!(
                ask,
                [&[5, 1, 0, 3, 13], &b"registry.test"[..], &5000u16.to_be_bytes()].concat()
            );
            stream.write_all(&[5, 0, 0, 1, 127, 0, 0, 1, 0, 9]).await?;
            let mut said = [0; 5];
            stream.read_exact(&mut said).await?;
            stream.write_all(&said).await
        });
        let proxy = format!("socks5://me:pw@{}", address.await);
        assert_eq!(
            through(&proxy, "http://registry.test:5000/v2/")
                .await
                .expect("through"),
            "hello"
        );
        let address = once(|mut stream| async move {
            stream.read_exact(&mut [0; 3]).await?;
            stream.write_all(&[5, 0]).await?;
            stream.read_exact(&mut [0; 10]).await?;
            stream.write_all(&[5, 5, 0, 1, 0, 0, 0, 0, 0, 0]).await
        });
        let proxy = format!("socks5://{}", address.await);
        let refused = through(&proxy, "https://10.1.2.3/v2/")
            .await
            .expect_err("refused")
            .to_string();
        assert!(refused.contains("socks: connection refused"), "{refused}");
    }
}
