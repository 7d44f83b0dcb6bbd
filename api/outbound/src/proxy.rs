//! The choice of a proxy for a URL, by `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
//!
//! hyper-util's proxy support differs from Docker's: its `NO_PROXY` has no ports and matches `lan` for `.lan`, its tunnel hides
//! why a proxy refused, and with a password it rejects a SOCKS proxy that requires none.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Uri;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

use crate::{host, port};

#[derive(Debug, thiserror::Error)]
#[error("invalid proxy {url:?}: {reason}")]
pub struct InvalidProxy {
    /// With its credentials masked.
    url: String,
    reason: String,
}

/// Which requests go through which proxy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Proxies {
    http: Option<Proxy>,
    https: Option<Proxy>,
    except: Vec<Except>,
    /// The three settings as they were given.
    given: [String; 3],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proxy {
    pub kind: ProxyKind,
    pub uri: Uri,
    /// For messages: without credentials.
    pub shown: String,
    /// Name and password.
    pub user: Option<(Vec<u8>, Vec<u8>)>,
    /// The same as a `Proxy-Authorization`.
    pub authorization: Option<String>,
}

/// The protocol between the daemon and a proxy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProxyKind {
    Http,
    Https,
    Socks5,
}

/// One item of `NO_PROXY`.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Except {
    All,
    Net(IpNet),
    /// An address or a domain with what is below it; with a port, only there.
    Host {
        name: String,
        below_only: bool,
        port: Option<u16>,
    },
}

impl Proxies {
    /// `http` and `https` are `[scheme://][user:password@]host[:port]`, or empty for none, where the scheme is `http`,
    /// `https` or `socks5`; `except` is a list with commas.
    pub fn new(http: &str, https: &str, except: &str) -> Result<Proxies, InvalidProxy> {
        let items = except.split(',').map(str::trim).filter(|item| !item.is_empty());
        Ok(Proxies {
            http: proxy(http)?,
            https: proxy(https)?,
            except: items.map(except_of).collect(),
            given: [http, https, except].map(|text| text.trim().to_owned()),
        })
    }

    /// The settings as environment variables, for a program that the daemon runs. They may have passwords.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let names = [
            ["http_proxy", "HTTP_PROXY"],
            ["https_proxy", "HTTPS_PROXY"],
            ["no_proxy", "NO_PROXY"],
        ];
        let set = names
            .into_iter()
            .zip(&self.given)
            .filter(|(_, value)| !value.is_empty());
        set.flat_map(|(names, value)| names.map(|name| (name, value.clone())))
            .collect()
    }

    /// Whether a proxy itself requires TLS.
    pub fn have_tls(&self) -> bool {
        let mut all = self.http.iter().chain(&self.https);
        all.any(|proxy| proxy.kind == ProxyKind::Https)
    }

    pub fn of(&self, uri: &Uri) -> Option<&Proxy> {
        let proxy = match uri.scheme_str() {
            Some("https") => self.https.as_ref(),
            _ => self.http.as_ref(),
        }?;
        let host = host(uri).to_ascii_lowercase();
        let port = port(uri);
        let address: Option<IpAddr> = host.parse().ok();
        let own = host == "localhost" || address.is_some_and(|address| address.is_loopback());
        let excepted = self.except.iter().any(|except| match except {
            Except::All => true,
            Except::Net(net) => address.is_some_and(|address| net.contains(&address)),
            Except::Host {
                name,
                below_only,
                port: at,
            } => {
                let below = host
                    .strip_suffix(name.as_str())
                    .is_some_and(|rest| rest.ends_with('.'));
                at.is_none_or(|at| at == port) && (below || (!below_only && host == *name))
            }
        });
        (!own && !excepted).then_some(proxy)
    }

    /// `Proxy-Authorization` for a request without TLS. With TLS it is part of `CONNECT`.
    pub fn authorization(&self, uri: &Uri) -> Option<&str> {
        let plain = uri.scheme_str() == Some("http");
        let proxy = self
            .of(uri)
            .filter(|proxy| plain && proxy.kind != ProxyKind::Socks5)?;
        proxy.authorization.as_deref()
    }
}

