//! The nftables rules of cluster networks: one table on the host for published ports, one in each container for services'
//! addresses.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use shoal_node_core_network::netplan::Protocol;
use shoal_node_core_network::overlay::host_ports::Kept;
use shoal_node_core_network::overlay::{Balance, Ingress, Vip};
use shoal_node_core_network::private::PrivatePorts;

use super::maps::{Counts, Keys, balance_sets, idle_name, table_name};
use crate::expression::{Direction, Expressions, Verdict};
use crate::nft::private;

pub(crate) const PREROUTING: u32 = 0;
pub(super) const INPUT: u32 = 1;
pub(crate) const FORWARD: u32 = 2;
pub(crate) const OUTPUT: u32 = 3;
pub(super) const POSTROUTING: u32 = 4;
/// Before the host's own table sends published ports of containers on.
pub(crate) const BEFORE_DNAT: i32 = -101;
const BEFORE_FILTER: i32 = -10;
pub(super) const RAW: i32 = -300;
pub(crate) const MANGLE: i32 = -150;
pub(super) const SOURCE_NAT: i32 = 100;

/// Each node's address with the ingress address by which its own tasks are reached.
const OWN_TASKS: &str = "own-tasks";

pub(super) const TYPE_INTEGER: u32 = 4;
pub(super) const TYPE_ADDRESS: u32 = 7;
pub(super) const TYPE_ETHER: u32 = 9;
const TYPE_MARK: u32 = 19;
pub(super) const TYPE_INTERFACE: u32 = 20;

const TCP: u8 = 6;
const UDP: u8 = 17;
/// The control protocols' message of a shorter way.
const REDIRECT: u8 = 5;
const REDIRECT6: u8 = 137;

pub(super) fn host_table(sid: &str) -> String {
    format!("shoal-{sid}-ingress")
}

pub(super) const CONTAINER_TABLE: &str = "shoal-services";
pub(super) const IDLE_CHAIN: &str = "idle";

/// A set, or with a data type a map.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Set {
    pub key_type: u32,
    pub key_bytes: u32,
    pub data: Option<(u32, u32)>,
    pub elements: BTreeMap<Vec<u8>, Vec<u8>>,
}

pub(crate) struct Chain {
    pub name: Cow<'static, str>,
    pub kind: &'static str,
    pub hook: u32,
    pub priority: i32,
    /// Of the family `netdev`: the interfaces whose packets it sees, with their numbers.
    pub devices: BTreeMap<String, u32>,
    pub rules: Vec<Vec<u8>>,
}

impl Chain {
    pub fn new(
        name: impl Into<Cow<'static, str>>,
        kind: &'static str,
        (hook, priority): (u32, i32),
        rules: Vec<Vec<u8>>,
    ) -> Chain {
        Chain {
            name: name.into(),
            kind,
            hook,
            priority,
            devices: BTreeMap::new(),
            rules,
        }
    }
}

#[derive(Default)]
pub(crate) struct Ruleset {
    pub sets: BTreeMap<String, Set>,
    pub chains: Vec<Chain>,
}

