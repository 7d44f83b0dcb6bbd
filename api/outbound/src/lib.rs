//! The daemon's HTTP/1.1 client: one request per connection, over TCP, TLS, a unix socket or a given stream, directly or through
//! a proxy.
//!
//! It keeps no pool, follows no redirect and repeats no request. Connecting has a timeout; the caller limits the rest.
//!
//! Called for other nodes (`api/http`), plugins, log services and external CAs. The registry client has a pool of its own, and
//! uses only the proxies.

mod body;
mod connection;
mod error;
mod proxy;
mod tunnel;

pub use body::Body;
pub use connection::{Connection, Tls, block_on};
pub use error::{Error, Result};
pub use http::{Request, Response, Uri};
pub use proxy::{InvalidProxy, Proxies, Proxy, ProxyKind};

/// The host of a URL, without the brackets of an IPv6 address.
fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn port(uri: &Uri) -> u16 {
    let default = if uri.scheme_str() == Some("https") {
        443
    } else {
        80
    };
    uri.port_u16().unwrap_or(default)
}
