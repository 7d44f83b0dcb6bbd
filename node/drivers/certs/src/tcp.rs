//! The TCP sockets of all connections between nodes.

use nix::sys::socket::{setsockopt, sockopt::TcpMaxSeg};
use std::io;
use std::net::SocketAddr;
use tokio::net::{TcpSocket, TcpStream, lookup_host};

/// Makes IPv4 packets of 1200 bytes. It is fixed because the reports of a narrowing path need these connections.
const SEGMENT_BYTES_MAX: u32 = 1160;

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
        let attempt = async { cluster_socket(address)?.connect(address).await };
        match attempt.await {
            Ok(stream) => return Ok(stream),
            Err(error) => last = error,
        }
    }
    Err(last)
}
