//! One HTTP request on a connection of its own, for services that take records in batches, and what its status means.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::time::Duration;

use super::proxy::{Connection, Proxies, Proxy};
use super::tls::Trust;
use super::{Sent, dial, scheme};
use crate::record::Entry;

/// How long a record waits for others to be sent with.
pub(super) const BATCH_DELAY: Duration = Duration::from_secs(1);
/// A batch ends with the record that reaches this size. Splunk and CloudWatch take about twice as much.
pub(super) const BATCH_BYTES: usize = 512 << 10;
const BATCH_RECORDS: usize = 1000;
/// Generous, since a request that is given up too early is stored twice.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const HEAD_MAX: usize = 32 << 10;
const RESPONSE_MAX: u64 = 1 << 20;

#[derive(Debug)]
pub(super) struct Endpoint {
    /// `host:port`
    address: String,
    /// As the URL has it, for `Host`.
    pub authority: String,
    trust: Option<Trust>,
    proxy: Option<Proxy>,
}

#[derive(Debug)]
pub(super) struct Answer {
    pub status: u16,
    pub body: String,
}

/// How many records fit into one request; at least one.
pub(super) fn fitting(entries: &[Entry], size: impl Fn(&Entry) -> usize) -> usize {
    let mut bytes = 0;
    let fits = |entry: &&Entry| {
        let before = bytes;
        bytes += size(entry);
        before < BATCH_BYTES
    };
    entries.iter().take(BATCH_RECORDS).take_while(fits).count()
}

/// Posts a batch, and its first half for as long as the service finds it too large.
pub(super) fn send_batch(
    entries: &[Entry],
    mut post: impl FnMut(&[Entry]) -> io::Result<Sent>,
) -> io::Result<Sent> {
    let mut count = entries.len().min(BATCH_RECORDS);
    loop {
        match post(&entries[..count]) {
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge && count > 1 => count /= 2,
            result => return result,
        }
    }
}

impl Endpoint {
    /// `http://host[:port]` or `https://…`, without a path.
    pub fn new(url: &str, trust: Trust, proxies: &Proxies) -> Option<Endpoint> {
        let (kind, rest) = scheme(url)?;
        let authority = rest.trim_end_matches('/');
        let (trust, port) = match kind {
            "http" => (None, 80),
            "https" => (Some(trust), 443),
            _ => return None,
        };
        if authority.is_empty() || authority.contains(['/', '?', '#', '@', ' ', '\r', '\n']) {
            return None;
        }
        let has_port = authority
            .rsplit_once(':')
            .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        Some(Endpoint {
            address: match has_port {
                true => authority.to_owned(),
                false => format!("{authority}:{port}"),
            },
            authority: authority.to_owned(),
            trust,
            proxy: proxies.for_url(url),
        })
    }

    pub fn post(&self, path: &str, headers: &[(&str, &str)], body: &[u8]) -> io::Result<Answer> {
        let forwarder = self
            .proxy
            .as_ref()
            .filter(|proxy| self.trust.is_none() && proxy.speaks_http());
        let origin = forwarder.map(|_| format!("http://{}", self.authority));
        let mut head = format!(
            "POST {}{path} HTTP/1.1\r\nHost: {}\r\nContent-Length: {}\r\nConnection: close\r\n{}",
            origin.unwrap_or_default(),
            self.authority,
            body.len(),
            forwarder.map(Proxy::authorization_header).unwrap_or_default(),
        );
        for (name, value) in headers {
            // A token that was read from a file often ends with a newline.
            head.push_str(&format!("{name}: {}\r\n", value.replace(['\r', '\n'], "")));
        }
        head.push_str("\r\n");
        let mut connection: Connection = match (forwarder, &self.proxy) {
            (Some(proxy), _) => proxy.connect()?,
            (None, Some(proxy)) => proxy.tunnel(&self.address)?,
            (None, None) => {
                let socket = dial(&self.address)?;
                socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
                Box::new(socket)
            }
        };
        if let Some(trust) = &self.trust {
            connection = Box::new(trust.handshake(&self.address, connection)?);
        }
        let written = connection.write_all(&[head.as_bytes(), body].concat());
        match written.and_then(|()| connection.flush()) {
            Ok(()) => read_response(connection),
            // A server may refuse a request, and close, before it has read the body.
            Err(error) => read_response(connection)
                .ok()
                .filter(|answer| answer.status >= 400)
                .ok_or(error),
        }
    }
}

