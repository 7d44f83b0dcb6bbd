//! The HTTP request that redeems a token and selects the transport and the version of the channel protocol.

use crate::requests::Request;
use std::io;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

const HEAD_MAX: u64 = 64 << 10;
const HEADERS_MAX: usize = 256;

/// Version 3 adds the terminal's size, 4 the exit code, and 5 the end of input, which only WebSocket lacked.
const SPDY_COMMAND: &[(&str, u8)] = &[
    ("v4.channel.k8s.io", 4),
    ("v3.channel.k8s.io", 3),
    ("v2.channel.k8s.io", 2),
    ("channel.k8s.io", 1),
];
const SPDY_PORT_FORWARD: &[(&str, u8)] = &[("portforward.k8s.io", 1)];
const WEBSOCKET: &[(&str, u8)] = &[
    ("v5.channel.k8s.io", 5),
    ("v4.channel.k8s.io", 4),
    ("v4.base64.channel.k8s.io", 4),
    ("channel.k8s.io", 1),
    ("base64.channel.k8s.io", 1),
];

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Transport {
    Spdy,
    WebSocket { base64: bool },
}

#[derive(Clone, Copy)]
pub(crate) struct Protocol {
    pub transport: Transport,
    pub version: u8,
}

/// An HTTP status and its explanation.
struct Refusal(&'static str, String);

fn bad_request(reason: &str) -> Refusal {
    Refusal("400 Bad Request", reason.into())
}

/// Reads the request and responds to it. `redeem` looks up its path.
pub(crate) async fn upgrade(
    socket: &mut BufReader<TcpStream>,
    redeem: impl FnOnce(&str) -> Option<Request>,
) -> io::Result<(Request, Protocol)> {
    let mut head = Vec::new();
    let mut limited = (&mut *socket).take(HEAD_MAX);
    while limited.read_until(b'\n', &mut head).await? > b"\r\n".len() {}
    match negotiate(&head, redeem) {
        Ok((request, protocol, headers)) => {
            let response =
                format!("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n{headers}\r\n");
            socket.write_all(response.as_bytes()).await?;
            Ok((request, protocol))
        }
        Err(Refusal(status, reason)) => {
            let headers = format!(
                "Connection: close\r\nContent-Type: text/plain\r\nContent-Length: {}",
                reason.len()
            );
            socket
                .write_all(format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n{reason}").as_bytes())
                .await?;
            Err(io::Error::other(reason))
        }
    }
}

/// Also returns the response's header lines.
fn negotiate(
    head: &[u8],
    redeem: impl FnOnce(&str) -> Option<Request>,
) -> Result<(Request, Protocol, String), Refusal> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut http = httparse::Request::new(&mut headers);
    if !http.parse(head).is_ok_and(|status| status.is_complete()) {
        return Err(bad_request("the HTTP request is malformed or too large"));
    }
    if !matches!(http.method, Some("GET" | "POST")) {
        return Err(Refusal("405 Method Not Allowed", "use GET or POST".into()));
    }
    let request = http
        .path
        .and_then(|target| redeem(target.split('?').next()?))
        .ok_or_else(|| {
            Refusal(
                "404 Not Found",
                "the stream token is unknown, used or expired".into(),
            )
        })?;
    let values = |name: &str| -> Vec<&str> {
        let lines = http
            .headers
            .iter()
            .filter(|header| header.name.eq_ignore_ascii_case(name));
        lines
            .filter_map(|header| str::from_utf8(header.value).ok())
            .flat_map(|line| line.split(','))
            .map(str::trim)
            .collect()
    };
    let upgrades_to = |name| {
        values("Upgrade")
            .iter()
            .any(|value| value.eq_ignore_ascii_case(name))
    };

    let (transport, version, headers) = if upgrades_to("SPDY/3.1") {
        let supported = if matches!(request, Request::Command(_)) {
            SPDY_COMMAND
        } else {
            SPDY_PORT_FORWARD
        };
        let (name, version) = select(&values("X-Stream-Protocol-Version"), supported)?
            .ok_or_else(|| bad_request("the header X-Stream-Protocol-Version is missing"))?;
        (
            Transport::Spdy,
            version,
            format!("Upgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: {name}\r\n"),
        )
    } else if upgrades_to("websocket")
        && let Some(key) = values("Sec-WebSocket-Key").first()
    {
        let mut headers = format!(
            "Upgrade: websocket\r\nSec-WebSocket-Accept: {}\r\n",
            derive_accept_key(key.as_bytes())
        );
        let (name, version) = select(&values("Sec-WebSocket-Protocol"), WEBSOCKET)?.unwrap_or(("", 1));
        if !name.is_empty() {
            headers += &format!("Sec-WebSocket-Protocol: {name}\r\n");
        }
        (
            Transport::WebSocket {
                base64: name.contains("base64"),
            },
            version,
            headers,
        )
    } else {
        return Err(bad_request("the request must upgrade to SPDY/3.1 or WebSocket"));
    };
    Ok((request, Protocol { transport, version }, headers))
}

/// Selects the client's first supported protocol, if it offers any.
fn select(offered: &[&str], supported: &[(&'static str, u8)]) -> Result<Option<(&'static str, u8)>, Refusal> {
    let selected = offered
        .iter()
        .find_map(|offer| supported.iter().find(|(name, _)| name == offer));
    if selected.is_none() && !offered.is_empty() {
        let names: Vec<_> = supported.iter().map(|(name, _)| *name).collect();
        return Err(Refusal(
            "403 Forbidden",
            format!("the supported protocols are {}", names.join(", ")),
        ));
    }
    Ok(selected.copied())
}