/// Published ports, where they lead (`balance`), and how answers find back.
pub(super) fn ingress(
    ingress: &Ingress,
    balance: &Balance,
    counts: &Counts,
    kept: &BTreeSet<Kept>,
    private_ports: &PrivatePorts,
) -> Ruleset {
    let bridge = &ingress.bridge;
    let mut sets = balance_sets(balance, counts, Keys::Ports, false);
    if ingress.address6.is_some() {
        sets.extend(balance_sets(balance, counts, Keys::Ports, true));
    }
    let families: &[bool] = match ingress.address6 {
        Some(_) => &[false, true],
        None => &[false],
    };
    let peers = ingress.peers.values();
    sets.insert(
        "peers".into(),
        Set {
            key_type: TYPE_ETHER,
            key_bytes: 6,
            data: Some((TYPE_MARK, 4)),
            elements: peers
                .map(|p| (p.mac.to_vec(), p.mark.to_ne_bytes().to_vec()))
                .collect(),
        },
    );
    sets.insert(
        "zones".into(),
        Set {
            key_type: TYPE_ETHER,
            key_bytes: 6,
            data: Some((TYPE_INTEGER, 2)),
            elements: ingress
                .peers
                .values()
                .map(|p| (p.mac.to_vec(), (p.mark as u16).to_ne_bytes().to_vec()))
                .collect(),
        },
    );
    sets.insert(
        OWN_TASKS.into(),
        Set {
            key_type: TYPE_ADDRESS << 6 | TYPE_ADDRESS,
            key_bytes: 8,
            data: None,
            elements: ingress
                .peers
                .iter()
                .map(|(attachment, peer)| ([peer.addr.octets(), attachment.octets()].concat(), Vec::new()))
                .collect(),
        },
    );
    let new = Expressions::new;
    // The way is looked up once for each connection, not for each rule.
    let others = || new().target_elsewhere().verdict(Verdict::Accept).finish();
    let redirect = || {
        let tables = families
            .iter()
            .flat_map(|v6| counts.walk(*v6).map(move |n| (n, *v6)));
        tables.map(|(count, v6)| new().balance_port(&table_name(count, v6), count, v6).finish())
    };
    let mut published = vec![others()];
    published.extend(kept.iter().map(leave_to_host));
    if ingress.address6.is_some() {
        published.extend(unforwardable(ingress, balance));
    }
    published.extend(redirect());
    let mut arriving = published.clone();
    if *crate::wsl::MAY_BE_MIRRORED {
        arriving.insert(0, new().source_loopback().verdict(Verdict::Accept).finish());
    }
    let mut restricted = Vec::from_iter(
        private::rules(private_ports)
            .into_iter()
            .map(|(_, rule)| rule.finish()),
    );
    if !restricted.is_empty() {
        restricted.splice(..0, kept.iter().map(leave_to_host));
    }
    let mut chains = vec![
        Chain::new(private::CHAIN, "nat", (PREROUTING, private::PRIORITY), restricted),
        // A client may have two connections from one port, to two nodes, that lead to one task: for the task they would be
        // one. Connections are told apart by the node that they came in by, and the second one gets another port.
        Chain::new(
            "apart",
            "filter",
            (PREROUTING, RAW),
            vec![new().arrives_by(bridge).set_apart_by_sender("zones").finish()],
        ),
        Chain::new(
            "marks",
            "filter",
            (PREROUTING, MANGLE),
            vec![
                new()
                    .arrives_by(bridge)
                    .direction(Direction::Original)
                    .mark_connection_by_sender("peers")
                    .finish(),
                new()
                    .arrives_by(bridge)
                    .direction(Direction::Reply)
                    .mark_as_connection()
                    .finish(),
            ],
        ),
        Chain::new("published", "nat", (PREROUTING, BEFORE_DNAT), arriving),
        Chain::new("published-here", "nat", (OUTPUT, BEFORE_DNAT), published),
        // Tasks reach nothing of the host and nothing beyond it over the ingress network, and nobody reaches a task over it
        // but by a published port.
        Chain::new(
            "forward",
            "filter",
            (FORWARD, BEFORE_FILTER),
            vec![
                new()
                    .arrives_not_by(bridge)
                    .leaves_by(bridge)
                    .not_redirected()
                    .verdict(Verdict::Drop)
                    .finish(),
                new()
                    .arrives_by(bridge)
                    .leaves_not_by(bridge)
                    .direction(Direction::Original)
                    .verdict(Verdict::Drop)
                    .finish(),
                // Other nodes may open connections to tasks, and tasks may not.
                new()
                    .arrives_by(bridge)
                    .direction(Direction::Original)
                    .mark_connection_by_sender("peers")
                    .verdict(Verdict::Accept)
                    .finish(),
                new()
                    .arrives_by(bridge)
                    .direction(Direction::Original)
                    .not_redirected()
                    .verdict(Verdict::Drop)
                    .finish(),
            ],
        ),
        Chain::new(
            "input",
            "filter",
            (INPUT, BEFORE_FILTER),
            input(bridge, families, kept),
        ),
        Chain::new(
            "output",
            "filter",
            (OUTPUT, BEFORE_FILTER),
            // A task's node forwards on the interface that packets came in by, on purpose.
            redirects(bridge, families),
        ),
        Chain::new(
            "from-loopback",
            "nat",
            (POSTROUTING, SOURCE_NAT),
            vec![
                new().leaves_by(bridge).source_loopback().masquerade().finish(),
                // A node that asks here and has the task itself would get its own address back from outside, which no
                // kernel takes. Nodes of 0.4.0 and those in a user namespace lack the rules of `hairpin`.
                new()
                    .leaves_by(bridge)
                    .source_and_next_in_set(OWN_TASKS)
                    .masquerade()
                    .finish(),
            ],
        ),
    ];
    // Recent kernels let no user namespace rewrite packets.
    if !shoal_node_os::userns::is_inside() {
        chains.extend(super::hairpin::chains(bridge, families));
    }
    Ruleset { sets, chains }
}

