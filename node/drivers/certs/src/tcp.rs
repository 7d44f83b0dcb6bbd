//! The TCP sockets of all connections between nodes.

use nix::ifaddrs::getifaddrs;
use nix::sys::socket::{setsockopt, sockopt::TcpMaxSeg};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::pin::pin;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream, lookup_host};
use tokio::task::JoinSet;

/// Makes IPv4 packets of 1200 bytes. It is fixed because the reports of a narrowing path need these connections.
const SEGMENT_BYTES_MAX: u32 = 1160;
/// The head start of the source address that the routes choose.
const FALLBACK_DELAY: Duration = Duration::from_millis(250);
const FALLBACKS_MAX: usize = 4;

/// Opens a socket whose connections work on paths that drop large packets without an ICMP error.
///
/// The handshake announces the limit, so it holds in both directions, also with a node of an earlier release.
pub fn cluster_socket(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    setsockopt(&socket, TcpMaxSeg, &SEGMENT_BYTES_MAX)?;
    Ok(socket)
}

/// Tries each address of `host:port` in turn.
pub(crate) async fn connect(target: &str) -> io::Result<TcpStream> {
    let mut last = io::Error::new(io::ErrorKind::InvalidInput, format!("{target} has no address"));
    for address in lookup_host(target).await? {
        match connect_from_any(address).await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// The routes may prefer a floating IP, while the peer's firewall admits only the address with which this node joined.
async fn connect_from_any(address: SocketAddr) -> io::Result<TcpStream> {
    let mut preferred = pin!(cluster_socket(address)?.connect(address));
    let error = match tokio::time::timeout(FALLBACK_DELAY, &mut preferred).await {
        Ok(Ok(stream)) => return Ok(stream),
        Ok(Err(error)) => error,
        Err(_) => {
            return tokio::select! {
                biased;
                result = preferred => result,
                Some(stream) = connect_from_others(address) => Ok(stream),
            };
        }
    };
    let other = tokio::time::timeout(FALLBACK_DELAY, connect_from_others(address));
    other.await.ok().flatten().ok_or(error)
}

async fn connect_from_others(address: SocketAddr) -> Option<TcpStream> {
    let mut attempts = JoinSet::new();
    for source in other_sources(address)? {
        let socket = cluster_socket(address).ok()?;
        socket.bind((source, 0).into()).ok()?;
        attempts.spawn(socket.connect(address));
    }
    loop {
        if let Ok(Ok(stream)) = attempts.join_next().await? {
            return Some(stream);
        }
    }
}

/// The further IPv4 addresses of the interface that has the preferred source for `target`.
fn other_sources(target: SocketAddr) -> Option<Vec<Ipv4Addr>> {
    let route = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    route.connect(target).ok()?;
    let preferred = route.local_addr().ok()?.ip();
    let named = getifaddrs().ok()?.filter_map(|entry| {
        // An alias is named like `eth0:1`.
        let name = entry.interface_name.split(':').next()?.to_owned();
        Some((name, entry.address?.as_sockaddr_in()?.ip()))
    });
    let (own, others): (Vec<_>, Vec<_>) = named.partition(|(_, ip)| IpAddr::V4(*ip) == preferred);
    let (interface, _) = own.first()?;
    let beside = others.into_iter().filter(|(name, _)| name == interface);
    Some(beside.map(|(_, ip)| ip).take(FALLBACKS_MAX).collect())
}
