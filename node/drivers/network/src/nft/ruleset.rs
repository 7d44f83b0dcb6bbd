//! Which chains and rules the table has.
//!
//! ```text
//!   prerouting  raw      what comes over a bridge for 127.0.0.0/8 is dropped: route_localnet would let it in. What comes
//!                        from elsewhere for a container's own address is dropped, whatever is published
//!   prerouting  dstnat   public addresses are kept from private ports
//!   prerouting  dstnat   clients that cannot get a reply are recorded
//!   prerouting  dstnat ┐ for the host itself and in a map of published ports: to the container
//!   output      dstnat ┘
//!   forward     mangle   to and from containers: TCP's segment size is lowered to the routes' MTU
//!   forward     filter   to a bridge: answers, published ports, own bridge; all else is dropped. from a bridge: out.
//!                        between the host's other interfaces: nothing, where forwarding was switched on for containers
//!   forward     last     TCP handshakes of published ports are recorded
//!   postrouting srcnat   from a subnet to elsewhere: the host's address. To a published port of the own bridge, or from
//!                        127.0.0.1: the bridge's address, so that answers come back this way
//! ```

use ipnet::IpNet;
use shoal_node_core_network::netplan::{BridgeRules, Mode, Rules};

use super::elements::MAPS;
use super::private;
use crate::expression::{Expressions, Verdict};
use crate::links::CONTAINERS_GROUP;

#[derive(Debug)]
pub(super) struct Chain {
    pub name: &'static str,
    pub kind: &'static str,
    pub hook: u32,
    pub priority: i32,
}

pub(super) const HOOK_PREROUTING: u32 = 0;
pub(super) const HOOK_FORWARD: u32 = 2;
pub(super) const HOOK_OUTPUT: u32 = 3;
pub(super) const HOOK_POSTROUTING: u32 = 4;

const GUARD: &str = "guard";
const OBSERVE: &str = "observe";
const ARRIVE: &str = "arrive";
const LOCAL: &str = "local";
const CLAMP: &str = "clamp";
const FORWARD: &str = "forward";
const HANDSHAKES: &str = "handshakes";
const LEAVE: &str = "leave";

pub(super) const CHAINS: &[Chain] = &[
    Chain {
        name: GUARD,
        kind: "filter",
        hook: HOOK_PREROUTING,
        priority: -300,
    },
    Chain {
        name: private::CHAIN,
        kind: "nat",
        hook: HOOK_PREROUTING,
        priority: private::PRIORITY,
    },
    // Before the ingress table, whose redirects end the NAT chains.
    Chain {
        name: OBSERVE,
        kind: "nat",
        hook: HOOK_PREROUTING,
        priority: -102,
    },
    Chain {
        name: ARRIVE,
        kind: "nat",
        hook: HOOK_PREROUTING,
        priority: -100,
    },
    Chain {
        name: LOCAL,
        kind: "nat",
        hook: HOOK_OUTPUT,
        priority: -100,
    },
    Chain {
        name: CLAMP,
        kind: "filter",
        hook: HOOK_FORWARD,
        priority: -150,
    },
    Chain {
        name: FORWARD,
        kind: "filter",
        hook: HOOK_FORWARD,
        priority: 0,
    },
    Chain {
        name: HANDSHAKES,
        kind: "filter",
        hook: HOOK_FORWARD,
        priority: 200,
    },
    Chain {
        name: LEAVE,
        kind: "nat",
        hook: HOOK_POSTROUTING,
        priority: 100,
    },
];

/// One rule, ready to send.
#[derive(Debug)]
pub(super) struct Rule {
    pub chain: &'static str,
    /// What it does and a digest of how: what is read back is compared by this.
    pub comment: String,
    pub expressions: Vec<u8>,
}

