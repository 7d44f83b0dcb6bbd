//! Services that take records in batches over HTTP, and the meaning of their statuses.

use std::io;
use std::time::Duration;

use shoal_api_outbound::{Connection, Error, Proxies, Proxy, Request, Tls, Uri, block_on};

use super::Sent;
use super::tls::Trust;
use crate::record::Entry;

/// How long a record waits for others to be sent with.
pub(super) const BATCH_DELAY: Duration = Duration::from_secs(1);
/// A batch ends with the record that reaches this size. Splunk and CloudWatch take about twice as much.
pub(super) const BATCH_BYTES: usize = 512 << 10;
const BATCH_RECORDS: usize = 1000;
/// The reset of a smaller request is not attributed to its size.
const SUSPECT_BYTES_MIN: usize = 32 << 10;
/// Generous, since a request that is given up too early is stored twice.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);
const RESPONSE_MAX: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Endpoint {
    url: Uri,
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
        let (scheme, rest) = url.split_once("://")?;
        let authority = rest.trim_end_matches('/');
        if !matches!(scheme, "http" | "https") || authority.contains(['/', '?', '#', '@']) {
            return None;
        }
        let url: Uri = format!("{scheme}://{authority}").parse().ok()?;
        Some(Endpoint {
            authority: authority.to_owned(),
            trust: (scheme == "https").then_some(trust),
            proxy: proxies.of(&url).cloned(),
            url,
        })
    }

    pub fn post(&self, path: &str, headers: &[(&str, &str)], body: &[u8]) -> io::Result<Answer> {
        let scheme = self.url.scheme_str().unwrap_or_default();
        let mut request =
            Request::post(format!("{scheme}://{}{path}", self.authority)).header("Connection", "close");
        for (name, value) in headers {
            // A token that was read from a file often ends with a newline.
            request = request.header(*name, value.replace(['\r', '\n'], ""));
        }
        let tls = match &self.trust {
            Some(trust) => Some(Tls {
                config: trust.config()?,
                name: Some(trust.name.clone()).filter(|name| !name.is_empty()),
            }),
            None => None,
        };
        let exchange = async {
            let connection = Connection::open(&self.url, tls, self.proxy.as_ref()).await?;
            let (head, response) = connection.send(request, body.to_vec()).await?.into_parts();
            let mut body = Vec::new();
            // The status decides. Many servers end a body by closing the connection without TLS's close_notify.
            let _ = response.read_to_end(&mut body, RESPONSE_MAX).await;
            Ok(Answer {
                status: head.status.as_u16(),
                body: String::from_utf8_lossy(&body).trim().to_owned(),
            })
        };
        block_on(REQUEST_TIMEOUT, exchange).map_err(|error| {
            // A server that responds with 413 before it has read the body resets the connection, which can discard the response.
            match body.len() >= SUSPECT_BYTES_MIN && is_reset(&error) {
                true => io::Error::new(io::ErrorKind::FileTooLarge, error),
                false => io::Error::other(error),
            }
        })
    }
}

/// Whether the server has reset the connection during the request.
fn is_reset(error: &Error) -> bool {
    let Error::Http(error) = error else {
        return false;
    };
    let cause = std::error::Error::source(error).and_then(|cause| cause.downcast_ref::<io::Error>());
    matches!(
        cause.map(io::Error::kind),
        Some(io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
    )
}

impl Answer {
    /// The body; null if it is not JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_str(&self.body).unwrap_or_default()
    }

    pub fn error(&self) -> io::Error {
        let body: String = self.body.chars().take(300).collect();
        io::Error::other(format!(
            "the service responded with status {}: {body}",
            self.status
        ))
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
