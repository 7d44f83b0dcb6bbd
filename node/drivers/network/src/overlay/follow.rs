//! Who keeps sending datagrams to a published port follows the service to its new tasks.
//!
//! Flows from a container to a service's address follow too. To list a namespace's flows the kernel walks those of all namespaces,
//! so that is done only in containers that have sent UDP to a service: a counter in their table shows it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use shoal_node_core_host::netplan::Protocol;
use shoal_node_core_host::overlay::{Target, Vip};

use super::ruleset::{CONTAINER_TABLE, IDLE_CHAIN};
use crate::conntrack::{Led, forget_led_elsewhere, forget_stale_udp};
use crate::error::Result;
use crate::expression;
use crate::netlink::Socket;
use crate::nft::{ChainName, FAMILY_INET};

/// In the calling thread's network namespace, once its rules lead there. What fails here costs a sender its answers until it
/// pauses, and nothing else.
pub(super) fn to_targets<'b>(leads: impl Iterator<Item = (&'b Vip, &'b BTreeSet<Target>)>) {
    let led = leads.filter_map(|(vip, targets)| match *vip {
        Vip::Port(protocol, port) | Vip::Port6(protocol, port) if protocol == Protocol::Udp.number() => {
            Some(Led {
                ip: None,
                port: Some(port),
                to: targets.iter().map(|target| target.address).collect(),
            })
        }
        _ => None,
    });
    let _ = forget_led_elsewhere(&led.collect::<Vec<_>>());
}

/// Whether the container of this socket has sent UDP to a service's address since its table was written. A table of an older
/// version has no counter; once it is rewritten, the next datagram of an existing flow is counted.
pub(super) fn has_sent_udp(socket: &mut Socket) -> Result<bool> {
    const PACKETS: u16 = 2;
    let chain = ChainName {
        family: FAMILY_INET,
        table: CONTAINER_TABLE,
        chain: IDLE_CHAIN,
    };
    let rules = chain.rules(socket)?;
    let counter = rules
        .iter()
        .flat_map(expression::of_rule)
        .find(|(name, _)| *name == "counter");
    Ok(counter.is_some_and(|(_, data)| data.get(PACKETS) != Some(&[0; 8])))
}

/// Deletes a container's UDP flows to these addresses that lead to none of their targets. The next datagram gets a new task.
pub(super) fn in_container<'b>(
    socket: &mut Socket,
    leads: impl Iterator<Item = (&'b Vip, Option<&'b BTreeSet<Target>>)>,
) -> Result<()> {
    let by_address = leads.filter_map(|(vip, targets)| match vip {
        Vip::Address(address) => Some((*address, targets)),
        _ => None,
    });
    let leads: BTreeMap<IpAddr, _> = by_address.collect();
    let families = [false, true].map(|v6| leads.keys().any(|address| address.is_ipv6() == v6));
    forget_stale_udp(socket, families, |service, address| {
        let is_target = |targets: &BTreeSet<Target>| targets.contains(&Target { address, port: 0 });
        leads
            .get(&service)
            .is_some_and(|targets| !targets.is_some_and(is_target))
    })
}