/// The rules of one bridge. Those of different bridges match different packets, so their order does not matter, with one
/// exception: a packet between two bridges has to meet the rules towards its destination first.
#[derive(Debug, Default)]
pub(super) struct BridgeList {
    /// Go before the `rest` of every bridge.
    pub towards: Vec<Rule>,
    pub rest: Vec<Rule>,
}

/// All rules, in order within each chain.
pub(super) fn rules(wanted: &Rules) -> Vec<Rule> {
    let (mut all, mut rest) = (published(), Vec::new());
    for name in wanted.bridges.keys() {
        let list = of_bridge(wanted, name);
        all.extend(list.towards);
        rest.extend(list.rest);
    }
    all.extend(rest);
    all.extend(between_others(wanted));
    all.extend(private_ports(wanted));
    all
}

pub(super) fn private_ports(wanted: &Rules) -> Vec<Rule> {
    let mut list = List::default();
    for (what, rule) in private::rules(&wanted.private) {
        list.add(private::CHAIN, what, rule);
    }
    list.rules
}

/// The rules that look up published ports and clamp segment sizes. They never change.
pub(super) fn published() -> Vec<Rule> {
    let mut list = List::default();
    // A bridge's MTU may exceed the uplink's, and many networks drop the ICMP errors that would report it. Recent kernels let no
    // user namespace rewrite packets.
    if !shoal_node_os::userns::is_inside() {
        let from = Expressions::new().arrives_by_group(CONTAINERS_GROUP);
        list.add(CLAMP, "MSS from containers".into(), from.clamp_segment_size());
        let to = Expressions::new().leaves_by_group(CONTAINERS_GROUP);
        list.add(CLAMP, "MSS to containers".into(), to.clamp_segment_size());
    }
    for (what, rule) in super::visits::handshake_rules() {
        list.add(HANDSHAKES, what, rule);
    }
    for (what, rule) in super::visits::stray_rules() {
        list.add(OBSERVE, what, rule);
    }
    for chain in [ARRIVE, LOCAL] {
        if chain == ARRIVE {
            // A neighbour that has a route to our loopback is not this host.
            let own = Expressions::new().target_in(loopback()).verdict(Verdict::Accept);
            list.add(chain, "no loopback from elsewhere".into(), own);
        }
        // Asked once for each connection, not for each map.
        let others = Expressions::new().target_elsewhere().verdict(Verdict::Accept);
        list.add(chain, "only for this host".into(), others);
        let link_local = Expressions::new().source_link_local().verdict(Verdict::Accept);
        list.add(chain, "link-local clients use the proxy".into(), link_local);
        for map in &MAPS {
            let way = Expressions::new().family(map.v6);
            // The kernel sends nothing from ::1 over a bridge: whoever asks there is refused at once.
            let way = if map.v6 {
                way.target_is_not_loopback6()
            } else {
                way
            };
            let way = way.redirect_by(map.name, map.by_address, map.v6);
            list.add(chain, map.name.into(), way);
        }
    }
    list.rules
}

/// Returns no rules for a bridge that `wanted` lacks.
pub(super) fn of_bridge(wanted: &Rules, name: &str) -> BridgeList {
    let Some(bridge) = wanted.bridges.get(name) else {
        return BridgeList::default();
    };
    let (mut to, mut rest) = (List::default(), List::default());
    towards(&mut to, name, bridge, wanted);
    guard(&mut rest, name, bridge);
    leave(&mut rest, name, bridge);
    let out = if bridge.internal {
        Verdict::Drop
    } else {
        Verdict::Accept
    };
    let rule = Expressions::new().arrives_by(name).verdict(out);
    rest.add(FORWARD, format!("out of {name}"), rule);
    BridgeList {
        towards: to.rules,
        rest: rest.rules,
    }
}

