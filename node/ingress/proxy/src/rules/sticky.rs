//! Sticky sessions. A cookie names a task by a hash of its id, so every proxy understands it without any shared state.

use crate::backend::Backend;
use crate::table::Backends;
use http::header::COOKIE;
use http::{HeaderMap, HeaderValue};
use ring::digest::{SHA256, digest};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The same on every node and in every release.
pub fn token(id: impl AsRef<[u8]>) -> u64 {
    let hash = digest(&SHA256, id.as_ref());
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("the hash has 32 bytes"))
}

/// One for each service, because several can share a host name.
pub fn cookie_name(service: &str) -> String {
    format!("shoal-{:08x}", token(service) >> 32)
}

pub fn cookie(name: &str, task: u64, https: bool) -> HeaderValue {
    let secure = if https { "; Secure" } else { "" };
    format!("{name}={task:016x}; Path=/; HttpOnly; SameSite=Lax{secure}")
        .try_into()
        .expect("it is printable ASCII")
}

pub fn read(headers: &HeaderMap, name: &str) -> Option<u64> {
    let lines = headers.get_all(COOKIE).iter();
    lines
        .flat_map(|line| line.as_bytes().split(|b| *b == b';'))
        .find_map(|cookie| {
            let value = cookie
                .trim_ascii()
                .strip_prefix(name.as_bytes())?
                .strip_prefix(b"=")?;
            u64::from_str_radix(str::from_utf8(value).ok()?, 16).ok()
        })
}

/// Many clients return no cookies, so without one the address decides. It ranks the tasks, so that a new or lost task
/// moves only its own share of clients.
pub fn pick(
    backends: &Backends,
    session: Option<u64>,
    client: IpAddr,
    failed: Option<SocketAddr>,
) -> Option<Arc<Backend>> {
    let address = match client {
        IpAddr::V4(address) => address.to_bits().into(),
        // A device changes its address within its /64.
        IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
    };
    backends.by_preference().into_iter().find_map(|(list, failing)| {
        let usable = list.iter().filter(|backend| {
            !backend.is_avoided() && backend.is_failing() == failing && Some(backend.address) != failed
        });
        let rank = |backend: &&Arc<Backend>| token((backend.token ^ address).to_be_bytes());
        let named = usable.clone().find(|backend| Some(backend.token) == session);
        named.or_else(|| usable.max_by_key(rank)).cloned()
    })
}