fn proxy(text: &str) -> Result<Option<Proxy>, InvalidProxy> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(None);
    }
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let wrong = |reason: &str| InvalidProxy {
        url: match rest.rsplit_once('@') {
            Some((user, _)) => text.replacen(&format!("{user}@"), "xxxxx:xxxxx@", 1),
            None => text.to_owned(),
        },
        reason: reason.to_owned(),
    };
    let scheme = scheme.to_ascii_lowercase();
    let (kind, usual_port) = match scheme.as_str() {
        "http" => (ProxyKind::Http, 80),
        "https" => (ProxyKind::Https, 443),
        // Either way it is the proxy that looks names up.
        "socks5" | "socks5h" => (ProxyKind::Socks5, 1080),
        other => return Err(wrong(&format!("the scheme {other} is not supported"))),
    };
    let rest = rest.split('/').next().unwrap_or_default();
    let (user, host) = rest
        .rsplit_once('@')
        .map_or((None, rest), |(user, host)| (Some(user), host));
    let uri: Uri = format!("http://{host}/")
        .parse()
        .map_err(|_| wrong("not a valid address"))?;
    let name = uri.host().unwrap_or_default();
    if name.is_empty() {
        return Err(wrong("the host is missing"));
    }
    let at = format!("{name}:{}", uri.port_u16().unwrap_or(usual_port));
    Ok(Some(Proxy {
        kind,
        shown: format!("{scheme}://{at}"),
        uri: format!("http://{at}/")
            .parse()
            .map_err(|_| wrong("not a valid address"))?,
        user: user.map(|user| {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            (decoded(name), decoded(password))
        }),
        authorization: user.map(|user| format!("Basic {}", STANDARD.encode(decoded(user)))),
    }))
}

fn decoded(text: &str) -> Vec<u8> {
    percent_decode_str(text).collect()
}

fn except_of(item: &str) -> Except {
    let item = item.to_ascii_lowercase();
    if item == "*" {
        return Except::All;
    }
    if let Ok(net) = item.parse() {
        return Except::Net(net);
    }
    if let Ok(address) = item
        .trim_start_matches('[')
        .trim_end_matches(']')
        .parse::<IpAddr>()
    {
        return Except::Net(address.into());
    }
    let (name, port) = match item.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => (name, port.parse().ok()),
        _ => (item.as_str(), None),
    };
    let name = name.strip_prefix('*').unwrap_or(name);
    Except::Host {
        below_only: name.starts_with('.'),
        name: name
            .trim_start_matches('.')
            .trim_start_matches('[')
            .trim_end_matches(']')
            .to_owned(),
        port,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_and_loopback_bypass_the_proxy() {
        let list = "10.0.0.0/8, reg.lan, .below.lan,only.lan:5000, *.star.lan,[fd00::1]";
        let proxies = Proxies::new("http://plain:3128", "u%40x:p@safe:3129/", list).expect("proxies");
        let through = |uri: &str| {
            let uri: Uri = uri.parse().expect("uri");
            proxies.of(&uri).map(|proxy| proxy.shown.clone())
        };
        assert_eq!(through("http://x.org/v2/").as_deref(), Some("http://plain:3128"));
        assert_eq!(
            through("https://x.org:444/v2/").as_deref(),
            Some("http://safe:3129")
        );
        for direct in [
            "https://localhost:5000/",
            "http://127.0.0.1/",
            "http://[::1]:5/",
            "https://10.1.2.3/",
            "https://reg.lan/",
            "https://a.reg.lan/",
            "https://a.below.lan/",
            "https://only.lan:5000/",
            "https://a.star.lan/",
            "https://[fd00::1]/",
        ] {
            assert_eq!(through(direct), None, "{direct}");
        }
        for not in [
            "https://below.lan/",
            "https://only.lan/",
            "https://xreg.lan/",
            "https://11.1.2.3/",
        ] {
            assert!(through(not).is_some(), "{not}");
        }
        let safe = proxies
            .https
            .as_ref()
            .and_then(|proxy| proxy.authorization.clone());
        assert_eq!(safe, Some(format!("Basic {}", STANDARD.encode("u@x:p"))));
        assert_eq!(
            proxies.authorization(&"https://x.org/".parse().expect("uri")),
            None
        );
        assert!(
            Proxies::new("", "", "*")
                .expect("none")
                .of(&"http://x.org/".parse().expect("uri"))
                .is_none()
        );
        let error = Proxies::new("ftp://u:secret@x:1", "", "")
            .expect_err("not this")
            .to_string();
        assert!(
            error.contains("scheme ftp") && !error.contains("secret"),
            "{error}"
        );
    }

    #[test]
    fn proxies_have_their_schemes_ports() {
        for (text, shown, kind) in [
            ("proxy", "http://proxy:80", ProxyKind::Http),
            (
                "https://proxy.example.com",
                "https://proxy.example.com:443",
                ProxyKind::Https,
            ),
            ("HTTPS://me:pw@p:3128/", "https://p:3128", ProxyKind::Https),
            ("socks5://p", "socks5://p:1080", ProxyKind::Socks5),
            ("socks5h://[::1]:1081", "socks5h://[::1]:1081", ProxyKind::Socks5),
        ] {
            let proxy = proxy(text).expect("valid").expect("one");
            assert_eq!((&*proxy.shown, proxy.kind), (shown, kind), "{text}");
        }
    }
}
