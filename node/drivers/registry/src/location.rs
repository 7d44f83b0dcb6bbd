//! Where requests go: which addresses are the same server, and what a `Location` means.

use http::Uri;
use shoal_node_core_image::{Error, Result};

/// Whether both addresses are the same server: `https://r` and `https://R:443` are.
pub(crate) fn same_server(one: &Uri, other: &Uri) -> bool {
    let server = |uri: &Uri| Some((is_tls(uri), uri.host()?.to_ascii_lowercase(), port(uri)));
    server(one).is_some() && server(one) == server(other)
}

pub(crate) fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if is_tls(uri) { 443 } else { 80 })
}

fn is_tls(uri: &Uri) -> bool {
    uri.scheme_str() != Some("http")
}

/// What a `Location` in an answer from `from` leads to: any URI reference (RFC 9110, 10.2.2).
pub(crate) fn resolved(from: &Uri, to: &str) -> Result<Uri> {
    let invalid = || Error::Unreachable(format!("Get \"{from}\": redirected to {to:?}"));
    let scheme = from.scheme_str().unwrap_or("https");
    let authority = from.authority().map_or("", |authority| authority.as_str());
    let text = if has_scheme(to) {
        to.to_owned()
    } else if to.starts_with("//") {
        format!("{scheme}:{to}")
    } else if to.starts_with('/') {
        format!("{scheme}://{authority}{to}")
    } else if to.starts_with('?') {
        format!("{scheme}://{authority}{}{to}", from.path())
    } else {
        let above = from.path().rsplit_once('/').map_or("", |(above, _)| above);
        format!("{scheme}://{authority}{}", without_dots(&format!("{above}/{to}")))
    };
    let uri: Uri = text.parse().map_err(|_| invalid())?;
    match uri.scheme_str() {
        Some("https" | "http") if uri.host().is_some_and(|host| !host.is_empty()) => Ok(with_tls(from, uri)),
        _ => Err(invalid()),
    }
}

/// `https://…`, but not `uploads/1?next=https://…`.
fn has_scheme(to: &str) -> bool {
    let letters = |scheme: &str| !scheme.is_empty() && scheme.bytes().all(|b| b.is_ascii_alphanumeric());
    to.split_once("://").is_some_and(|(scheme, _)| letters(scheme))
}

/// A registry that does not know of the proxy in front of it, which ends TLS, calls itself `http://`. It is still the one
/// that was asked.
fn with_tls(from: &Uri, to: Uri) -> Uri {
    let itself = from.scheme_str() == Some("https")
        && to.scheme_str() == Some("http")
        && to.host().map(str::to_ascii_lowercase) == from.host().map(str::to_ascii_lowercase)
        && to.port_u16().is_none_or(|own| own == port(from))
        && to.path().starts_with("/v2/");
    if !itself {
        return to;
    }
    let mut parts = to.into_parts();
    parts.scheme = from.scheme().cloned();
    parts.authority = from.authority().cloned();
    Uri::from_parts(parts).unwrap_or_else(|_| from.clone())
}

/// Takes `.` and `..` out of a path; what follows `?` stays.
fn without_dots(path: &str) -> String {
    let (path, query) = match path.split_once('?') {
        Some((path, query)) => (path, format!("?{query}")),
        None => (path, String::new()),
    };
    let mut parts: Vec<&str> = Vec::new();
    let mut rest = path.split('/').skip(1).peekable();
    while let Some(part) = rest.next() {
        match part {
            "." | ".." => {
                if part == ".." {
                    parts.pop();
                }
                if rest.peek().is_none() {
                    parts.push("");
                }
            }
            part => parts.push(part),
        }
    }
    format!("/{}{query}", parts.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uri(text: &str) -> Uri {
        text.parse().expect("uri")
    }

    #[test]
    fn ports_and_letters_do_not_make_another_server() {
        for (one, other, same) in [
            ("https://r.lan/v2/", "https://R.lan:443/x", true),
            ("http://r.lan", "http://r.lan:80", true),
            ("https://r.lan", "http://r.lan:443", false),
            ("https://r.lan", "https://r.lan:5000", false),
            ("https://r.lan", "https://evil.lan", false),
        ] {
            assert_eq!(same_server(&uri(one), &uri(other)), same, "{one} {other}");
        }
    }

    #[test]
    fn locations_are_any_reference() {
        let from = uri("https://r.lan:5000/v2/app/blobs/uploads/?a=b");
        for (to, want) in [
            ("https://s3.lan/x?sig=1", "https://s3.lan/x?sig=1"),
            ("http://s3.lan/x", "http://s3.lan/x"),
            ("//s3.lan/x", "https://s3.lan/x"),
            (
                "/v2/app/blobs/uploads/1",
                "https://r.lan:5000/v2/app/blobs/uploads/1",
            ),
            ("1?state=2", "https://r.lan:5000/v2/app/blobs/uploads/1?state=2"),
            (
                "1?to=http://x/",
                "https://r.lan:5000/v2/app/blobs/uploads/1?to=http://x/",
            ),
            ("../1", "https://r.lan:5000/v2/app/blobs/1"),
            ("?state=2", "https://r.lan:5000/v2/app/blobs/uploads/?state=2"),
            // Itself, as it looks from behind a proxy.
            ("http://r.lan/v2/app/1", "https://r.lan:5000/v2/app/1"),
            ("http://r.lan:9000/app/1", "http://r.lan:9000/app/1"),
        ] {
            assert_eq!(resolved(&from, to).expect(to).to_string(), want, "{to}");
        }
        for bad in ["ftp://r.lan/x", "http://", "file:///etc/passwd", "https:// x"] {
            assert!(resolved(&from, bad).is_err(), "{bad}");
        }
    }
}