pub(super) struct Head {
    pub status: u16,
    length: Option<u64>,
    chunked: bool,
}

/// Reads a response up to its empty line and no further: on a tunnel, what follows belongs to TLS.
pub(super) fn read_head(from: &mut impl Read) -> io::Result<Head> {
    let (mut bytes, mut byte) = (Vec::new(), [0]);
    while !bytes.ends_with(b"\r\n\r\n") && !bytes.ends_with(b"\n\n") && bytes.len() < HEAD_MAX {
        let failed = |error| io::Error::other(format!("no complete HTTP response: {error}"));
        from.read_exact(&mut byte).map_err(failed)?;
        bytes.push(byte[0]);
    }
    let mut headers = [httparse::EMPTY_HEADER; 128];
    let mut response = httparse::Response::new(&mut headers);
    let (Ok(httparse::Status::Complete(_)), Some(status)) = (response.parse(&bytes), response.code) else {
        return Err(io::Error::other("the response is not HTTP"));
    };
    let header = |name: &str| {
        let found = response
            .headers
            .iter()
            .find(|header| header.name.eq_ignore_ascii_case(name))?;
        std::str::from_utf8(found.value).ok()
    };
    Ok(Head {
        status,
        length: header("content-length").and_then(|text| text.parse().ok()),
        chunked: header("transfer-encoding").is_some_and(|text| text.eq_ignore_ascii_case("chunked")),
    })
}

fn read_response(from: impl Read) -> io::Result<Answer> {
    let mut from = BufReader::new(from.take(RESPONSE_MAX));
    let mut head = read_head(&mut from)?;
    while head.status < 200 {
        head = read_head(&mut from)?;
    }
    let mut body = Vec::new();
    // The status decides. Many servers end a body by closing the connection without TLS's close_notify.
    let _ = match head.chunked {
        true => read_chunks(&mut from, &mut body),
        false if head.status == 204 => Ok(()),
        false => from
            .take(head.length.unwrap_or(u64::MAX))
            .read_to_end(&mut body)
            .map(drop),
    };
    Ok(Answer {
        status: head.status,
        body: String::from_utf8_lossy(&body).trim().to_owned(),
    })
}

fn read_chunks(from: &mut impl BufRead, body: &mut Vec<u8>) -> io::Result<()> {
    loop {
        let mut line = Vec::new();
        from.read_until(b'\n', &mut line)?;
        let Ok(httparse::Status::Complete((_, size @ 1..))) = httparse::parse_chunk_size(&line) else {
            return Ok(());
        };
        from.by_ref().take(size).read_to_end(body)?;
        from.read_until(b'\n', &mut line)?;
    }
}

impl Answer {
    /// The body; null if it is not JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    pub fn error(&self) -> io::Error {
        let body: String = self.body.chars().take(300).collect();
        io::Error::other(format!("the service answered {}: {body}", self.status))
    }

    /// Whether the same request would be refused again. 407 comes from a proxy, not from the service.
    pub fn is_final(&self) -> bool {
        (400..500).contains(&self.status) && !matches!(self.status, 407 | 408 | 409 | 425 | 429)
    }

    /// What the status means for the records of the request.
    pub fn outcome(&self, entries: &[Entry]) -> io::Result<Sent> {
        match self.status {
            200..=299 => Ok(Sent::accepted(entries.len())),
            413 if entries.len() > 1 => Err(io::ErrorKind::FileTooLarge.into()),
            _ if self.is_final() => Ok(Sent::refused(entries, self.error())),
            _ => Err(self.error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_are_read_by_length_chunks_or_the_end() {
        for response in [
            "HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nhello, and more",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3;x\r\nllo\r\n0\r\n\r\n",
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.0 200 OK\r\n\r\nhello",
        ] {
            let answer = read_response(response.as_bytes()).expect("a response");
            assert_eq!((answer.status, &*answer.body), (200, "hello"), "{response}");
        }
        for response in ["", "HTTP/1.1 200 OK\r\n", "SSH-2.0\r\n\r\n"] {
            assert!(read_response(response.as_bytes()).is_err(), "{response}");
        }
    }
}
