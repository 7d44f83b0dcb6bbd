//! The kernel's memory of connections. Rules of ours decide about a connection's first packet only; a client that keeps
//! sending datagrams from one port would be sent to a container that is long gone.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use shoal_node_core_network::netplan::Protocol;

use crate::error::Result;
use crate::links::Links;
use crate::netlink::{Attributes, Family, Message, Request, Socket};

const GET: u16 = 1 << 8 | 1;
const DELETE: u16 = 1 << 8 | 2;
const HEAD_BYTES: usize = 4;
const TUPLE_ORIGINAL: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const ID: u16 = 12;
const ZONE: u16 = 18;
const TUPLE_IP: u16 = 1;
const TUPLE_PROTOCOL: u16 = 2;
const IP_SOURCE: u16 = 1;
const IP_TARGET: u16 = 2;
const IP6_SOURCE: u16 = 3;
const IP6_TARGET: u16 = 4;
const PROTOCOL_NUMBER: u16 = 1;
const PORT_SOURCE: u16 = 2;
const PORT_TARGET: u16 = 3;
/// So that one write stays small.
const DELETES_PER_REQUEST: usize = 256;

/// Forgets the connections of this protocol that containers with these addresses answered. Answers how many there were.
pub fn forget(protocol: Protocol, containers: &BTreeSet<IpAddr>) -> Result<usize> {
    let families = [false, true].map(|v6| containers.iter().any(|address| address.is_ipv6() == v6));
    forget_where(families, |connection| {
        connection.protocol == protocol.number() && containers.contains(&connection.answered_by)
    })
}

/// Deletes the IPv4 flows to this UDP port.
pub(crate) fn forget_udp_to(port: u16) -> Result<usize> {
    forget_where([true, false], |connection| {
        connection.protocol == Protocol::Udp.number() && connection.asked.port() == port
    })
}

/// Where datagrams lead from now on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Led {
    /// What they are sent to; `None` is every address of the host.
    pub ip: Option<IpAddr>,
    /// `None` is every port.
    pub port: Option<u16>,
    pub to: BTreeSet<IpAddr>,
}

/// Forgets who sends datagrams there and is led elsewhere, or nowhere: rules decide about a sender's first datagram only, and
/// one that began before them, and never pauses, would not be answered. Answers how many there were.
pub fn forget_led_elsewhere(ports: &[Led]) -> Result<usize> {
    if ports.is_empty() {
        return Ok(0);
    }
    let here: BTreeSet<IpAddr> = match ports.iter().any(|led| led.ip.is_none()) {
        true => Links::open()?.addresses()?.into_iter().collect(),
        false => BTreeSet::new(),
    };
    let families = [false, true].map(|v6| ports.iter().any(|led| led.to.iter().any(|to| to.is_ipv6() == v6)));
    forget_where(families, |connection| {
        let asked = connection.asked;
        let is_it = |led: &Led| {
            led.port.is_none_or(|port| port == asked.port())
                && match led.ip {
                    Some(ip) => ip == asked.ip(),
                    None => asked.ip().is_loopback() || here.contains(&asked.ip()),
                }
                && led.to.iter().any(|to| to.is_ipv6() == asked.is_ipv6())
                && !led.to.contains(&connection.answered_by)
        };
        connection.protocol == Protocol::Udp.number() && ports.iter().any(is_it)
    })
}

/// Deletes the UDP flows for which `is_stale` holds, given the address that they were sent to and the one that they lead to.
/// `socket` chooses the network namespace; `families` says whether to look at IPv4, and at IPv6.
pub(crate) fn forget_stale_udp(
    socket: &mut Socket,
    families: [bool; 2],
    is_stale: impl Fn(IpAddr, IpAddr) -> bool,
) -> Result<()> {
    for (family, _) in [libc::AF_INET, libc::AF_INET6]
        .into_iter()
        .zip(families)
        .filter(|(_, any)| *any)
    {
        forget_of(socket, family as u8, |connection| {
            connection.protocol == Protocol::Udp.number()
                && is_stale(connection.asked.ip(), connection.answered_by)
        })?;
    }
    Ok(())
}

/// Deletes the TCP flows that lead to these addresses, and returns both ends of each as its client sees them.
pub(crate) fn forget_tcp_to(
    socket: &mut Socket,
    targets: &BTreeSet<IpAddr>,
) -> Result<BTreeSet<(SocketAddr, SocketAddr)>> {
    let mut ends = BTreeSet::new();
    for v6 in BTreeSet::from_iter(targets.iter().map(IpAddr::is_ipv6)) {
        let family = if v6 { libc::AF_INET6 } else { libc::AF_INET };
        forget_of(socket, family as u8, |flow| {
            let is_meant = flow.protocol == Protocol::Tcp.number() && targets.contains(&flow.answered_by);
            ends.extend(is_meant.then_some((flow.client, flow.asked)));
            is_meant
        })?;
    }
    Ok(ends)
}

/// A connection as the kernel remembers it.
struct Connection {
    protocol: u8,
    client: SocketAddr,
    /// What its first packet was sent to.
    asked: SocketAddr,
    /// Where rules led it, or the same.
    answered_by: IpAddr,
}

