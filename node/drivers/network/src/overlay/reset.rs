//! Resets TCP connections inside a container, as `ss --kill` does.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use shoal_node_core_network::overlay::Departed;

use crate::conntrack::forget_tcp_to;
use crate::error::Result;
use crate::netlink::{Family, Request, Socket};
use crate::netns::Netns;

const LIST: u16 = 20;
const DESTROY: u16 = 21;
/// Established, and closed by the other end only.
const OPEN_STATES: u32 = 1 << 1 | 1 << 8;
/// Established, and connecting. One that the other end has closed may have unread data, and cannot hang.
const WAITING_STATES: u32 = 1 << 1 | 1 << 2;
/// `struct inet_diag_sockid`: both ports, both addresses, the interface and a cookie.
type Id = [u8; 48];

/// Resets the connections whose own and other end are `chosen`, and returns their number.
pub fn reset_connections(netns: &Netns, chosen: impl Fn(SocketAddr, SocketAddr) -> bool) -> Result<usize> {
    reset(netns, OPEN_STATES, |own, other| Ok(chosen(own, other)))
}

/// Resets the connections with tasks that are gone, also through their services' addresses, and returns their number.
pub fn reset_stranded(netns: &Netns, departed: &Departed) -> Result<usize> {
    // To list a namespace's flows, the kernel walks those of all namespaces.
    let mut flows = None;
    reset(netns, WAITING_STATES, |own, other| {
        if flows.is_none() && departed.services.contains(&other.ip()) {
            let mut socket = netns.visit(|| Socket::open_here(Family::Netfilter))?;
            flows = Some(forget_tcp_to(&mut socket, &departed.tasks)?);
        }
        let is_led_there = flows.as_ref().is_some_and(|flows| flows.contains(&(own, other)));
        Ok(is_led_there || departed.tasks.contains(&other.ip()))
    })
}

fn reset(
    netns: &Netns,
    states: u32,
    mut chosen: impl FnMut(SocketAddr, SocketAddr) -> Result<bool>,
) -> Result<usize> {
    let mut socket = netns.visit(|| Socket::open_here(Family::Sockets))?;
    let mut count = 0;
    for v6 in [false, true] {
        let list = |request: &mut Request| {
            request.begin(LIST, 0, &head(v6, states, &[0; 48]));
        };
        for message in socket.dump(list, "list a container's connections")? {
            let Some(id) = message.body.get(4..).and_then(<[u8]>::first_chunk) else {
                continue;
            };
            if !chosen(end(v6, id, 0), end(v6, id, 1))? {
                continue;
            }
            let mut request = Request::new();
            request.begin(DESTROY, 0, &head(v6, states, id));
            let what = |_| "reset a container's connection, which needs CONFIG_INET_DIAG_DESTROY".into();
            match socket.exchange(&mut request, what) {
                Ok(_) => count += 1,
                // It has ended meanwhile.
                Err(error) if matches!(error.errno(), Some(libc::ENOENT | libc::ESTALE)) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(count)
}

/// `struct inet_diag_req_v2`
fn head(v6: bool, states: u32, id: &Id) -> Vec<u8> {
    let start = [super::family(v6), libc::IPPROTO_TCP as u8, 0, 0];
    [&start[..], &states.to_ne_bytes(), id].concat()
}

/// An IPv4 client of an IPv6 socket has its IPv4 address.
fn end(v6: bool, id: &Id, side: usize) -> SocketAddr {
    let bytes: [u8; 16] = std::array::from_fn(|at| id[4 + 16 * side + at]);
    let address = match v6 {
        true => IpAddr::from(bytes).to_canonical(),
        false => Ipv4Addr::new(bytes[0], bytes[1], bytes[2], bytes[3]).into(),
    };
    SocketAddr::new(address, u16::from_be_bytes([id[2 * side], id[2 * side + 1]]))
}
