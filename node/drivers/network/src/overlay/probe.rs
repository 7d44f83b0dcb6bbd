//! Sends probes into VXLAN interfaces and waits for them, or their replies, to come back.

use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{AddressFamily, Protocol, RecvFlags, SocketFlags, SocketType};
use shoal_node_core_network::overlay::{Outcome, Probe, Station};
use shoal_node_os::netns::in_engine;

use crate::error::{Error, Result};
use crate::netlink::attach_filter;

/// A probe is sent this often before it counts as lost.
const ROUNDS: usize = 5;
const ROUND_TIMEOUT: Duration = Duration::from_millis(400);
const ETHERNET_BYTES: usize = 14;
const IP_BYTES: usize = 20;
/// The payload of the ping: a random token of this run, the probe's index, and whether it is the large one.
const PAYLOAD_AT: usize = ETHERNET_BYTES + IP_BYTES + 8;
const PAYLOAD_BYTES: usize = 9;

/// Returns an outcome for each probe, within two seconds. Works in the calling thread's network namespace.
pub fn send_probes(probes: &[Probe]) -> Result<Vec<Outcome>> {
    let mut outcomes = vec![Outcome::NoReply; probes.len()];
    if probes.is_empty() {
        return Ok(outcomes);
    }
    let pinger = Pinger::open()?;
    for _ in 0..ROUNDS {
        for (index, probe) in probes.iter().enumerate() {
            if outcomes[index] == Outcome::Reachable {
                continue;
            }
            for target in &probe.targets {
                for mtu in [None, Some(probe.mtu)] {
                    pinger.send(index, &probe.link, &probe.source, target, mtu);
                }
            }
            // Replies must not pile up in the socket's buffer while the others are sent.
            pinger.receive(&mut outcomes);
        }
        let deadline = Instant::now() + ROUND_TIMEOUT;
        while outcomes.iter().any(|outcome| *outcome != Outcome::Reachable)
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            let timeout = Timespec::try_from(left).unwrap_or_default();
            let _ = poll(&mut [PollFd::new(&pinger.socket, PollFlags::IN)], Some(&timeout));
            pinger.receive(&mut outcomes);
        }
    }
    Ok(outcomes)
}

/// Sends pings, and recognizes their replies.
pub(super) struct Pinger {
    pub socket: OwnedFd,
    token: [u8; 4],
}

impl Pinger {
    pub fn open() -> Result<Self> {
        let mut token = [0; 4];
        let socket = rustix::rand::getrandom(&mut token, rustix::rand::GetRandomFlags::empty())
            .map_err(io::Error::from)
            .and_then(|_| open(token))
            .map_err(|e| Error::io("open a packet socket for probes", e))?;
        Ok(Self { socket, token })
    }

    /// Sends a ping for the outcome at `index`: a small one, or one that fills `mtu`.
    pub fn send(&self, index: usize, link: &str, source: &Station, target: &Station, mtu: Option<u32>) {
        // A missing interface or a failed send is a probe without a reply.
        let Ok(link) = rustix::net::netdevice::name_to_index(&self.socket, link) else {
            return;
        };
        let payload = [
            &self.token[..],
            &(index as u32).to_be_bytes(),
            &[mtu.is_some().into()],
        ]
        .concat();
        let length = mtu.map_or(0, |mtu| ETHERNET_BYTES + mtu as usize);
        send(&self.socket, link, &ping(source, target, &payload, length));
    }

    /// Records the replies that are waiting.
    pub fn receive(&self, outcomes: &mut [Outcome]) {
        let mut frame = [0; PAYLOAD_AT + PAYLOAD_BYTES];
        while let Ok((length, _)) = rustix::net::recv(&self.socket, &mut frame, RecvFlags::empty()) {
            let [.., a, b, c, d, large] = frame;
            let outcome = outcomes.get_mut(u32::from_be_bytes([a, b, c, d]) as usize);
            if let Some(outcome) = outcome.filter(|_| length == frame.len()) {
                *outcome = (*outcome).max(if large == 1 {
                    Outcome::Reachable
                } else {
                    Outcome::SmallOnly
                });
            }
        }
    }
}