/// The last rules, for traffic of no container. Bridges of cluster networks and of other Shoal daemons are known by their group.
pub(super) fn between_others(wanted: &Rules) -> Vec<Rule> {
    let (new, others) = (Expressions::new, wanted.between_others);
    if !(others.drop_v4 || others.drop_v6) {
        return Vec::new();
    }
    let mut list = List::default();
    for name in &wanted.docker_bridges {
        let (from, to) = (new().arrives_by(name), new().leaves_by(name));
        list.add(
            FORWARD,
            format!("from Docker's {name}"),
            from.verdict(Verdict::Accept),
        );
        list.add(
            FORWARD,
            format!("to Docker's {name}"),
            to.verdict(Verdict::Accept),
        );
    }
    let from = new().arrives_by_group(CONTAINERS_GROUP).verdict(Verdict::Accept);
    list.add(FORWARD, "from other containers".into(), from);
    let to = new().leaves_by_group(CONTAINERS_GROUP).verdict(Verdict::Accept);
    list.add(FORWARD, "to other containers".into(), to);
    if others.bridged {
        // A frame that stays on its bridge cannot be told from a packet that goes from one bridge to another.
        let rule = new().between_bridges().verdict(Verdict::Accept);
        list.add(FORWARD, "on a bridge".into(), rule);
    }
    for (v6, drop) in [(false, others.drop_v4), (true, others.drop_v6)] {
        if drop {
            let what = format!("no IPv{} between other interfaces", if v6 { 6 } else { 4 });
            list.add(FORWARD, what, new().family(v6).verdict(Verdict::Drop));
        }
    }
    list.rules
}

#[derive(Default)]
struct List {
    rules: Vec<Rule>,
}

impl List {
    fn add(&mut self, chain: &'static str, what: String, expressions: Expressions) {
        let expressions = expressions.finish();
        self.rules.push(Rule {
            chain,
            comment: format!("{what} {:08x}", digest(&expressions)),
            expressions,
        });
    }
}

fn guard(list: &mut List, name: &str, bridge: &BridgeRules) {
    let new = Expressions::new;
    // The address first: every packet comes here, and to compare names takes longer.
    let rule = new()
        .target_in(loopback())
        .arrives_by(name)
        .verdict(Verdict::Drop);
    list.add(GUARD, format!("no loopback from {name}"), rule);
    for subnet in &bridge.subnets {
        // Without masquerading, answers come in for the container's own address, and the chains behind this tell them
        // from questions.
        if subnet.mode != Mode::Nat || !(subnet.masquerade || bridge.internal) {
            continue;
        }
        for trusted in &bridge.trusted {
            let rule = new()
                .target_in(subnet.net)
                .arrives_by(trusted)
                .verdict(Verdict::Accept);
            list.add(GUARD, format!("{trusted} to {name}"), rule);
        }
        // Not what is for the bridge's own address, which is the host; and not while another interface has the subnet,
        // after the bridge was deleted.
        let rule = new()
            .target_in(subnet.net)
            .arrives_not_by(name)
            .target_routed_over(name)
            .verdict(Verdict::Drop);
        list.add(GUARD, format!("only by {name} to {}", subnet.net), rule);
    }
}

