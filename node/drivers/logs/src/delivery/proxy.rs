//! Connections to a log service through the daemon's proxy: HTTP, HTTPS or SOCKS 5 (RFC 1928 and 1929).

use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::http::{RESPONSE_TIMEOUT, read_head};
use super::tls::Trust;
use super::{dial, host_of};

pub(super) trait Duplex: Read + Write {}
impl<T: Read + Write> Duplex for T {}
pub(super) type Connection = Box<dyn Duplex>;

/// Chooses the proxy for a URL. The default is no proxy.
#[derive(Clone, Default)]
pub struct Proxies(Option<Arc<dyn Fn(&str) -> Option<Proxy> + Send + Sync>>);

impl Proxies {
    pub fn new(choose: impl Fn(&str) -> Option<Proxy> + Send + Sync + 'static) -> Proxies {
        Proxies(Some(Arc::new(choose)))
    }

    pub(super) fn for_url(&self, url: &str) -> Option<Proxy> {
        self.0.as_ref()?(url)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyKind {
    Http,
    Https,
    Socks5,
}

#[derive(Debug, Clone)]
pub struct Proxy {
    pub kind: ProxyKind,
    /// `host:port`
    pub address: String,
    /// Name and password.
    pub user: Option<(Vec<u8>, Vec<u8>)>,
}

impl Proxy {
    pub(super) fn speaks_http(&self) -> bool {
        self.kind != ProxyKind::Socks5
    }

    /// A whole header line, or nothing.
    pub(super) fn authorization_header(&self) -> String {
        self.user.as_ref().map_or_else(String::new, |(name, password)| {
            let encoded = BASE64_STANDARD.encode([name, &b":"[..], password].concat());
            format!("Proxy-Authorization: Basic {encoded}\r\n")
        })
    }

    /// Connects to the proxy itself.
    pub(super) fn connect(&self) -> io::Result<Connection> {
        let socket = dial(&self.address).map_err(|error| self.failed(error))?;
        socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(match self.kind {
            ProxyKind::Https => Box::new(Trust::default().handshake(&self.address, socket)?),
            _ => Box::new(socket),
        })
    }

    /// Connects to `address` (`host:port`) through the proxy, which resolves the name.
    pub(super) fn tunnel(&self, address: &str) -> io::Result<Connection> {
        let mut connection = self.connect()?;
        match self.speaks_http() {
            true => self.http_connect(&mut connection, address),
            false => self.socks_connect(&mut connection, address),
        }
        .map_err(|error| self.failed(error))?;
        Ok(connection)
    }

    fn failed(&self, error: io::Error) -> io::Error {
        io::Error::other(format!("proxyconnect {}: {error}", self.address))
    }

    fn http_connect(&self, connection: &mut Connection, address: &str) -> io::Result<()> {
        let authorization = self.authorization_header();
        let request = format!("CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n{authorization}\r\n");
        connection.write_all(request.as_bytes())?;
        connection.flush()?;
        match read_head(connection)?.status {
            200..=299 => Ok(()),
            status => Err(io::Error::other(format!("status {status}"))),
        }
    }

    fn socks_connect(&self, connection: &mut Connection, address: &str) -> io::Result<()> {
        let mut exchange = |request: &[u8], length: usize| {
            let mut response = vec![0; length];
            connection.write_all(request)?;
            connection.read_exact(&mut response).map(|()| response)
        };
        let with_length = |bytes: &[u8]| match u8::try_from(bytes.len()) {
            Ok(length) => Ok([&[length], bytes].concat()),
            Err(_) => Err(io::Error::other("a name or password is too long for SOCKS")),
        };
        let methods: &[u8] = if self.user.is_some() {
            &[5, 2, 0, 2]
        } else {
            &[5, 1, 0]
        };
        match (&exchange(methods, 2)?[..], &self.user) {
            ([5, 0], _) => {}
            ([5, 2], Some((name, password))) => {
                let login = [vec![1], with_length(name)?, with_length(password)?].concat();
                if exchange(&login, 2)?[1] != 0 {
                    return Err(io::Error::other("authentication failed"));
                }
            }
            _ => return Err(io::Error::other("no acceptable authentication method")),
        }
        let target = match host_of(address).parse() {
            Ok(IpAddr::V4(ip)) => [&[1][..], &ip.octets()].concat(),
            Ok(IpAddr::V6(ip)) => [&[4][..], &ip.octets()].concat(),
            Err(_) => [vec![3], with_length(host_of(address).as_bytes())?].concat(),
        };
        let port = address.rsplit(':').next().unwrap_or_default();
        let port: u16 = port.parse().map_err(io::Error::other)?;
        // The reply ends with an address and a port; its fifth byte is the address's first.
        let rest = match exchange(&[&[5, 1, 0][..], &target, &port.to_be_bytes()].concat(), 5)?[..] {
            [5, 0, _, 1, _] => 3,
            [5, 0, _, 4, _] => 15,
            [5, 0, _, 3, length] => usize::from(length),
            ref reply => return Err(io::Error::other(format!("SOCKS error {}", reply[1]))),
        };
        exchange(&[], rest + 2).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    /// Opens a tunnel through a proxy that expects each request and gives its response. Returns what follows them.
    fn tunnel(kind: ProxyKind, dialogue: &'static [(&[u8], &[u8])]) -> io::Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let proxy = Proxy {
            kind,
            address: listener.local_addr().expect("an address").to_string(),
            user: Some((b"u".into(), b"p".into())),
        };
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("a client");
            for (expected, response) in dialogue {
                let mut request = vec![0; expected.len()];
                stream.read_exact(&mut request).expect("a request");
                assert_eq!(request, *expected);
                stream.write_all(response).expect("written");
            }
        });
        let rest = proxy.tunnel("localhost:1").and_then(io::read_to_string);
        server.join().expect("the expected requests");
        rest
    }

    #[test]
    fn tunnels_lead_through_http_and_socks_proxies() {
        const CONNECT: &[u8] =
            b"CONNECT localhost:1 HTTP/1.1\r\nHost: localhost:1\r\nProxy-Authorization: Basic dTpw\r\n\r\n";
        let open = tunnel(ProxyKind::Http, &[(CONNECT, b"HTTP/1.1 200 OK\r\n\r\nhello")]);
        assert_eq!(open.expect("a tunnel"), "hello");
        let refused = tunnel(ProxyKind::Http, &[(CONNECT, b"HTTP/1.1 403 No\r\n\r\n")]);
        assert!(refused.expect_err("refused").to_string().ends_with("status 403"));
        let socks = tunnel(
            ProxyKind::Socks5,
            &[
                (b"\x05\x02\x00\x02", b"\x05\x02"),
                (b"\x01\x01u\x01p", b"\x01\x00"),
                (
                    b"\x05\x01\x00\x03\x09localhost\x00\x01",
                    b"\x05\x00\x00\x01\0\0\0\0\0\0hello",
                ),
            ],
        );
        assert_eq!(socks.expect("a tunnel"), "hello");
    }
}
