//! Reads a request's host and path.

use crate::refusal::{BAD_HOST, BAD_PATH, Refusal};
use http::HeaderValue;
use http::header::HOST;
use http::request::Parts;
use std::borrow::Cow;

const NAME_BYTES_MAX: usize = 253;

/// The host and port as the client wrote them. The target and the `Host` header must agree.
pub fn authority(head: &Parts) -> Result<HeaderValue, Refusal> {
    let mut headers = head.headers.get_all(HOST).iter();
    match (
        head.uri.authority().map(|target| target.as_str()),
        headers.next(),
        headers.next(),
    ) {
        (None, Some(header), None) => Ok(header.clone()),
        (Some(target), None, None) => HeaderValue::from_str(target).map_err(|_| BAD_HOST),
        (Some(target), Some(header), None) if header.as_bytes().eq_ignore_ascii_case(target.as_bytes()) => {
            Ok(header.clone())
        }
        _ => Err(BAD_HOST),
    }
}

/// The name, in lower case and without a trailing dot, and the port.
pub fn host(authority: &HeaderValue) -> Result<(Cow<'_, str>, Option<u16>), Refusal> {
    let text = authority.to_str().map_err(|_| BAD_HOST)?;
    let (name, port) = match text.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => {
            (name, Some(port.parse().map_err(|_| BAD_HOST)?))
        }
        _ => (text, None),
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    let valid = match name.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => name
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_')),
    };
    if !valid || name.is_empty() || name.len() > NAME_BYTES_MAX || name.starts_with('.') {
        return Err(BAD_HOST);
    }
    match name.bytes().any(|b| b.is_ascii_uppercase()) {
        true => Ok((name.to_ascii_lowercase().into(), port)),
        false => Ok((name.into(), port)),
    }
}

pub fn is_below(path: &[u8], prefix: &str) -> bool {
    matches!(path.strip_prefix(prefix.as_bytes()), Some([] | [b'/', ..]))
}

/// The path as the most lenient server reads it: decoded, with backslashes as slashes, and without empty segments or
/// parameters. `None` if it has only one reading.
pub fn normalized(path: &str) -> Result<Option<Vec<u8>>, Refusal> {
    if !path.starts_with('/') {
        return Err(BAD_PATH);
    }
    if !path
        .as_bytes()
        .windows(2)
        .any(|pair| matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | b'\\' | b';']))
    {
        return Ok(None);
    }
    let decoded: Cow<[u8]> = percent_encoding::percent_decode_str(path).into();
    if decoded.contains(&0) {
        return Err(BAD_PATH);
    }
    let mut normalized = Vec::with_capacity(decoded.len());
    for segment in decoded.split(|b| matches!(b, b'/' | b'\\')) {
        match segment.split(|b| *b == b';').next().unwrap_or_default() {
            b"" => {}
            b"." | b".." => return Err(BAD_PATH),
            name => {
                normalized.push(b'/');
                normalized.extend_from_slice(name);
            }
        }
    }
    Ok(Some(normalized))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_tests_mutate::mutations;

    #[test]
    fn no_accepted_path_has_a_dot_segment() {
        mutations(
            &[
                "/api/../a",
                "/a/%2e%2E%2fb",
                "/a;x/..;/b",
                "//a\\.\\b",
                "/.well-known/a.b",
            ],
            20_000,
            |bytes| {
                let path = String::from_utf8_lossy(bytes);
                if normalized(&path).is_ok() {
                    let path = path.to_lowercase().replace("%2e", ".").replace("%2f", "/");
                    assert!(
                        !path
                            .split(['/', '\\'])
                            .any(|segment| matches!(segment, "." | ".."))
                    );
                }
            },
        );
    }

    #[test]
    fn an_accepted_host_is_the_same_in_a_url() {
        mutations(
            &["Shop.example.:443", "[::1]:80", "a@b.example", "a.example:1/b"],
            20_000,
            |bytes| {
                if let Ok(value) = HeaderValue::from_bytes(bytes)
                    && let Ok((name, _)) = host(&value)
                {
                    let url: http::Uri = format!("https://{name}/").parse().unwrap();
                    assert_eq!(url.host(), Some(&*name));
                }
            },
        );
    }
}
