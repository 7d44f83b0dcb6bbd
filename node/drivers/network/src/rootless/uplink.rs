//! The TAP interface that pasta serves, and the way back for connections that the relay opens with a client's address.
//!
//! The interface is persistent, so its routes and rules outlast pasta. Its addresses are not the host's, which containers
//! can therefore reach.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use shoal_node_core_network::netplan::any_address;

use crate::error::{Error, Result};
use crate::expression::{Direction, Expressions, Verdict};
use crate::links::{self, UP, link_head, used};
use crate::netlink::{Family, Request, Socket};
use crate::netns::in_engine;
use crate::overlay::ruleset::{BEFORE_DNAT, Chain, FORWARD, MANGLE, OUTPUT, PREROUTING, Ruleset};
use crate::overlay::table::{FAMILY_NETDEV, Tables};
use crate::overlay::{family, has_six, routes};
use crate::tun;

pub const NAME: &str = "tap0";
/// Set on the relay's sockets that have a client's address.
pub const RELAY_MARK: u32 = 0x5b00_0001;
/// Of their connections and replies. Also the number of the routing table that delivers everything locally.
const REPLY_MARK: u32 = 0x5b00_0002;
/// Of connections to [`GATEWAY`].
const GATEWAY_MARK: u32 = 0x5b00_0003;
/// From the range that RFC 7335 reserves for use within a host.
pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 6);
/// Also `host-gateway`: connections to it are redirected to the host's current address.
pub const GATEWAY: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 5);
const ADDRESS6: Ipv6Addr = Ipv6Addr::new(0xfd73, 0x686f, 0x616c, 0, 0, 0, 0, 2);
const GATEWAY6: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1);
/// pasta's maximum. It does not reassemble fragments.
const MTU: u32 = 65520;
const LOOPBACK_INDEX: u32 = 1;
const TABLE: &str = "shoal-uplink";
const CREATE: u16 = (libc::NLM_F_CREATE | libc::NLM_F_EXCL) as u16;

pub fn address(v6: bool) -> IpAddr {
    if v6 { ADDRESS6.into() } else { ADDRESS.into() }
}

/// The address and the gateway for each family that the kernel has.
pub fn addresses() -> impl Iterator<Item = (IpNet, IpAddr)> {
    let v6 = has_six().then(|| (IpNet::new_assert(address(true), 128), IpAddr::V6(GATEWAY6)));
    std::iter::once((IpNet::new_assert(address(false), 30), IpAddr::V4(GATEWAY))).chain(v6)
}

/// The address from which the host reaches other networks. Connecting a UDP socket sends nothing.
pub fn host_address() -> Option<IpAddr> {
    let socket = std::net::UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    let by_route = socket.connect((GATEWAY, 9)).and_then(|()| socket.local_addr());
    by_route
        .map(|local| local.ip())
        .ok()
        .filter(|ip| !ip.is_loopback())
        .or_else(|| {
            let all = used::addresses(&mut Socket::open_here(Family::Route).ok()?).ok()?;
            all.into_iter()
                .map(|(_, net)| net.addr())
                .find(|ip| ip.is_ipv4() && !ip.is_loopback())
        })
}

/// Whether pasta has attached to the interface.
pub fn is_connected() -> Result<bool> {
    let link = links::link(&mut Socket::open(Family::Route)?, NAME)?;
    Ok(link
        .and_then(|link| link.u32(8))
        .is_some_and(|flags| flags & libc::IFF_LOWER_UP as u32 != 0))
}

/// Creates the interface and its routes, where they are missing.
pub fn configure() -> Result<()> {
    in_engine(|| {
        let mut socket = Socket::open(Family::Route)?;
        if links::link(&mut socket, NAME)?.is_none() {
            tun::create_persistent_tap(NAME)?;
        }
        // The relay may open connections faster than TIME_WAIT frees their ports.
        let _ = std::fs::write("/proc/sys/net/ipv4/tcp_tw_reuse", "1");
        let _ = std::fs::write(format!("/proc/sys/net/ipv6/conf/{NAME}/disable_ipv6"), "0");
        let index = index(&mut socket)?;
        let mut send = |what: &str, build: &dyn Fn(&mut Request)| {
            let mut request = Request::new();
            build(&mut request);
            match socket.exchange(&mut request, |_| what.to_owned()) {
                Err(error) if !error.is_exists() => Err(error),
                _ => Ok(()),
            }
        };
        send("bring up the uplink", &|request| {
            request.begin(libc::RTM_NEWLINK, 0, &link_head(LOOPBACK_INDEX, UP, UP));
            request.begin(libc::RTM_NEWLINK, 0, &link_head(index, UP, UP));
            request.put_u32(libc::IFLA_MTU, MTU);
        })?;
        for (address, gateway) in addresses() {
            let v6 = gateway.is_ipv6();
            let added = send("add the uplink's address", &|request| {
                used::add_address(request, index, address, false)
            })
            .and_then(|()| {
                send("add the default route", &|request| {
                    used::add_default_route(request, index, gateway)
                })
            })
            .and_then(|()| {
                send("route replies to the relay", &|request| {
                    deliver_replies(request, v6)
                })
            });
            // IPv6 may be disabled for new namespaces.
            if !v6 {
                added?;
            }
        }
        Ok(())
    })
}

