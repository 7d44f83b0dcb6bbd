//! The headers that the proxy removes and adds.

use crate::refusal::{BAD_CODING, BAD_LENGTH, Refusal};
use http::header::{
    CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, COOKIE, FORWARDED, HOST, TE, TRANSFER_ENCODING, UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue};
use std::net::{IpAddr, SocketAddr};

/// Of an HTTP/1 request or response.
pub const COUNT_MAX: usize = 1000;

static FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
static PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
static FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
static PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
static REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Where a request came from.
pub struct Origin<'a> {
    pub peer: IpAddr,
    pub peer_text: &'a HeaderValue,
    /// The peer is a trusted proxy.
    pub trusted: bool,
    pub client: IpAddr,
    pub https: bool,
    pub authority: &'a HeaderValue,
    pub port: Option<u16>,
}

/// `length` is that of the body as hyper will read it. A task must not be told another.
pub fn check_framing(headers: &HeaderMap, length: Option<u64>) -> Result<(), Refusal> {
    if length.is_none()
        && tokens(headers, &TRANSFER_ENCODING)
            .enumerate()
            .any(|(index, coding)| index > 0 || !coding.eq_ignore_ascii_case(b"chunked"))
    {
        return Err(BAD_CODING);
    }
    let agrees = |value: &HeaderValue| {
        length.is_some() && value.to_str().ok().and_then(|text| text.parse().ok()) == length
    };
    match headers
        .get_all(CONTENT_LENGTH)
        .iter()
        .enumerate()
        .all(|(index, value)| index == 0 && agrees(value))
    {
        true => Ok(()),
        false => Err(BAD_LENGTH),
    }
}

/// The protocols that a request offers or a response selects, except those that carry HTTP: after such an upgrade, a
/// client's requests would reach the task without being routed or checked.
pub fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    if !headers.contains_key(UPGRADE) || !has_token(headers, &CONNECTION, "upgrade") {
        return None;
    }
    let passes = |protocol: &&[u8]| {
        let protocol = protocol.to_ascii_lowercase();
        let is_plain = |b: &u8| b.is_ascii_alphanumeric() || b"-._+/".contains(b);
        let name = protocol.split(|b| *b == b'/').next().unwrap_or_default();
        let carries_http = matches!(name, b"http" | b"tls" | b"h2") || name.starts_with(b"h2c");
        !name.is_empty() && protocol.iter().all(is_plain) && !carries_http
    };
    let protocols: Vec<_> = tokens(headers, &UPGRADE).filter(passes).collect();
    (!protocols.is_empty()).then(|| {
        protocols
            .join(&b", "[..])
            .try_into()
            .expect("its parts are valid values")
    })
}

pub fn set_upgrade(headers: &mut HeaderMap, protocols: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(UPGRADE, protocols);
}

/// Not gRPC-Web, which works over HTTP/1.1.
pub fn is_grpc(headers: &HeaderMap) -> bool {
    let rest = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.as_bytes().strip_prefix(b"application/grpc"));
    matches!(rest, Some([] | [b'+' | b';', ..]))
}

pub fn forwarded_as_https(headers: &HeaderMap) -> bool {
    tokens(headers, &PROTO)
        .next()
        .is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https"))
}

pub fn names_a_client(headers: &HeaderMap) -> bool {
    headers.contains_key(&FOR) || headers.contains_key(FORWARDED) || headers.contains_key(&REAL_IP)
}

/// The nearest address that is not a trusted proxy's. Anything before it could be forged.
pub fn client_address(headers: &HeaderMap, peer: IpAddr, trusts: impl Fn(IpAddr) -> bool) -> IpAddr {
    let parse = |token| {
        let text = str::from_utf8(token).ok()?;
        text.parse()
            .ok()
            .or_else(|| text.parse().ok().map(|address: SocketAddr| address.ip()))
    };
    let mut hops = tokens(headers, &FOR).rev().map_while(parse);
    let mut client = peer;
    while trusts(client)
        && let Some(hop) = hops.next()
    {
        client = IpAddr::to_canonical(&hop);
    }
    client
}