/// Opens a socket that sees incoming frames with this token on any interface, before rules or bridges do.
fn open(token: [u8; 4]) -> io::Result<OwnedFd> {
    let all = std::num::NonZeroU32::new((libc::ETH_P_ALL as u16).to_be().into()).map(Protocol::from_raw);
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = in_engine(|| {
        Ok(rustix::net::socket_with(
            AddressFamily::PACKET,
            SocketType::RAW,
            flags,
            all,
        )?)
    })?;
    let step = |code: u32, k: u32, jt: u8, jf: u8| libc::sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let (load, equal) = (
        libc::BPF_LD | libc::BPF_W | libc::BPF_ABS,
        libc::BPF_JMP | libc::BPF_JEQ,
    );
    let program = [
        step(load, (libc::SKF_AD_OFF + libc::SKF_AD_PKTTYPE) as u32, 0, 0),
        step(equal, libc::PACKET_OUTGOING.into(), 3, 0),
        step(load, PAYLOAD_AT as u32, 0, 0),
        step(equal, u32::from_be_bytes(token), 0, 1),
        step(libc::BPF_RET, (PAYLOAD_AT + PAYLOAD_BYTES) as u32, 0, 0),
        step(libc::BPF_RET, 0, 0, 0),
    ];
    attach_filter(socket.as_fd(), &program)?;
    // Frames that arrived before the filter was attached are not ours.
    while rustix::net::recv(&socket, &mut [0; 1], RecvFlags::empty()).is_ok() {}
    Ok(socket)
}

fn send(socket: &OwnedFd, link: u32, frame: &[u8]) {
    let address = libc::sockaddr_ll {
        sll_family: libc::AF_PACKET as u16,
        sll_protocol: (libc::ETH_P_IP as u16).to_be(),
        sll_ifindex: link as i32,
        sll_hatype: 0,
        sll_pkttype: 0,
        sll_halen: 0,
        sll_addr: [0; 8],
    };
    // SAFETY: the frame and the address outlive the call, which only reads them, and their lengths are what we say.
    unsafe {
        libc::sendto(
            socket.as_raw_fd(),
            frame.as_ptr().cast(),
            frame.len(),
            0,
            (&raw const address).cast(),
            size_of::<libc::sockaddr_ll>() as libc::socklen_t,
        );
    }
}

/// Builds an Ethernet frame with an ICMP echo request, padded to `length`.
fn ping(source: &Station, target: &Station, payload: &[u8], length: usize) -> Vec<u8> {
    const ECHO_REQUEST: u8 = 8;
    const DONT_FRAGMENT: u8 = 0x40;
    let mut icmp = [&[ECHO_REQUEST, 0, 0, 0, payload[0], payload[1], 0, 0], payload].concat();
    icmp.resize(
        icmp.len().max(length.saturating_sub(ETHERNET_BYTES + IP_BYTES)),
        0,
    );
    set_checksum(&mut icmp, 2);
    let [high, low] = ((IP_BYTES + icmp.len()) as u16).to_be_bytes();
    let head = [
        0x45,
        0,
        high,
        low,
        0,
        0,
        DONT_FRAGMENT,
        0,
        64,
        libc::IPPROTO_ICMP as u8,
        0,
        0,
    ];
    let mut ip = [&head[..], &source.1.octets(), &target.1.octets()].concat();
    set_checksum(&mut ip, 10);
    [
        &target.0[..],
        &source.0,
        &(libc::ETH_P_IP as u16).to_be_bytes(),
        &ip,
        &icmp,
    ]
    .concat()
}

/// Writes the Internet checksum of `bytes` at `at`.
fn set_checksum(bytes: &mut [u8], at: usize) {
    let word = |pair: &[u8]| u32::from(pair[0]) << 8 | u32::from(pair.get(1).copied().unwrap_or(0));
    let fold = |sum: u32| (sum >> 16) + (sum & 0xffff);
    let sum = fold(fold(bytes.chunks(2).map(word).sum()));
    bytes[at..at + 2].copy_from_slice(&(!(sum as u16)).to_be_bytes());
}
