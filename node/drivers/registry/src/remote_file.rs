//! A file from somewhere in the web, for `docker import URL` and `ADD URL`.

use std::io;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::{Stream, stream};
use http::{Method, Request, Response, StatusCode, Uri, header};
use hyper::body::Incoming;
use hyper::ext::ReasonPhrase;
use shoal_node_core_image::{Error, Result};

use super::body;
use super::config::RegistryConfig;
use super::http::{Http, full};
use super::location::resolved;
use super::upload::length;
use crate::progress::Sink;

/// As many as Go's client follows.
const REDIRECTS_MAX: usize = 10;
/// Of an answer that is an error.
const ERROR_MAX: u64 = 64 << 10;
/// Bytes between two reports of progress.
const REPORT_EVERY: u64 = 512 << 10;

#[derive(Clone, Copy, Default)]
pub struct FileRequest<'a> {
    /// The value of the Authorization header.
    pub authorization: Option<&'a str>,
    /// HEAD instead of GET.
    pub head: bool,
    /// The caller decodes a body that is [`Remote::gzipped`].
    pub accepts_gzip: bool,
    /// Refuses plain HTTP and insecure hosts, such as loopback, also after a redirect.
    pub https_only: bool,
    pub if_none_match: Option<&'a str>,
    pub if_modified_since: Option<SystemTime>,
}

/// A file whose first byte is about to come.
#[derive(Debug)]
pub struct Remote {
    /// With the scheme that was meant.
    pub url: String,
    /// The server's `Last-Modified`.
    pub modified: Option<SystemTime>,
    /// The server's clock.
    pub date: Option<SystemTime>,
    pub etag: Option<String>,
    /// 304 to a conditional request: there is no body.
    pub not_modified: bool,
    /// `Content-Encoding: gzip`.
    pub gzipped: bool,
    /// `Content-Length`.
    pub size: Option<u64>,
    body: Incoming,
    idle: Duration,
}

impl Remote {
    /// Asks for a URL (`http` if it names no scheme), with the proxies and certificates that registries are asked with.
    pub async fn open(source: &str, wanted: FileRequest<'_>, config: &RegistryConfig) -> Result<Remote> {
        let url = match source.contains("://") {
            true => source.to_owned(),
            false => format!("http://{source}"),
        };
        let invalid = || Error::InvalidParameter(format!("{source:?} is not a valid URL to import from"));
        let mut uri: Uri = url.parse().map_err(|_| invalid())?;
        let first = uri.clone();
        let since = wanted.if_modified_since.map(httpdate::fmt_http_date);
        let is_conditional = since.is_some() || wanted.if_none_match.is_some();
        let headers = [
            (header::ACCEPT_ENCODING, wanted.accepts_gzip.then_some("gzip")),
            (header::IF_NONE_MATCH, wanted.if_none_match),
            (header::IF_MODIFIED_SINCE, since.as_deref()),
        ];
        for _ in 0..=REDIRECTS_MAX {
            let scheme = uri.scheme_str().unwrap_or_default();
            if !matches!(scheme, "http" | "https") {
                let why = format!("Get \"{uri}\": unsupported protocol scheme {scheme:?}");
                return Err(Error::Unreachable(why));
            }
            let host = uri.authority().ok_or_else(invalid)?.as_str();
            let host = host.rsplit_once('@').map_or(host, |(_, host)| host);
            let http = Http::open(config, host).await?;
            if wanted.https_only && (scheme != "https" || http.insecure) {
                let why = "a download without HTTPS and a verified certificate needs the admin role";
                return Err(Error::InvalidParameter(format!("Get \"{uri}\": {why}")));
            }
            let mut request = Request::new(full(Bytes::new()));
            *request.uri_mut() = uri.clone();
            if wanted.head {
                *request.method_mut() = Method::HEAD;
            }
            for (name, value) in &headers {
                if let Some(value) = value.and_then(|value| value.parse().ok()) {
                    request.headers_mut().insert(name, value);
                }
            }
            // A redirect to another server does not take the login along.
            let same_origin = (uri.scheme(), uri.authority()) == (first.scheme(), first.authority());
            if let Some(value) = wanted.authorization.filter(|_| same_origin) {
                let value = value.parse().map_err(|_| {
                    Error::InvalidParameter(format!("the credentials for {url} are not a valid header value"))
                })?;
                request.headers_mut().insert(header::AUTHORIZATION, value);
            }
            let response = http.send(request).await?;
            let status = response.status();
            let not_modified = is_conditional && status == StatusCode::NOT_MODIFIED;
            let location = response.headers().get(header::LOCATION);
            if let Some(location) = location.filter(|_| status.is_redirection() && !not_modified) {
                let location = location.to_str().map_err(|_| invalid())?;
                uri = resolved(&uri, location)?;
                continue;
            }
            if !status.is_success() && !not_modified {
                return Err(refused(&url, response, config.idle_timeout).await);
            }
            let text = |name: header::HeaderName| response.headers().get(name)?.to_str().ok();
            let time = |name| httpdate::parse_http_date(text(name)?).ok();
            return Ok(Remote {
                url,
                modified: time(header::LAST_MODIFIED),
                date: time(header::DATE),
                etag: text(header::ETAG).map(String::from),
                not_modified,
                gzipped: text(header::CONTENT_ENCODING).is_some_and(|name| name.eq_ignore_ascii_case("gzip")),
                size: length(response.headers()),
                body: response.into_body(),
                idle: config.idle_timeout,
            });
        }
        Err(Error::Unreachable(format!(
            "Get \"{url}\": stopped after {REDIRECTS_MAX} redirects"
        )))
    }

    /// What it holds, while the sink hears how far it is.
    pub fn stream(self, sink: Sink) -> impl Stream<Item = io::Result<Bytes>> + Send {
        let state = (self, sink, 0u64, 0u64);
        stream::try_unfold(state, |(mut from, sink, mut have, mut told)| async move {
            let chunk = body::chunk(&mut from.body, from.idle).await;
            let broken = |e: Error| io::Error::other(format!("Get \"{}\": {e}", from.url));
            let Some(chunk) = chunk.map_err(broken)? else {
                return Ok(None);
            };
            have += chunk.len() as u64;
            if have >= told + REPORT_EVERY || Some(have) == from.size {
                told = have;
                sink.count("", "Importing", have, from.size);
            }
            Ok(Some((chunk, (from, sink, have, told))))
        })
    }
}

/// In Docker's words, with what the server says.
async fn refused(url: &str, response: Response<Incoming>, idle: Duration) -> Error {
    let status = response.status();
    let reason = response.extensions().get::<ReasonPhrase>();
    let reason = reason.map_or_else(
        || status.canonical_reason().unwrap_or_default().to_owned(),
        |reason| String::from_utf8_lossy(reason.as_bytes()).into_owned(),
    );
    let said = body::small(response.into_body(), ERROR_MAX, idle).await;
    let said = said.unwrap_or_default();
    let said = String::from_utf8_lossy(&said);
    let text = format!(
        "failed to GET {url} with status {} {reason}: {}",
        status.as_u16(),
        said.trim()
    );
    match status {
        StatusCode::NOT_FOUND => Error::NotFound(text),
        StatusCode::BAD_REQUEST => Error::InvalidParameter(text),
        StatusCode::UNAUTHORIZED => Error::Unauthorized(text),
        _ => Error::Unreachable(text),
    }
}