/// Restores the interface and its rules. Does nothing on a node with root.
pub fn repair() -> Result<()> {
    match shoal_node_os::netns::is_detached() {
        true => configure()
            .and_then(|()| write_rules(host_address()))
            .and_then(|()| guard_loopback()),
        false => Ok(()),
    }
}

/// Writes the rules for the relay's replies, and those that redirect [`GATEWAY`] to `host`.
pub fn write_rules(host: Option<IpAddr>) -> Result<()> {
    let for_gateway = Expressions::new()
        .family(false)
        .target_in(IpAddr::V4(GATEWAY).into());
    let rule = match host {
        Some(host) => for_gateway
            .mark_connection_if_marked(0, GATEWAY_MARK)
            .redirect_to_address(host),
        None => for_gateway.verdict(Verdict::Drop),
    }
    .finish();
    let mut ruleset = mark_replies();
    for (name, hook) in [("host-gateway", PREROUTING), ("host-gateway-here", OUTPUT)] {
        ruleset
            .chains
            .push(Chain::new(name, "nat", (hook, BEFORE_DNAT), vec![rule.clone()]));
    }
    // If a bridge's subnet contains the host's address, the bridge would accept these as connections to a published port.
    let stray = Expressions::new()
        .connection_marked(GATEWAY_MARK)
        .direction(Direction::Original)
        .leaves_not_by(NAME)
        .verdict(Verdict::Drop)
        .finish();
    ruleset
        .chains
        .push(Chain::new("host-only", "filter", (FORWARD, MANGLE), vec![stray]));
    Tables::open(TABLE.into())?
        .bring(Some(&ruleset), true, true)
        .map(drop)
}

/// Drops packets for loopback addresses, which Debian 12's pasta would deliver to the host's. Routing never sends any, but a
/// container with `--network host` can write frames itself.
pub fn guard_loopback() -> Result<()> {
    const EGRESS: u32 = 1;
    let nets = [
        IpNet::new_assert(Ipv4Addr::LOCALHOST.into(), 8).trunc(),
        any_address(false).into(),
        // `::`, `::1` and the IPv4-mapped addresses.
        IpNet::new_assert(any_address(true), 80),
    ];
    let rules = nets.map(|net| {
        Expressions::new()
            .frame_target_in(net)
            .verdict(Verdict::Drop)
            .finish()
    });
    let mut chain = Chain::new("no-loopback", "filter", (EGRESS, 0), rules.into());
    chain.devices = [(NAME.to_owned(), index(&mut Socket::open(Family::Route)?)?)].into();
    let ruleset = Ruleset {
        chains: vec![chain],
        ..Ruleset::default()
    };
    Tables::of_family(FAMILY_NETDEV, TABLE.into())?
        .bring(Some(&ruleset), true, true)
        .map(drop)
}

fn index(socket: &mut Socket) -> Result<u32> {
    let index = links::link(socket, NAME)?.and_then(|link| link.u32(4));
    index.ok_or_else(|| Error::Invalid(format!("interface {NAME} was deleted")))
}

/// `ip route add local default dev lo table MARK`, and `ip rule add fwmark MARK table MARK`.
fn deliver_replies(request: &mut Request, v6: bool) {
    let head = |protocol, scope, kind| [family(v6), 0, 0, 0, 0, protocol, scope, kind, 0, 0, 0, 0];
    request.begin(
        libc::RTM_NEWROUTE,
        CREATE,
        &head(libc::RTPROT_BOOT, libc::RT_SCOPE_HOST, libc::RTN_LOCAL),
    );
    request
        .put_u32(libc::RTA_OIF, LOOPBACK_INDEX)
        .put_u32(libc::RTA_TABLE, REPLY_MARK);
    request.begin(libc::RTM_NEWRULE, CREATE, &head(0, 0, routes::TO_TABLE));
    request
        .put_u32(routes::RULE_PRIORITY, 100)
        .put_u32(routes::RULE_FWMARK, REPLY_MARK)
        .put_u32(routes::RULE_TABLE, REPLY_MARK);
}

fn mark_replies() -> Ruleset {
    let request = Expressions::new()
        .mark_connection_if_marked(RELAY_MARK, REPLY_MARK)
        .finish();
    let reply = Expressions::new()
        .connection_marked(REPLY_MARK)
        .direction(Direction::Reply)
        .mark_as_connection()
        .finish();
    Ruleset {
        chains: vec![
            Chain::new("arriving", "filter", (PREROUTING, MANGLE), vec![reply.clone()]),
            Chain::new("leaving", "route", (OUTPUT, MANGLE), vec![request, reply]),
        ],
        ..Ruleset::default()
    }
}