impl Connection {
    fn of(entry: &Message) -> Option<Connection> {
        let attributes = entry.attributes(HEAD_BYTES);
        let (original, reply) = (
            attributes.nested(TUPLE_ORIGINAL)?,
            attributes.nested(TUPLE_REPLY)?,
        );
        let protocol = original.nested(TUPLE_PROTOCOL)?;
        // Control messages have no ports.
        let port = |kind| {
            let port = protocol.get(kind).and_then(|port| port.try_into().ok());
            port.map_or(0, u16::from_be_bytes)
        };
        Some(Connection {
            protocol: *protocol.get(PROTOCOL_NUMBER)?.first()?,
            client: SocketAddr::new(address(original, IP_SOURCE, IP6_SOURCE)?, port(PORT_SOURCE)),
            asked: SocketAddr::new(address(original, IP_TARGET, IP6_TARGET)?, port(PORT_TARGET)),
            answered_by: address(reply, IP_SOURCE, IP6_SOURCE)?,
        })
    }
}

fn address(tuple: Attributes<'_>, v4: u16, v6: u16) -> Option<IpAddr> {
    let ip = tuple.nested(TUPLE_IP)?;
    match ip.get(v4) {
        Some(octets) => Some(<[u8; 4]>::try_from(octets).ok()?.into()),
        None => Some(<[u8; 16]>::try_from(ip.get(v6)?).ok()?.into()),
    }
}

/// `families`: whether any of IPv4, of IPv6, is meant.
fn forget_where(families: [bool; 2], meant: impl Fn(&Connection) -> bool) -> Result<usize> {
    let mut count = 0;
    for (family, any) in [libc::AF_INET, libc::AF_INET6].into_iter().zip(families) {
        if any {
            count += forget_of(&mut Socket::open(Family::Netfilter)?, family as u8, &meant)?;
        }
    }
    Ok(count)
}

fn forget_of(socket: &mut Socket, family: u8, mut meant: impl FnMut(&Connection) -> bool) -> Result<usize> {
    let head = [family, 0, 0, 0];
    let build = |request: &mut Request| {
        request.begin(GET, 0, &head);
    };
    let entries = socket.dump(build, "list tracked connections")?;
    let chosen: Vec<&Message> = entries
        .iter()
        .filter(|entry| Connection::of(entry).is_some_and(|connection| meant(&connection)))
        .collect();
    for part in chosen.chunks(DELETES_PER_REQUEST) {
        let mut request = Request::new();
        for entry in part {
            let attributes = entry.attributes(HEAD_BYTES);
            request.begin(DELETE, 0, &head);
            // The client may have used its port again since the listing. That connection has the same original tuple, and often
            // the same id, which hashes the entry's place in memory. Only its reply tuple tells it apart.
            for kind in [TUPLE_REPLY, ID, ZONE] {
                if let Some(value) = attributes.get(kind) {
                    let nested = if kind == TUPLE_REPLY { 0x8000 } else { 0 };
                    request.put(kind | nested, value);
                }
            }
        }
        match socket.exchange(&mut request, |_| "delete a conntrack entry".into()) {
            // One that ended by itself meanwhile.
            Err(e) if e.is_not_found() => {}
            other => drop(other?),
        }
    }
    Ok(chosen.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Netns;

    const FAMILY: u8 = libc::AF_INET as u8;

    /// Replaces the connection from one port of a client by one that the task at 10.0.0.`task` answers.
    fn connect(socket: &mut Socket, task: u8) {
        const NEW: u16 = 1 << 8;
        const TIMEOUT: u16 = 7;
        let (client, node, task) = ((1, 40000u16), (2, 8080), (task, 80));
        let mut request = Request::new();
        request.begin(DELETE, 0, &[FAMILY, 0, 0, 0]);
        request.begin(NEW, libc::NLM_F_CREATE as u16, &[FAMILY, 0, 0, 0]);
        for (kind, from, to) in [(TUPLE_ORIGINAL, client, node), (TUPLE_REPLY, task, client)] {
            request.nest(kind, |tuple| {
                tuple.nest(TUPLE_IP, |ip| {
                    ip.put(IP_SOURCE, &[10, 0, 0, from.0])
                        .put(IP_TARGET, &[10, 0, 0, to.0]);
                });
                tuple.nest(TUPLE_PROTOCOL, |protocol| {
                    protocol
                        .put_u8(PROTOCOL_NUMBER, Protocol::Tcp.number())
                        .put(PORT_SOURCE, &from.1.to_be_bytes())
                        .put(PORT_TARGET, &to.1.to_be_bytes());
                });
            });
        }
        request.put_u32_be(TIMEOUT, 60);
        socket.exchange(&mut request, |_| "connect".into()).unwrap();
    }

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn a_new_connection_from_the_port_of_a_forgotten_one_stays() {
        let test = || {
            let [mut daemon, mut client] = [(); 2].map(|()| Socket::open_here(Family::Netfilter).unwrap());
            // Whether the id repeats is up to the kernel's allocator.
            for _ in 0..10 {
                connect(&mut client, 3);
                let reconnect = |_: &Connection| {
                    connect(&mut client, 4);
                    true
                };
                assert_eq!(forget_of(&mut daemon, FAMILY, reconnect).unwrap(), 1);
                assert_eq!(forget_of(&mut daemon, FAMILY, |_| true).unwrap(), 1);
                assert_eq!(forget_of(&mut daemon, FAMILY, |_| true).unwrap(), 0);
            }
        };
        Netns::create().unwrap().run(test).unwrap();
    }
}
