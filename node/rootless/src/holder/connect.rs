//! A relayed port, and the sockets that connect to its target on behalf of clients.

use nix::sys::socket::{setsockopt, sockopt};
use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::net::{self, AddressFamily, SocketFlags, SocketType};
use shoal_node_drivers_network::rootless::{Forward, uplink};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::time::Duration;
use tokio::io::unix::AsyncFd;

/// After a failure that is probably a lack of descriptors or memory.
pub const RETRY_DELAY: Duration = Duration::from_millis(100);

pub struct Port {
    /// Bound in the host's network namespace.
    pub socket: AsyncFd<OwnedFd>,
    pub forward: Mutex<Forward>,
}

impl Port {
    pub fn forward(&self) -> Forward {
        *self.forward.lock()
    }
}

/// The number of connections or flows of one port, so that a flood leaves descriptors for the other ports.
pub fn clients_max() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    (limit.unwrap_or(u64::MAX) / 4).min(1 << 17) as usize
}

/// Starts to connect. The target sees the client's address, if that is routable and of the target's family.
pub fn start(kind: SocketType, client: IpAddr, mut target: SocketAddr) -> io::Result<OwnedFd> {
    let is_link_local = matches!(client, IpAddr::V6(v6) if v6.is_unicast_link_local());
    let is_routable = !(client.is_loopback() || client.is_unspecified() || is_link_local);
    if is_routable && target.ip().is_loopback() {
        target.set_ip(uplink::address(client.is_ipv6()));
    }
    let family = if target.is_ipv6() {
        AddressFamily::INET6
    } else {
        AddressFamily::INET
    };
    let socket = net::socket_with(family, kind, SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, None)?;
    if is_routable && client.is_ipv6() == target.is_ipv6() {
        setsockopt(&socket, sockopt::IpTransparent, &true)?;
        setsockopt(&socket, sockopt::Mark, &uplink::RELAY_MARK)?;
        setsockopt(&socket, sockopt::IpBindAddressNoPort, &true)?;
        net::bind(&socket, &SocketAddr::new(client, 0))?;
    }
    match net::connect(&socket, &target) {
        Ok(()) | Err(Errno::INPROGRESS) => Ok(socket),
        Err(error) => Err(error.into()),
    }
}