fn towards(list: &mut List, name: &str, bridge: &BridgeRules, wanted: &Rules) {
    let to = || Expressions::new().leaves_by(name);
    list.add(
        FORWARD,
        format!("answers to {name}"),
        to().established().verdict(Verdict::Accept),
    );
    for trusted in &bridge.trusted {
        let rule = to().arrives_by(trusted).verdict(Verdict::Accept);
        list.add(FORWARD, format!("{trusted} to {name}"), rule);
    }
    if !bridge.internal {
        list.add(
            FORWARD,
            format!("published by {name}"),
            to().redirected().verdict(Verdict::Accept),
        );
        for subnet in &bridge.subnets {
            let v6 = subnet.net.addr().is_ipv6();
            match subnet.mode {
                Mode::NatUnprotected => {
                    let rule = to().target_in(subnet.net).verdict(Verdict::Accept);
                    list.add(FORWARD, format!("all of {name}, {}", subnet.net), rule);
                }
                Mode::Routed => {
                    let rule = to().target_in(subnet.net).control(v6).verdict(Verdict::Accept);
                    list.add(
                        FORWARD,
                        format!("control messages to {name}, {}", subnet.net),
                        rule,
                    );
                }
                Mode::Nat | Mode::Isolated => {}
            }
        }
        for open in wanted.open.iter().filter(|open| open.bridge == name) {
            let rule = to()
                .target_in(open.address.into())
                .target_port(open.protocol, open.port)
                .verdict(Verdict::Accept);
            let what = format!("{} {}/{} of {name}", open.address, open.port, open.protocol);
            list.add(FORWARD, what, rule);
        }
    }
    for link in wanted.linked.iter().filter(|link| link.bridge == name) {
        let rule = to()
            .arrives_by(name)
            .source_in(link.from.into())
            .target_in(link.to.into())
            .target_port(link.protocol, link.port)
            .verdict(Verdict::Accept);
        let what = format!("{} to {} {}/{}", link.from, link.to, link.port, link.protocol);
        list.add(FORWARD, what, rule);
    }
    let inside = if bridge.icc {
        Verdict::Accept
    } else {
        Verdict::Drop
    };
    let rule = to().arrives_by(name).verdict(inside);
    list.add(FORWARD, format!("inside {name}"), rule);
    list.add(
        FORWARD,
        format!("nothing else to {name}"),
        to().verdict(Verdict::Drop),
    );
}

fn leave(list: &mut List, name: &str, bridge: &BridgeRules) {
    let new = Expressions::new;
    for subnet in &bridge.subnets {
        let nat = matches!(subnet.mode, Mode::Nat | Mode::NatUnprotected);
        if subnet.masquerade && nat && !bridge.internal {
            let out = new().source_in(subnet.net).leaves_not_by(name);
            let out = match subnet.leave_as {
                Some(address) => out.leave_as(address),
                None => out.masquerade(),
            };
            list.add(LEAVE, format!("masquerade {name}, {}", subnet.net), out);
        }
        let own = new()
            .source_in(subnet.net)
            .leaves_by(name)
            .redirected()
            .masquerade();
        list.add(
            LEAVE,
            format!("{name} to its own published port, {}", subnet.net),
            own,
        );
    }
    let local = new()
        .source_in(loopback())
        .leaves_by(name)
        .redirected()
        .masquerade();
    list.add(LEAVE, format!("this host to {name}"), local);
}

fn loopback() -> IpNet {
    ipnet::Ipv4Net::new_assert(std::net::Ipv4Addr::new(127, 0, 0, 0), 8).into()
}

/// FNV-1a: it need only tell our own versions and another's handiwork apart.
fn digest(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}

#[cfg(test)]
mod tests {
    use shoal_node_core_network::netplan::{BridgeRules, SubnetRules};

    use super::*;

    #[test]
    fn drops_towards_bridges_stand_before_accepts_away_from_them() {
        let mut wanted = Rules::default();
        for (name, subnet) in [("br-a", "10.1.0.0/16"), ("br-b", "10.2.0.0/16")] {
            let rules = BridgeRules {
                subnets: vec![SubnetRules {
                    net: subnet.parse().unwrap(),
                    mode: Mode::Nat,
                    masquerade: true,
                    leave_as: None,
                }],
                icc: true,
                ..BridgeRules::default()
            };
            wanted.bridges.insert(name.into(), rules);
        }
        let rules = rules(&wanted);
        let at = |what: &str| rules.iter().position(|r| r.comment.starts_with(what)).unwrap();
        assert!(at("nothing else to br-b") < at("out of br-a"));
        assert!(rules.iter().all(|r| r.comment.len() < 120));
        let mut comments: Vec<_> = rules.iter().map(|r| (r.chain, &r.comment)).collect();
        comments.sort();
        comments.dedup();
        assert_eq!(comments.len(), rules.len());
    }
}
