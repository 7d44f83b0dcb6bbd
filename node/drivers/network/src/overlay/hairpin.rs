//! Connections of this node that another node sends back to a task here.
//!
//! The other node cannot tell them from a visitor's, since it does not know all of this node's addresses. The kernel would
//! drop an IPv4 request from its own address, and would deliver a reply locally, although only the other node can translate
//! it. So the address is replaced while the packet is routed, and then restored from its connection.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::routes::PROTOCOL;
use super::ruleset::{Chain, FORWARD, PREROUTING, RAW};
use crate::expression::{Direction, Expressions};

/// Reserved addresses, which no host has.
const PLACEHOLDER: IpAddr = IpAddr::V4(Ipv4Addr::new(240, 0, 0, 1));
const PLACEHOLDER6: IpAddr = IpAddr::V6(Ipv6Addr::new(0x100, 0, 0, 0, 0, 0, 0, 1));
/// NAT may write a reply's target too.
const AFTER_DNAT: i32 = -99;

pub(super) fn chains(bridge: &str, families: &[bool]) -> [Chain; 2] {
    let (mut hide, mut restore) = (Vec::new(), Vec::new());
    let new = Expressions::new;
    let by_peer = |direction, v6| {
        new()
            .arrives_by(bridge)
            .connection_mark_begins([PROTOCOL, 0])
            .direction(direction)
            .family(v6)
    };
    let request = by_peer(Direction::Original, false).source_local();
    hide.push(request.set_source(PLACEHOLDER).finish());
    let request = new().source_in(PLACEHOLDER.into()).arrives_by(bridge);
    restore.push(
        request
            .direction(Direction::Original)
            .restore_source(false)
            .finish(),
    );
    for &v6 in families {
        let placeholder = if v6 { PLACEHOLDER6 } else { PLACEHOLDER };
        let reply = by_peer(Direction::Reply, v6).target_local();
        hide.push(reply.set_target(placeholder).finish());
        let reply = new().target_in(placeholder.into()).arrives_by(bridge);
        restore.push(reply.direction(Direction::Reply).restore_target(v6).finish());
    }
    [
        Chain::new("hairpin", "filter", (PREROUTING, AFTER_DNAT), hide),
        // Early, so that firewalls see the real address.
        Chain::new("hairpin-restore", "filter", (FORWARD, RAW), restore),
    ]
}
