//! Tunnels through a proxy: HTTP's `CONNECT`, and SOCKS 5 (RFC 1928 and 1929). The proxy resolves the name.

use std::io;

use http::Uri;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::{Proxy, ProxyKind, host, port};

/// The size of a response to `CONNECT`.
const RESPONSE_MAX: usize = 16 << 10;

impl Proxy {
    /// Makes `stream`, a connection to this proxy, a tunnel to the host of `uri`. Returns true if there is no tunnel because the
    /// proxy forwards the request itself.
    pub async fn pass(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        uri: &Uri,
    ) -> io::Result<bool> {
        match self.kind {
            ProxyKind::Socks5 => socks(stream, uri, self).await?,
            _ if uri.scheme_str() == Some("https") => connect(stream, uri, self).await?,
            _ => return Ok(true),
        }
        Ok(false)
    }
}

async fn connect(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    uri: &Uri,
    proxy: &Proxy,
) -> io::Result<()> {
    let target = format!("{}:{}", uri.host().unwrap_or_default(), port(uri));
    let authorization = match &proxy.authorization {
        Some(value) => format!("Proxy-Authorization: {value}\r\n"),
        None => String::new(),
    };
    let request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{authorization}\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    // Byte by byte: what follows the empty line belongs to the tunnel.
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        if response.len() >= RESPONSE_MAX {
            return Err(io::Error::other("the response is too large"));
        }
        response.push(stream.read_u8().await?);
    }
    let response = String::from_utf8_lossy(&response);
    let line = response.lines().next().unwrap_or_default();
    match line.split(' ').nth(1) {
        Some(code) if code.len() == 3 && code.starts_with('2') => Ok(()),
        _ => Err(io::Error::other(
            line.split_once(' ').map_or(line, |(_, status)| status).to_owned(),
        )),
    }
}

async fn socks(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    uri: &Uri,
    proxy: &Proxy,
) -> io::Result<()> {
    const VERSION: u8 = 5;
    const BY_PASSWORD: u8 = 2;
    let refused = |why: &str| Err(io::Error::other(format!("socks: {why}")));
    let hello: &[u8] = match &proxy.user {
        Some(_) => &[VERSION, 2, 0, BY_PASSWORD],
        None => &[VERSION, 1, 0],
    };
    stream.write_all(hello).await?;
    stream.flush().await?;
    let mut chosen = [0; 2];
    stream.read_exact(&mut chosen).await?;
    match (chosen, &proxy.user) {
        ([VERSION, 0], _) => {}
        ([VERSION, BY_PASSWORD], Some((name, password))) => {
            let (Ok(name_len), Ok(password_len)) = (u8::try_from(name.len()), u8::try_from(password.len()))
            else {
                return refused("the user name or password is too long");
            };
            let login = [&[1, name_len], &name[..], &[password_len], &password[..]].concat();
            stream.write_all(&login).await?;
            stream.flush().await?;
            let mut response = [0; 2];
            stream.read_exact(&mut response).await?;
            if response[1] != 0 {
                return refused("username/password authentication failed");
            }
        }
        ([VERSION, _], _) => return refused("no acceptable authentication methods"),
        _ => return refused("the proxy uses another protocol"),
    }
    let host = host(uri);
    let mut request = vec![VERSION, 1, 0];
    match host.parse::<std::net::IpAddr>() {
        Ok(std::net::IpAddr::V4(address)) => {
            request.push(1);
            request.extend(address.octets());
        }
        Ok(std::net::IpAddr::V6(address)) => {
            request.push(4);
            request.extend(address.octets());
        }
        Err(_) => {
            let Ok(len) = u8::try_from(host.len()) else {
                return refused("the host name is too long");
            };
            request.extend([3, len]);
            request.extend(host.bytes());
        }
    }
    request.extend(port(uri).to_be_bytes());
    stream.write_all(&request).await?;
    stream.flush().await?;
    let mut response = [0; 4];
    stream.read_exact(&mut response).await?;
    if response[1] != 0 {
        let known = [
            "general SOCKS server failure",
            "connection not allowed by ruleset",
            "network unreachable",
            "host unreachable",
            "connection refused",
            "TTL expired",
            "command not supported",
            "address type not supported",
        ];
        return refused(
            known
                .get(usize::from(response[1]) - 1)
                .unwrap_or(&"unknown error"),
        );
    }
    // Skips the address that the proxy connected from.
    let len = match response[3] {
        1 => 4,
        4 => 16,
        _ => usize::from(stream.read_u8().await?),
    };
    let mut rest = vec![0; len + 2];
    stream.read_exact(&mut rest).await.map(drop)
}
