//! The nftables table that drops VXLAN packets: those of strangers and fenced tasks, and those that bypass the tunnel.

use std::net::Ipv4Addr;

use shoal_node_core_network::netplan::Protocol;
use shoal_node_core_network::overlay::{Fenced, OverlayPlan, Tunnel};

use super::ruleset::{
    BEFORE_DNAT, Chain, FORWARD, INPUT, OUTPUT, POSTROUTING, PREROUTING, RAW, Ruleset, SOURCE_NAT, Set,
    TYPE_ADDRESS, TYPE_INTEGER,
};
use crate::expression::{Expressions, Verdict};

/// Before connections are looked at, and before everybody's filters.
const FIRST: i32 = -310;

pub(super) fn table(sid: &str) -> String {
    format!("shoal-{sid}-sealed")
}

/// The VXLAN packets to drop, on a host with cluster networks. `behind_nat` is the node's address, if no interface of the host has it.
pub(super) fn rules(plan: &OverlayPlan, behind_nat: Option<Ipv4Addr>) -> Option<Ruleset> {
    let mut rules = only_from_members(plan)?;
    if let Some(tunnel) = &plan.tunnel {
        let Ruleset { sets, chains } = only_by_tunnel(tunnel);
        rules.sets.extend(sets);
        rules.chains.extend(chains);
        rules.chains.extend(
            behind_nat
                .into_iter()
                .flat_map(|own| translate_in_tunnel(tunnel, own)),
        );
    }
    let drop = |task: &Fenced| {
        Expressions::new()
            .source_in(std::net::IpAddr::V4(task.node).into())
            .target_port(Protocol::Udp, task.port)
            .vxlan_from(task.vni, task.address)
            .verdict(Verdict::Drop)
            .finish()
    };
    if !plan.fenced.is_empty() {
        let chain = Chain::new(
            "fenced",
            "filter",
            (INPUT, FIRST),
            plan.fenced.iter().map(drop).collect(),
        );
        rules.chains.push(chain);
    }
    Some(rules)
}

/// Only nodes send frames into the cluster's networks. Other VXLAN ids may belong to another program, or to the beacon: that leads to
/// no container, and a host whose daemon is stopped must still reply to the probes of nodes that have joined since.
fn only_from_members(plan: &OverlayPlan) -> Option<Ruleset> {
    const MEMBERS: &str = "members";
    const NETWORKS: &str = "networks";
    let port = plan.segments.values().next()?.port;
    let members = Set {
        key_type: TYPE_ADDRESS,
        key_bytes: 4,
        data: None,
        elements: plan
            .members
            .iter()
            .map(|node| (node.octets().to_vec(), Vec::new()))
            .collect(),
    };
    let networks = vni_set(plan.segments.values().map(|segment| segment.vni));
    let foreign = || {
        Expressions::new()
            .target_port(Protocol::Udp, port)
            .source_not_in_set(MEMBERS)
    };
    let arriving = foreign().vxlan_in_set(NETWORKS);
    // Masquerading would give a container's packets this node's address.
    let forwarded = foreign().target_in_set(MEMBERS, false);
    let chain = |name: &'static str, hook, rule: Expressions| {
        Chain::new(
            name,
            "filter",
            (hook, FIRST),
            vec![rule.verdict(Verdict::Drop).finish()],
        )
    };
    Some(Ruleset {
        sets: [(MEMBERS.to_owned(), members), (NETWORKS.to_owned(), networks)].into(),
        chains: vec![
            chain("from-members", INPUT, arriving),
            chain("to-members", FORWARD, forwarded),
        ],
    })
}

fn vni_set(vnis: impl Iterator<Item = u32>) -> Set {
    Set {
        key_type: TYPE_INTEGER,
        key_bytes: 3,
        data: None,
        elements: vnis
            .map(|vni| (vni.to_be_bytes()[1..].to_vec(), Vec::new()))
            .collect(),
    }
}

/// The provider's NAT does not see packets inside the tunnel, and peers accept only the node's public address there.
fn translate_in_tunnel(tunnel: &Tunnel, own: Ipv4Addr) -> [Chain; 3] {
    let vxlan = || {
        Expressions::new()
            .family(false)
            .target_port(Protocol::Udp, tunnel.vxlan_port)
    };
    let arriving = vxlan()
        .arrives_by(&tunnel.link)
        .redirect_to_address(super::tunnel::DUMMY.into());
    let leaving = vxlan().leaves_by(&tunnel.link).leave_as(own.into());
    // A flow that began unencrypted has the same addresses and ports, and would stay untranslated. No peer has this zone.
    let apart = vxlan().leaves_by(&tunnel.link).set_zone(u16::MAX);
    [
        Chain::new("apart", "filter", (OUTPUT, RAW), vec![apart.finish()]),
        Chain::new(
            "from-public",
            "nat",
            (POSTROUTING, SOURCE_NAT),
            vec![leaving.finish()],
        ),
        Chain::new(
            "to-public",
            "nat",
            (PREROUTING, BEFORE_DNAT),
            vec![arriving.finish()],
        ),
    ]
}

/// Frames of encrypted networks come by the tunnel and leave by it, or not at all.
///
/// Both chains see whole packets: what arrives in fragments was put together before the first, and what leaves is taken
/// apart after the second.
fn only_by_tunnel(tunnel: &Tunnel) -> Ruleset {
    const SEALED: &str = "sealed";
    let set = vni_set(tunnel.vnis.iter().copied());
    let drop = |way: Expressions| {
        way.target_port(Protocol::Udp, tunnel.vxlan_port)
            .vxlan_in_set(SEALED)
            .verdict(Verdict::Drop)
            .finish()
    };
    let chain = |name: &'static str, hook, way| Chain::new(name, "filter", (hook, FIRST), vec![drop(way)]);
    let new = Expressions::new;
    Ruleset {
        sets: [(SEALED.to_owned(), set)].into(),
        chains: vec![
            chain("arriving", INPUT, new().arrives_not_by(&tunnel.link)),
            chain("leaving", OUTPUT, new().leaves_not_by(&tunnel.link)),
        ],
    }
}
