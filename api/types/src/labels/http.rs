//! The labels that give a service a route in the HTTPS ingress.

use super::read::{Labels, get, invalid, needs};
use super::{HTTP_HOST, HTTP_PATH, HTTP_PORT, HTTP_PROTOCOL, HTTP_TLS};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fmt;

/// For one service.
pub const HTTP_HOSTS_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 253;
const PART_BYTES_MAX: usize = 63;
const PATH_BYTES_MAX: usize = 255;
/// No public CA issues certificates below these.
const PRIVATE_SUFFIXES: [&str; 8] = [
    ".internal",
    ".local",
    ".localhost",
    ".localdomain",
    ".lan",
    ".home",
    ".corp",
    ".home.arpa",
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpOptions {
    /// As [`http_host`] returns them, each once, in the label's order.
    pub hosts: Vec<String>,
    /// `None`: the only TCP port that the service or its image names, else 80.
    pub port: Option<u16>,
    /// `/`, or whole segments without a trailing slash.
    pub path: String,
    /// `None`: as the host's other routes say, else [`HttpTls::default_for`].
    pub tls: Option<HttpTls>,
    pub protocol: HttpProtocol,
}

/// The source of a host's certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HttpTls {
    Acme,
    Internal,
    Off,
    /// The name of a secret with a key and a chain in PEM.
    Secret(String),
}

/// What the proxy speaks to a task.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HttpProtocol {
    #[default]
    Http1,
    H2c,
}

impl HttpOptions {
    /// `None` without the label `shoal.http.host`.
    pub fn of(labels: &Labels) -> Result<Option<Self>, String> {
        let Some(list) = get(labels, HTTP_HOST) else {
            return needs(
                labels,
                &[HTTP_PORT, HTTP_PATH, HTTP_TLS, HTTP_PROTOCOL],
                HTTP_HOST,
            )
            .map(|()| None);
        };
        let tls = get(labels, HTTP_TLS).map(tls).transpose()?;
        Ok(Some(Self {
            hosts: hosts(list, tls.as_ref()).map_err(|why| invalid(HTTP_HOST, list, why))?,
            port: http_port(labels)?,
            path: path(get(labels, HTTP_PATH).unwrap_or("/"))?,
            tls,
            protocol: http_protocol(labels)?,
        }))
    }
}

impl HttpTls {
    pub fn default_for(host: &str) -> Self {
        match !host.contains('.') || PRIVATE_SUFFIXES.iter().any(|suffix| host.ends_with(suffix)) {
            true => Self::Internal,
            false => Self::Acme,
        }
    }
}

impl fmt::Display for HttpTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Acme => f.write_str("acme"),
            Self::Internal => f.write_str("internal"),
            Self::Off => f.write_str("off"),
            Self::Secret(name) => write!(f, "secret:{name}"),
        }
    }
}

/// Returns a DNS name in lower case and without a trailing dot. A leading `*.` stands for exactly one part.
pub fn http_host(text: &str) -> Result<String, String> {
    let host = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    let name = host.strip_prefix("*.").unwrap_or(&host);
    let is_part = |part: &str| {
        (1..=PART_BYTES_MAX).contains(&part.len())
            && part.trim_matches('-') == part
            && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
    };
    let last = name.rsplit('.').next().unwrap_or(name);
    let why = if !host.is_ascii() {
        "is not ASCII: use its Punycode form (xn--), which `idn2 NAME` prints"
    } else if host.contains([':', '/']) {
        "should be a DNS name without a scheme, port or path"
    } else if host.len() > NAME_BYTES_MAX || !name.split('.').all(is_part) {
        "is not a DNS name: use letters, digits and hyphens, up to 63 between dots and 253 in all"
    } else if last.bytes().all(|b| b.is_ascii_digit()) {
        "should be a DNS name, not an IP address"
    } else if name != host && !name.contains('.') {
        "is too wide: a wildcard needs two further parts, as in *.shop.example"
    } else {
        return Ok(host);
    };
    Err(format!("{:?} {why}", format!("{text:.NAME_BYTES_MAX$}")))
}

pub fn http_port(labels: &Labels) -> Result<Option<u16>, String> {
    let parse = |text: &str| match text.parse::<u16>() {
        Ok(port @ 1..) => Ok(port),
        _ => Err(invalid(
            HTTP_PORT,
            text,
            "it should be the container's port, from 1 to 65535",
        )),
    };
    get(labels, HTTP_PORT).map(parse).transpose()
}

pub fn http_protocol(labels: &Labels) -> Result<HttpProtocol, String> {
    match get(labels, HTTP_PROTOCOL) {
        None | Some("http1") => Ok(HttpProtocol::Http1),
        Some("h2c") => Ok(HttpProtocol::H2c),
        Some(other) => Err(invalid(HTTP_PROTOCOL, other, "it should be http1 or h2c")),
    }
}

fn hosts(list: &str, tls: Option<&HttpTls>) -> Result<Vec<String>, String> {
    if list.split(',').count() > HTTP_HOSTS_MAX {
        return Err(format!("a service can have at most {HTTP_HOSTS_MAX} host names"));
    }
    let (mut hosts, mut seen) = (Vec::new(), BTreeSet::new());
    for text in list.split(',') {
        let host = http_host(text.trim())?;
        if host.starts_with('*')
            && matches!(
                tls.unwrap_or(&HttpTls::default_for(&host)),
                HttpTls::Acme | HttpTls::Off
            )
        {
            return Err(format!(
                "the wildcard {host} needs {HTTP_TLS}=secret:NAME or {HTTP_TLS}=internal"
            ));
        }
        if seen.insert(host.clone()) {
            hosts.push(host);
        }
    }
    Ok(hosts)
}

fn tls(text: &str) -> Result<HttpTls, String> {
    match (text, text.strip_prefix("secret:")) {
        ("acme", _) => Ok(HttpTls::Acme),
        ("internal", _) => Ok(HttpTls::Internal),
        ("off", _) => Ok(HttpTls::Off),
        (_, Some(name)) if !name.is_empty() => Ok(HttpTls::Secret(name.into())),
        _ => Err(invalid(
            HTTP_TLS,
            text,
            "it should be acme, internal, off or secret:NAME",
        )),
    }
}

/// Allows only characters that need no escape, so that a prefix has one spelling.
fn path(text: &str) -> Result<String, String> {
    let is_segment = |segment: &str| {
        !matches!(segment, "" | "." | "..")
            && segment
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-._~".contains(c))
    };
    let path = text.strip_suffix('/').unwrap_or(text);
    match path.strip_prefix('/') {
        None if text == "/" => Ok(text.into()),
        Some(rest) if path.len() <= PATH_BYTES_MAX && rest.split('/').all(is_segment) => Ok(path.into()),
        _ => Err(invalid(
            HTTP_PATH,
            text,
            format_args!(
                "it should be one prefix such as /api, of up to {PATH_BYTES_MAX} letters, digits and \"-._~/\""
            ),
        )),
    }
}
