//! Tests the ports of plain and encrypted networks: each node sends datagrams to the others, and notes whose arrive.
//!
//! A raw socket gets a copy of those that pass the firewall, also while a tunnel has the port. VXLAN and WireGuard ignore them.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::{AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, RecvFlags, SocketFlags, SocketType, ipproto};
use shoal_node_core_network::overlay::{BeaconPlan, NodeId, Station, tunnel_port};
use shoal_node_os::netns::is_detached;

use super::beacon;
use crate::error::{Error, Result};

/// A probe consists of this, its port and the MAC address of its sender's beacon.
const MAGIC: [u8; 4] = *b"shpp";
const UDP_BYTES: u32 = 8;

pub struct PortProbe {
    own: BeaconPlan,
    sender: UdpSocket,
    /// `None` on a rootless node whose tunnel has the port, since it cannot open a raw socket.
    receiver: Option<OwnedFd>,
    unheard: BTreeMap<(u16, [u8; 6]), NodeId>,
}

impl PortProbe {
    /// Fails if another program has the port.
    pub fn open(own: BeaconPlan, has_tunnel: bool, expected: BTreeMap<NodeId, Station>) -> Result<Self> {
        let port = tunnel_port(own.port);
        let failed = |error: io::Error| Error::io(format!("listen on {port}/udp"), error);
        let bound = (!has_tunnel).then(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)));
        let bound = bound.transpose().map_err(failed)?;
        let receiver = match is_detached() {
            true => bound.map(OwnedFd::from),
            false => Some(raw_receiver().map_err(failed)?),
        };
        let mut unheard = BTreeMap::new();
        for (node, (mac, _)) in expected {
            unheard.extend((!is_detached()).then(|| ((own.port, mac), node.clone())));
            unheard.insert((port, mac), node);
        }
        Ok(Self {
            own,
            sender: beacon::sender(&own)?,
            receiver,
            unheard,
        })
    }

    /// Sends a probe to each target, and receives for `duration`.
    pub fn exchange(&mut self, targets: impl Iterator<Item = Station>, duration: Duration) {
        let deadline = Instant::now() + duration;
        for (_, address) in targets {
            for port in [self.own.port, tunnel_port(self.own.port)] {
                let probe = [&MAGIC[..], &port.to_be_bytes(), &self.own.mac].concat();
                // The target reports a probe that could not be sent.
                let _ = self.sender.send_to(&probe, (address, port));
                self.receive(Duration::ZERO);
            }
        }
        while let Some(left) = deadline.checked_duration_since(Instant::now()) {
            self.receive(left);
        }
    }

    fn receive(&mut self, timeout: Duration) {
        let Some(socket) = &self.receiver else {
            return std::thread::sleep(timeout);
        };
        let timeout = Timespec::try_from(timeout).unwrap_or_default();
        let _ = poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&timeout));
        let mut packet = [0_u8; 128];
        if let Ok((length, _)) = rustix::net::recv(socket, &mut packet, RecvFlags::DONTWAIT)
            && let Some((head, mac)) = packet[..length].split_last_chunk::<6>()
            && let Some((head, port)) = head.split_last_chunk::<2>()
            && head.ends_with(&MAGIC)
        {
            self.unheard.remove(&(u16::from_be_bytes(*port), *mac));
        }
    }

    pub fn unheard(&self) -> impl Iterator<Item = (&NodeId, u16)> {
        let unheard = self.unheard.iter().filter(|_| self.receiver.is_some());
        unheard.map(|((port, _), node)| (node, *port))
    }
}

/// Its filter keeps the host's other UDP traffic from filling the buffer.
fn raw_receiver() -> io::Result<OwnedFd> {
    let socket = rustix::net::socket_with(
        AddressFamily::INET,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(ipproto::UDP),
    )?;
    let step = |code: u32, jf, k| libc::sock_filter {
        code: code as u16,
        jt: 0,
        jf,
        k,
    };
    let steps = [
        // The length of the IP header.
        step(libc::BPF_LDX | libc::BPF_B | libc::BPF_MSH, 0, 0),
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_IND, 0, UDP_BYTES),
        step(libc::BPF_JMP | libc::BPF_JEQ, 1, u32::from_be_bytes(MAGIC)),
        step(libc::BPF_RET, 0, u32::MAX),
        step(libc::BPF_RET, 0, 0),
    ];
    let program = libc::sock_fprog {
        len: steps.len() as u16,
        filter: steps.as_ptr().cast_mut(),
    };
    // SAFETY: `program` and its steps outlive the call, which only copies them, and both lengths are theirs.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_ATTACH_FILTER,
            (&raw const program).cast(),
            size_of::<libc::sock_fprog>() as libc::socklen_t,
        )
    };
    match result {
        0 => Ok(socket),
        _ => Err(io::Error::last_os_error()),
    }
}
