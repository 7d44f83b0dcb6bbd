//! What went wrong on the way to a server, in Docker's words.

use std::error::Error as _;
use std::io::ErrorKind;

use http::{Method, Uri};
use rustls::CertificateError;
use shoal_node_core_image::Error;

use super::location::port;

/// No answer came: says what was asked and what went wrong on the way, as Go's client does.
pub(crate) fn unreachable(method: &Method, uri: &Uri, error: &hyper_util::client::legacy::Error) -> Error {
    Error::Unreachable(format!("{} \"{uri}\": {}", verb(method), why(uri, error)))
}

/// `Get`, as Go writes it.
fn verb(method: &Method) -> String {
    let text = method.as_str();
    let (first, rest) = text.split_at(1.min(text.len()));
    format!("{first}{}", rest.to_ascii_lowercase())
}

pub(crate) fn timed_out(uri: &Uri) -> Error {
    Error::Unreachable(format!(
        "Get \"{uri}\": net/http: request canceled while waiting for connection (Client.Timeout exceeded while \
         awaiting headers)"
    ))
}

fn why(uri: &Uri, error: &hyper_util::client::legacy::Error) -> String {
    let host = uri.host().unwrap_or_default();
    let port = port(uri);
    let mut source = error.source();
    let mut deepest = error.to_string();
    while let Some(cause) = source {
        deepest = cause.to_string();
        if let Some(tls) = of_tls(cause) {
            return match tls {
                rustls::Error::InvalidMessage(_) => {
                    "http: server gave HTTP response to HTTPS client".to_owned()
                }
                rustls::Error::InvalidCertificate(why) => {
                    format!("tls: failed to verify certificate: x509: {}", distrust(why, host))
                }
                other => format!("tls: {other}"),
            };
        }
        if let Some(io) = cause.downcast_ref::<std::io::Error>() {
            match io.kind() {
                ErrorKind::ConnectionRefused => {
                    return format!("dial tcp {host}:{port}: connect: connection refused");
                }
                ErrorKind::TimedOut => return format!("dial tcp {host}:{port}: i/o timeout"),
                ErrorKind::HostUnreachable => {
                    return format!("dial tcp {host}:{port}: connect: no route to host");
                }
                ErrorKind::NetworkUnreachable => {
                    return format!("dial tcp {host}:{port}: connect: network is unreachable");
                }
                ErrorKind::ConnectionReset => {
                    return format!("read tcp {host}:{port}: connection reset by peer");
                }
                // The standard library tells a failed look-up by its text alone.
                _ if io.to_string().contains("lookup address") => {
                    return format!("dial tcp: lookup {host}: no such host");
                }
                _ => {}
            }
        }
        source = cause.source();
    }
    deepest
}

/// Why a certificate will not do, as Go says it: people look for these words.
fn distrust(why: &CertificateError, host: &str) -> String {
    match why {
        CertificateError::UnknownIssuer => "certificate signed by unknown authority".to_owned(),
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => {
            format!("certificate has expired or is not yet valid: {why}")
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            format!("certificate is not valid for {host}: {why}")
        }
        // An authority that shows itself as the server, and is not known.
        CertificateError::Other(why) => format!("certificate signed by unknown authority ({why})"),
        other => other.to_string(),
    }
}

/// An error of TLS, which may lie in several others of input and output: they do not tell it as their source.
fn of_tls<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a rustls::Error> {
    if let Some(tls) = error.downcast_ref::<rustls::Error>() {
        return Some(tls);
    }
    of_tls(error.downcast_ref::<std::io::Error>()?.get_ref()?)
}
