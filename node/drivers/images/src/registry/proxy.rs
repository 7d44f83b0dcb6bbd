//! Registries behind a proxy: which one, told as in `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`.
//!
//! hyper-util has a client for proxies too. It does not do for Docker's users: its `NO_PROXY` knows no ports and takes `.lan` for
//! `lan` as well, its tunnel does not tell why a proxy refused, and with a password it does not talk to a SOCKS proxy that wants
//! none.

use std::net::IpAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Uri;
use ipnet::IpNet;
use shoal_node_core_host::masked;

use super::location::port;
use crate::error::{Error, Result};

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
    pub kind: Kind,
    /// Where it is.
    pub uri: Uri,
    /// For messages: without credentials.
    pub shown: String,
    /// Name and password.
    pub user: Option<(Vec<u8>, Vec<u8>)>,
    /// The same as a `Proxy-Authorization`.
    pub authorization: Option<String>,
}

/// How a proxy itself is spoken to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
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
    pub fn new(http: &str, https: &str, except: &str) -> Result<Proxies> {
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

    /// Whether there is a proxy that is spoken to with TLS.
    pub(super) fn have_tls(&self) -> bool {
        let mut all = self.http.iter().chain(&self.https);
        all.any(|proxy| proxy.kind == Kind::Https)
    }

    /// The proxy for a URL, for the daemon's other HTTP clients.
    pub fn for_url(&self, url: &str) -> Option<&Proxy> {
        self.of(&url.parse().ok()?)
    }

    pub(super) fn of(&self, uri: &Uri) -> Option<&Proxy> {
        let proxy = match uri.scheme_str() {
            Some("https") => self.https.as_ref(),
            _ => self.http.as_ref(),
        }?;
        let host = uri
            .host()?
            .trim_start_matches('[')
            .trim_end_matches(']')
            .to_ascii_lowercase();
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

    /// What a request without TLS says to the proxy; one with TLS says it when it asks to be let through.
    pub(super) fn authorization(&self, uri: &Uri) -> Option<&str> {
        let plain = uri.scheme_str() == Some("http");
        let proxy = self.of(uri).filter(|proxy| plain && proxy.kind != Kind::Socks5)?;
        proxy.authorization.as_deref()
    }
}

fn proxy(text: &str) -> Result<Option<Proxy>> {
    let wrong = |why: &str| Error::InvalidParameter(format!("invalid proxy {:?}: {why}", masked::url(text)));
    let text = text.trim();
    if text.is_empty() {
        return Ok(None);
    }
    let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
    let scheme = scheme.to_ascii_lowercase();
    let (kind, usual_port) = match scheme.as_str() {
        "http" => (Kind::Http, 80),
        "https" => (Kind::Https, 443),
        // Either way it is the proxy that looks names up.
        "socks5" | "socks5h" => (Kind::Socks5, 1080),
        other => return Err(wrong(&format!("the scheme {other} is not supported"))),
    };
    let rest = rest.split('/').next().unwrap_or_default();
    let (user, host) = rest
        .rsplit_once('@')
        .map_or((None, rest), |(user, host)| (Some(user), host));
    let uri: Uri = format!("http://{host}/")
        .parse()
        .map_err(|_| wrong("this is no address"))?;
    let name = uri.host().unwrap_or_default();
    if name.is_empty() {
        return Err(wrong("there is no host in it"));
    }
    let at = format!("{name}:{}", uri.port_u16().unwrap_or(usual_port));
    Ok(Some(Proxy {
        kind,
        shown: format!("{scheme}://{at}"),
        uri: format!("http://{at}/")
            .parse()
            .map_err(|_| wrong("this is no address"))?,
        user: user.map(|user| {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            (decoded(name), decoded(password))
        }),
        authorization: user.map(|user| format!("Basic {}", STANDARD.encode(decoded(user)))),
    }))
}

/// `%40` is `@`.
fn decoded(text: &str) -> Vec<u8> {
    let (mut out, mut bytes) = (Vec::new(), text.as_bytes().iter());
    while let Some(&byte) = bytes.next() {
        let rest = bytes.as_slice();
        let code = (byte == b'%').then(|| rest.get(..2)).flatten();
        let code = code.and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok());
        match code {
            Some(code) => {
                out.push(code);
                bytes.nth(1);
            }
            None => out.push(byte),
        }
    }
    out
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
    fn who_goes_through() {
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
            ("proxy", "http://proxy:80", Kind::Http),
            (
                "https://proxy.example.com",
                "https://proxy.example.com:443",
                Kind::Https,
            ),
            ("HTTPS://me:pw@p:3128/", "https://p:3128", Kind::Https),
            ("socks5://p", "socks5://p:1080", Kind::Socks5),
            ("socks5h://[::1]:1081", "socks5h://[::1]:1081", Kind::Socks5),
        ] {
            let proxy = proxy(text).expect("valid").expect("one");
            assert_eq!((&*proxy.shown, proxy.kind), (shown, kind), "{text}");
        }
    }
}