fn leave_to_host(kept: &Kept) -> Vec<u8> {
    let (protocol, port) = kept.port;
    let rule = Expressions::new()
        .target_in(kept.addresses)
        .target_port(protocol, port);
    rule.verdict(Verdict::Accept).finish()
}

/// Leaves to the port's own socket what the kernel cannot forward: traffic to `::1` and from link-local addresses.
fn unforwardable(ingress: &Ingress, balance: &Balance) -> Vec<Vec<u8>> {
    let link_local = || Expressions::new().source_link_local();
    // Through that socket, the PROXY header would name a neighbour as 127.0.0.1.
    let relayed = ingress.relayed.keys().filter_map(|vip| {
        let Vip::Port6(TCP, port) = *vip else { return None };
        let relay = balance.get(vip)?.first()?;
        Some(
            link_local()
                .target_port(Protocol::Tcp, port)
                .redirect_to(relay.address, relay.port),
        )
    });
    let proxied =
        [link_local(), Expressions::new().target_is_loopback6()].map(|rule| rule.verdict(Verdict::Accept));
    relayed.chain(proxied).map(Expressions::finish).collect()
}

/// Nothing of the host is reached over the ingress network; a port that leads nowhere at the moment says so at once.
fn input(bridge: &str, families: &[bool], kept: &BTreeSet<Kept>) -> Vec<Vec<u8>> {
    let new = Expressions::new;
    let over = new()
        .arrives_by(bridge)
        .direction(Direction::Original)
        .verdict(Verdict::Drop);
    let mut rules = vec![over.finish()];
    rules.extend(kept.iter().map(leave_to_host));
    for v6 in families {
        let idle = || new().port_in_set(idle_name(*v6), *v6).target_local();
        rules.push(idle().protocol(TCP).refuse(true).finish());
        rules.push(idle().refuse(false).finish());
    }
    rules
}

/// Nobody is told of a shorter way.
fn redirects(bridge: &str, families: &[bool]) -> Vec<Vec<u8>> {
    let rule = |v6: &bool| {
        let redirect = if *v6 { REDIRECT6 } else { REDIRECT };
        Expressions::new()
            .leaves_by(bridge)
            .control_message(*v6, redirect)
            .verdict(Verdict::Drop)
            .finish()
    };
    families.iter().map(rule).collect()
}

/// Services' addresses, in a container.
pub(super) fn services(balance: &Balance, counts: &Counts) -> Ruleset {
    let mut sets = BTreeMap::new();
    // Most packets end at this rule, without a lookup.
    let connected = Expressions::new().protocol(TCP).established();
    let (mut lead, mut idle) = (Vec::new(), vec![connected.verdict(Verdict::Accept).finish()]);
    for v6 in [false, true] {
        sets.extend(balance_sets(balance, counts, Keys::Addresses, v6));
        lead.extend(counts.walk(v6).map(|count| {
            Expressions::new()
                .balance_address(&table_name(count, v6), count, v6)
                .finish()
        }));
        let nowhere = || Expressions::new().target_in_set(idle_name(v6), v6);
        idle.push(nowhere().protocol(TCP).refuse(true).finish());
        idle.push(nowhere().refuse(false).finish());
    }
    // Counts UDP to services; queries to the resolver are redirected too, but on loopback. See `follow`.
    let udp = Expressions::new().protocol(UDP).redirected();
    idle.push(udp.leaves_not_by("lo").count().finish());
    let chains = vec![
        Chain::new("services", "nat", (OUTPUT, BEFORE_DNAT), lead),
        Chain::new(IDLE_CHAIN, "filter", (OUTPUT, BEFORE_FILTER), idle),
    ];
    Ruleset { sets, chains }
}
