//! Relays UDP, with one socket towards the target for each client.

use super::connect::{self, Port, RETRY_DELAY};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use parking_lot::Mutex;
use rustix::net::{SendFlags, SocketType};
use shoal_node_drivers_network::rootless::Owner;
use std::cell::RefCell;
use std::collections::HashMap;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::io::Interest;
use tokio::net::UdpSocket;
use tokio::task::JoinHandle;

/// As conntrack's timeout for a UDP stream.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const FLOWS_MAX: usize = 8192;
const SOCKET_BYTES: usize = 4 << 20;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 1 << 16]);
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Client {
    address: SocketAddr,
    /// The host's address that it sent to, and expects replies from.
    local: IpAddr,
}

struct Flow {
    socket: UdpSocket,
    target: SocketAddr,
    used: Mutex<Instant>,
}

/// A flow with the task that relays its replies.
struct Entry(Arc<Flow>, JoinHandle<()>);

impl Drop for Entry {
    fn drop(&mut self) {
        self.1.abort();
    }
}

pub fn prepare(socket: &OwnedFd, v6: bool) -> io::Result<()> {
    setsockopt(socket, sockopt::RcvBuf, &SOCKET_BYTES)?;
    Ok(match v6 {
        true => setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true),
        false => setsockopt(socket, sockopt::Ipv4PacketInfo, &true),
    }?)
}

pub async fn serve(port: Arc<Port>) {
    let mut flows = HashMap::<Client, Entry>::new();
    let mut expiry = tokio::time::interval(IDLE_TIMEOUT / 2);
    loop {
        let has_flows = !flows.is_empty();
        let relay_one = |socket: &OwnedFd| {
            BUFFER.with_borrow_mut(|buffer| {
                if let (length, Some(client)) = receive(socket, buffer)?
                    && let Some(flow) = flow_of(&mut flows, &port, client)
                {
                    *flow.used.lock() = Instant::now();
                    if port.forward().owner == Owner::DataPath {
                        super::vxlan::complete_checksum(&mut buffer[..length]);
                    }
                    let _ = rustix::net::send(&flow.socket, &buffer[..length], SendFlags::empty());
                }
                Ok(())
            })
        };
        tokio::select! {
            relayed = port.socket.async_io(Interest::READABLE, relay_one) => if relayed.is_err() {
                tokio::time::sleep(RETRY_DELAY).await;
            },
            _ = expiry.tick(), if has_flows => flows.retain(|_, entry| entry.0.used.lock().elapsed() < IDLE_TIMEOUT),
        }
    }
}

fn flow_of(flows: &mut HashMap<Client, Entry>, port: &Arc<Port>, mut client: Client) -> Option<Arc<Flow>> {
    let forward = port.forward();
    let target = forward.target_for(client.address.ip())?;
    if forward.owner == Owner::DataPath {
        // VXLAN varies its source port, and never replies to it.
        client.address.set_port(0);
    }
    if let Some(entry) = flows.get(&client).filter(|entry| entry.0.target == target) {
        return Some(entry.0.clone());
    }
    if flows.len() >= connect::clients_max().clamp(1, FLOWS_MAX) {
        // DNS clients use a port for each query, so new flows take precedence over the idler half.
        let mut times: Vec<_> = flows.values().map(|entry| *entry.0.used.lock()).collect();
        let median = *times.select_nth_unstable(flows.len() / 2).1;
        flows.retain(|_, entry| *entry.0.used.lock() > median);
    }
    let socket = connect::start(SocketType::DGRAM, client.address.ip(), target).ok()?;
    let flow = Arc::new(Flow {
        socket: UdpSocket::from_std(socket.into()).ok()?,
        target,
        used: Mutex::new(Instant::now()),
    });
    let task = shoal_node_spawn::spawn(relay_replies(flow.clone(), Arc::downgrade(port), client));
    flows.insert(client, Entry(flow.clone(), task));
    Some(flow)
}

async fn relay_replies(flow: Arc<Flow>, port: Weak<Port>, client: Client) {
    let relay_one = || {
        BUFFER.with_borrow_mut(|buffer| {
            let length = rustix::io::read(&flow.socket, &mut buffer[..])?;
            *flow.used.lock() = Instant::now();
            if let Some(port) = port.upgrade() {
                let _ = reply(port.socket.get_ref(), &buffer[..length], client);
            }
            Ok(())
        })
    };
    loop {
        // Reading also clears an ICMP error, which would fail the next send.
        let _ = flow
            .socket
            .async_io(Interest::READABLE | Interest::ERROR, relay_one)
            .await;
        tokio::task::coop::consume_budget().await;
    }
}

fn receive(socket: &OwnedFd, buffer: &mut [u8]) -> io::Result<(usize, Option<Client>)> {
    let (mut parts, mut control) = ([IoSliceMut::new(buffer)], nix::cmsg_space!(libc::in6_pktinfo));
    let message = recvmsg::<SockaddrStorage>(
        socket.as_raw_fd(),
        &mut parts,
        Some(&mut control),
        MsgFlags::empty(),
    )?;
    let client = message
        .address
        .zip(message.cmsgs()?.next())
        .and_then(|(sender, info)| match info {
            ControlMessageOwned::Ipv4PacketInfo(info) => Some(Client {
                address: SocketAddr::V4((*sender.as_sockaddr_in()?).into()),
                local: Ipv4Addr::from(info.ipi_spec_dst.s_addr.to_ne_bytes()).into(),
            }),
            ControlMessageOwned::Ipv6PacketInfo(info) => Some(Client {
                address: SocketAddr::V6((*sender.as_sockaddr_in6()?).into()),
                local: info.ipi6_addr.s6_addr.into(),
            }),
            _ => None,
        });
    Ok((message.bytes, client))
}

fn reply(socket: &OwnedFd, datagram: &[u8], client: Client) -> nix::Result<usize> {
    let to = SockaddrStorage::from(client.address);
    let send = |source: ControlMessage<'_>| {
        sendmsg(
            socket.as_raw_fd(),
            &[IoSlice::new(datagram)],
            &[source],
            MsgFlags::empty(),
            Some(&to),
        )
    };
    match client.local {
        IpAddr::V4(local) => send(ControlMessage::Ipv4PacketInfo(&libc::in_pktinfo {
            ipi_ifindex: 0,
            ipi_spec_dst: libc::in_addr {
                s_addr: u32::from_ne_bytes(local.octets()),
            },
            ipi_addr: libc::in_addr { s_addr: 0 },
        })),
        IpAddr::V6(local) => send(ControlMessage::Ipv6PacketInfo(&libc::in6_pktinfo {
            ipi6_ifindex: 0,
            ipi6_addr: libc::in6_addr {
                s6_addr: local.octets(),
            },
        })),
    }
}
