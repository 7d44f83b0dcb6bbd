//! Records in UDP or unix datagrams. UDP confirms nothing, but a host whose port is closed says so, and the record then waits.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::{SendFlags, sockopt};

use super::{SEND_TIMEOUT, Sent};
use crate::record::Entry;

/// Once in this interval a UDP record waits for an ICMP error from another host before it counts as sent.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_WAIT: Duration = Duration::from_millis(30);

enum Target {
    Udp(String),
    Unix(String),
}

pub(super) struct Datagrams {
    target: Target,
    socket: Option<OwnedFd>,
    probed: Option<Instant>,
}

impl Datagrams {
    pub fn udp(address: &str) -> Datagrams {
        Datagrams::new(Target::Udp(address.into()))
    }

    pub fn unix(path: &str) -> Datagrams {
        Datagrams::new(Target::Unix(path.into()))
    }

    fn new(target: Target) -> Datagrams {
        Datagrams {
            target,
            socket: None,
            probed: None,
        }
    }

    /// Sends `entries`, which are encoded as `datagrams`.
    pub fn send(&mut self, entries: &[Entry], datagrams: &[Vec<u8>]) -> io::Result<Sent> {
        let socket = self.socket.take().map_or_else(|| self.connect(), Ok)?;
        let probed = self.probed.take().filter(|at| at.elapsed() < PROBE_INTERVAL);
        for datagram in datagrams {
            match rustix::net::send(&socket, datagram, SendFlags::empty()) {
                Ok(_) => {}
                Err(Errno::MSGSIZE) => {
                    return Ok(Sent::refused(entries, "the message is too long for a datagram"));
                }
                Err(error) => return Err(error.into()),
            }
        }
        if let Target::Udp(_) = self.target {
            if probed.is_none() {
                std::thread::sleep(PROBE_WAIT);
            }
            sockopt::socket_error(&socket)??;
        }
        self.probed = probed.or_else(|| Some(Instant::now()));
        self.socket = Some(socket);
        Ok(Sent::accepted(entries.len()))
    }

    fn connect(&self) -> io::Result<OwnedFd> {
        match &self.target {
            Target::Unix(path) => {
                let socket = UnixDatagram::unbound()?;
                socket.connect(path)?;
                socket.set_write_timeout(Some(SEND_TIMEOUT))?;
                Ok(socket.into())
            }
            Target::Udp(address) => {
                // IPv4 first, as Docker does: most servers that `localhost` names listen only there.
                let peer = address.to_socket_addrs()?.min_by_key(SocketAddr::is_ipv6);
                let peer = peer.ok_or_else(|| io::Error::other(format!("{address} has no address")))?;
                let socket = match peer {
                    SocketAddr::V4(_) => UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?,
                    SocketAddr::V6(_) => UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?,
                };
                socket.connect(peer)?;
                Ok(socket.into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock;
    use super::*;

    #[test]
    fn a_closed_port_is_retried_and_an_oversized_record_dropped() {
        let server = UdpSocket::bind("127.0.0.1:0").expect("a port");
        let address = server.local_addr().expect("an address");
        let (mut socket, entries) = (Datagrams::udp(&address.to_string()), mock::entries(&["a"]));
        let mut send = |bytes: usize| socket.send(&entries, &[vec![0; bytes]]).map(mock::counts);
        assert_eq!(send(1).expect("sent"), (1, 0));
        assert_eq!(send(70_000).expect("final"), (1, 1));
        // Connected to itself, the server keeps its port and refuses everybody else.
        server.connect(address).expect("connected");
        send(1).expect_err("refused");
    }
}
