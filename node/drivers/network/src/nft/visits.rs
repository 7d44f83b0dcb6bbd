//! Dynamic sets in which the kernel records IPv4 connections, to find visitors that are not served.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use ipnet::Ipv4Net;
use shoal_node_core_network::visits::Ages;

use super::elements::{
    self, SET_FLAGS, SET_ID, SET_KEY_LENGTH, SET_KEY_TYPE, SET_NAME, SET_TABLE, TYPE_ADDRESS, TYPE_PORT,
};
use super::message::{Kind, begin};
use crate::error::Result;
use crate::expression::{DATA_VALUE, Expressions};
use crate::links::CONTAINERS_GROUP;
use crate::netlink::{Request, Socket};

pub(super) struct Set {
    name: &'static str,
    has_port: bool,
    size: u32,
    seconds: u64,
}

/// Clients that arrived by another interface than their replies would take.
pub(super) const STRAYS: Set = Set {
    name: "strays",
    has_port: false,
    size: 256,
    seconds: 300,
};
/// The containers behind published TCP ports, by their last SYN.
pub(super) const TRIED: Set = Set {
    name: "tried",
    has_port: true,
    size: 4096,
    seconds: 60,
};
/// The same by their last SYN-ACK, or else their first SYN.
pub(super) const ACCEPTED: Set = Set {
    name: "accepted",
    has_port: true,
    size: 4096,
    seconds: 3600,
};

/// Public addresses would fill the set on a host with asymmetric routes.
const PRIVATE: [Ipv4Net; 3] = [
    Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 16, 0, 0), 12),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 0, 0), 16),
];

pub(super) fn add_sets(request: &mut Request, table: &str) {
    const SET_DESCRIPTION: u16 = 9;
    const DESCRIPTION_SIZE: u16 = 1;
    const SET_TIMEOUT: u16 = 11;
    for (id, set) in (elements::MAPS.len() as u32 + 1..).zip([STRAYS, TRIED, ACCEPTED]) {
        let (kind, bytes) = match set.has_port {
            true => (TYPE_ADDRESS << 6 | TYPE_PORT, 8),
            false => (TYPE_ADDRESS, 4),
        };
        begin(request, Kind::NewSet, libc::NLM_F_CREATE as u16);
        request
            .put_text(SET_TABLE, table)
            .put_text(SET_NAME, set.name)
            .put_u32_be(SET_FLAGS, (libc::NFT_SET_TIMEOUT | libc::NFT_SET_EVAL) as u32)
            .put_u32_be(SET_KEY_TYPE, kind)
            .put_u32_be(SET_KEY_LENGTH, bytes)
            .put_u32_be(SET_ID, id)
            .put(SET_TIMEOUT, &(set.seconds * 1000).to_be_bytes())
            .nest(SET_DESCRIPTION, |description| {
                description.put_u32_be(DESCRIPTION_SIZE, set.size);
            });
    }
}

/// For a NAT chain, which sees only the first packet of a connection.
pub(super) fn stray_rules() -> [(String, Expressions); 3] {
    PRIVATE.map(|range| {
        let rule = Expressions::new()
            .source_in(range.into())
            .arrives_not_by_group(CONTAINERS_GROUP)
            .reverse_path_differs()
            .target_local()
            .record_source(STRAYS.name, false);
        (format!("record strays of {range}"), rule)
    })
}

/// For a forward chain after the firewalls, so that clients that are refused on purpose do not count.
pub(super) fn handshake_rules() -> [(String, Expressions); 2] {
    let handshake = |is_reply| Expressions::new().family(false).handshake(is_reply).redirected();
    let attempt = handshake(false)
        .record_target(ACCEPTED.name, false)
        .record_target(TRIED.name, true);
    let reply = handshake(true).record_source(ACCEPTED.name, true);
    [
        ("record attempts".into(), attempt),
        ("record replies".into(), reply),
    ]
}

/// The port is 0 in a set without ports.
pub(super) fn read(socket: &mut Socket, table: &str, set: &Set) -> Result<Ages> {
    const ELEMENT_EXPIRATION: u16 = 5;
    let found = elements::list(socket, table, set.name, |element| {
        let (address, rest) = element
            .nested(elements::ELEMENT_KEY)?
            .get(DATA_VALUE)?
            .split_first_chunk::<4>()?;
        let port = rest.first_chunk::<2>().copied().map_or(0, u16::from_be_bytes);
        let left = u64::from_be_bytes(element.get(ELEMENT_EXPIRATION)?.try_into().ok()?);
        let age = Duration::from_millis((set.seconds * 1000).saturating_sub(left));
        Some((SocketAddrV4::new((*address).into(), port), age))
    })?;
    Ok(BTreeMap::from_iter(found.unwrap_or_default()))
}