pub fn prepare_request(headers: &mut HeaderMap, origin: &Origin) {
    let trailers = has_token(headers, &TE, "trailers");
    // hyper responds to Expect when the body is first read. CGI would turn Proxy into HTTP_PROXY.
    // Without Trailer it sends no trailers over HTTP/1.1, which some servers would take for headers.
    strip(headers, |name| {
        matches!(name, "expect" | "proxy" | "trailer")
            || (names_origin(name) && (!origin.trusted || name.contains('_')))
    });
    headers.reserve(6);
    headers.insert(HOST, origin.authority.clone());
    if trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    // HTTP/2 may split cookies into several fields, which HTTP/1.1 does not allow.
    if headers.get_all(COOKIE).iter().nth(1).is_some() {
        join(headers, &COOKIE, b"; ");
    }
    let (scheme, default_port) = if origin.https {
        ("https", "443")
    } else {
        ("http", "80")
    };
    if headers.append(&FOR, origin.peer_text.clone()) {
        join(headers, &FOR, b", ");
    }
    headers.entry(&PROTO).or_insert(HeaderValue::from_static(scheme));
    headers
        .entry(&FORWARDED_HOST)
        .or_insert_with(|| origin.authority.clone());
    headers.entry(&PORT).or_insert_with(|| {
        origin
            .port
            .map_or(HeaderValue::from_static(default_port), HeaderValue::from)
    });
    let client = if origin.client == origin.peer {
        origin.peer_text.clone()
    } else {
        address_value(origin.client)
    };
    headers.insert(&REAL_IP, client);
    // Only continued, never begun: frameworks prefer it, and it would hide a proxy that sends only X-Forwarded-*.
    if origin.trusted && headers.contains_key(FORWARDED) {
        let element = match origin.peer {
            IpAddr::V4(peer) => format!("for={peer}"),
            IpAddr::V6(peer) => format!("for=\"[{peer}]\""),
        };
        headers.append(
            FORWARDED,
            element.try_into().expect("an address is a valid value"),
        );
        join(headers, &FORWARDED, b", ");
    }
}

/// hyper undoes only `chunked`. With another transfer coding, the client would take coded bytes for the content.
pub fn is_decoded(response: &HeaderMap) -> bool {
    tokens(response, &TRANSFER_ENCODING)
        .skip_while(|coding| coding.eq_ignore_ascii_case(b"identity"))
        .all(|coding| coding.eq_ignore_ascii_case(b"chunked"))
}

pub fn prepare_response(headers: &mut HeaderMap) {
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
    // hyper has checked that repeated lengths agree, but an HTTP/2 client accepts only one.
    if tokens(headers, &CONTENT_LENGTH).count() > 1 {
        let first = tokens(headers, &CONTENT_LENGTH).next().unwrap_or_default();
        let first = HeaderValue::from_bytes(first).expect("it is part of a valid value");
        headers.insert(CONTENT_LENGTH, first);
    }
    strip(headers, |_| false);
}

/// Copies the values out of the task's read buffer, which HTTP/2's compression table would otherwise keep alive.
pub fn detach(headers: &mut HeaderMap) {
    for value in headers.values_mut().filter(|value| !value.is_sensitive()) {
        *value = HeaderValue::from_bytes(value.as_bytes()).expect("it is a valid value");
    }
}

pub fn address_value(address: IpAddr) -> HeaderValue {
    address
        .to_string()
        .try_into()
        .expect("an address is a valid value")
}

/// Removes hop-by-hop headers, and those that `also` selects.
fn strip(headers: &mut HeaderMap, also: impl Fn(&str) -> bool) {
    let is_hop = |name: &str| {
        matches!(
            name,
            "connection" | "keep-alive" | "te" | "transfer-encoding" | "upgrade" | "http2-settings"
        ) || matches!(
            name,
            "proxy-connection" | "proxy-authenticate" | "proxy-authorization"
        )
    };
    let mut names: Vec<_> = headers
        .keys()
        .filter(|name| is_hop(name.as_str()) || also(name.as_str()))
        .cloned()
        .collect();
    if !names.is_empty() {
        let listed = tokens(headers, &CONNECTION).filter(|token| *token != b"keep-alive");
        names.extend(listed.filter_map(|token| HeaderName::from_bytes(token).ok()));
    }
    for name in names {
        headers.remove(name);
    }
}

/// CGI and its successors read an underscore as a hyphen.
fn names_origin(name: &str) -> bool {
    let starts_with = |prefix: &str| {
        name.bytes()
            .map(|b| if b == b'_' { b'-' } else { b })
            .take(prefix.len())
            .eq(prefix.bytes())
    };
    name == "forwarded" || starts_with("x-forwarded-") || starts_with("x-real-ip")
}

fn join(headers: &mut HeaderMap, name: &HeaderName, separator: &[u8]) {
    let joined = headers
        .get_all(name)
        .iter()
        .map(HeaderValue::as_bytes)
        .collect::<Vec<_>>()
        .join(separator);
    headers.insert(name, joined.try_into().expect("its parts are valid values"));
}

fn tokens<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'a [u8]> + use<'a> {
    headers
        .get_all(name)
        .into_iter()
        .flat_map(|value| value.as_bytes().split(|b| *b == b','))
        .map(<[u8]>::trim_ascii)
}

fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    tokens(headers, name).any(|found| found.eq_ignore_ascii_case(token.as_bytes()))
}
