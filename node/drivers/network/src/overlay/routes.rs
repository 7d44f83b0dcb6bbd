//! The ways of published ports: to tasks on other nodes, and back to the node that a connection came in by. Both families go
//! the same way.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use shoal_node_core_network::overlay::{Ingress, OverlayPlan};
use shoal_node_os::netns::in_engine;

use super::interface::{METRIC_MTU, put_route_mtu};
use super::{Walk, address, family};
use crate::expression::octets;
use crate::netlink::{Message, Request};

/// Marks our routes, and the rules of earlier releases. It is also the first byte of our marks.
pub(super) const PROTOCOL: u8 = 0x5a;
/// Of our rules: systemd-networkd deletes foreign rules of any other protocol when it configures a link.
const KERNEL: u8 = libc::RTPROT_KERNEL;
const ROUTE_HEAD_BYTES: usize = 12;
const RULE_HEAD_BYTES: usize = 12;
const RULE_IIFNAME: u16 = 3;
pub(crate) const RULE_PRIORITY: u16 = 6;
pub(crate) const RULE_FWMARK: u16 = 10;
pub(crate) const RULE_TABLE: u16 = 15;
const RULE_PROTOCOL: u16 = 21;
pub(crate) const TO_TABLE: u8 = 1;
const PRIORITY_MAX: u32 = 20_000;
/// Leaves room for rules that are added without a priority, whose order would be reversed at 0.
const PRIORITY_MIN: u32 = 5;
/// A table that is consulted after the host's own, without a mark. Even a loose `rp_filter` needs some route to a visitor, and
/// a node in a private network may have no default route.
const FALLBACK: u32 = 0x5aff_ffff;
const FALLBACK_PRIORITY: u32 = 40_000;
const CREATE: u16 = libc::NLM_F_CREATE as u16 | libc::NLM_F_REPLACE as u16;

/// A route of ours: table, target, gateway, MTU or 0. A target on the link is its own gateway.
type Route = (u32, IpNet, IpAddr, u32);
/// A rule of ours: the family, the interface that packets come in by, the mark, which is also the table, the protocol and
/// the priority.
type Rule = (bool, String, u32, u8, u32);

impl Walk<'_> {
    pub(super) fn routes(&mut self, plan: &OverlayPlan, ingress: &Ingress, index: u32) {
        let planned = planned_routes(plan, ingress);
        for v6 in [false, true] {
            let planned: BTreeSet<Route> = planned
                .iter()
                .filter(|route| route.2.is_ipv6() == v6)
                .copied()
                .collect();
            self.routes_of(v6, &planned, index);
        }
    }

    fn routes_of(&mut self, v6: bool, planned: &BTreeSet<Route>, index: u32) {
        let mut head = [0; ROUTE_HEAD_BYTES];
        head[0] = family(v6);
        let build = |request: &mut Request| {
            request.begin(libc::RTM_GETROUTE, 0, &head);
        };
        let there = match self.socket.dump(build, "list routes") {
            Ok(messages) => messages,
            // A kernel without IPv6 has none of it.
            Err(_) if v6 && planned.is_empty() => return,
            Err(error) => return self.fail(error),
        };
        let there: BTreeSet<Route> = there.iter().filter_map(|m| parse_route(m, index)).collect();
        for route in there.difference(planned) {
            self.no_route(route, index);
        }
        for route in planned.difference(&there) {
            self.route(route, index);
        }
    }

    fn route(&mut self, route: &Route, index: u32) {
        let mut request = Request::new();
        write_route(&mut request, libc::RTM_NEWROUTE, CREATE, route, index);
        let what = format!("route {} via {} (table {})", route.1, route.2, route.0);
        self.differs(what, &mut request);
    }

    fn no_route(&mut self, route: &Route, index: u32) {
        let mut request = Request::new();
        write_route(&mut request, libc::RTM_DELROUTE, 0, route, index);
        let what = format!("remove route to {} via {} (table {})", route.1, route.2, route.0);
        self.differs(what, &mut request);
    }

    /// A task of another node is reached by that node's address, or not at all any more.
    pub(super) fn route_task(
        &mut self,
        plan: &OverlayPlan,
        task: IpAddr,
        gateway: Option<IpAddr>,
        index: u32,
    ) {
        match gateway {
            Some(gateway) => self.route(&to_task(plan, task, gateway), index),
            None => self.no_route(&to_task(plan, task, everywhere(task.is_ipv6()).addr()), index),
        }
    }

    /// What a mark leads to. Only for what comes in over the ingress bridge: the outer packets of VXLAN carry the mark of
    /// what is in them, and would go round for ever.
    pub(super) fn rules(&mut self, ingress: Option<&Ingress>) {
        for v6 in [false, true] {
            self.rules_of(v6, ingress);
        }
    }

    fn rules_of(&mut self, v6: bool, ingress: Option<&Ingress>) {
        let plan = |priority: u32| -> BTreeSet<Rule> {
            let all = ingress
                .into_iter()
                .flat_map(|ingress| planned_rules(ingress, priority));
            all.filter(|rule| rule.0 == v6).collect()
        };
        let mut head = [0; RULE_HEAD_BYTES];
        head[0] = family(v6);
        let build = |request: &mut Request| {
            request.begin(libc::RTM_GETRULE, 0, &head);
        };
        let there = match self.socket.dump(build, "list routing rules") {
            Ok(messages) => messages,
            Err(_) if v6 && plan(PRIORITY_MAX).is_empty() => return,
            Err(error) => return self.fail(error),
        };
        let planned = plan(leading_priority(&there, v6));
        let ours = |name: &str| ingress.is_some_and(|ingress| ingress.bridge == name);
        let there: BTreeSet<Rule> = there.iter().filter_map(|m| parse_rule(m, v6)).collect();
        let gone = there
            .iter()
            .filter(|(_, name, ..)| ours(name) || is_orphan(name))
            .filter(|rule| !planned.contains(*rule));
        // First, so that replacing a rule leaves no gap.
        for rule in planned.difference(&there) {
            let mut request = Request::new();
            let create = libc::NLM_F_CREATE as u16 | libc::NLM_F_EXCL as u16;
            write_rule(&mut request, libc::RTM_NEWRULE, create, rule);
            self.differs(
                format!("add rule for mark {:x} on {}", rule.2, rule.1),
                &mut request,
            );
        }
        for rule in gone {
            let mut request = Request::new();
            write_rule(&mut request, libc::RTM_DELRULE, 0, rule);
            self.differs(
                format!("remove rule for mark {:x} on {}", rule.2, rule.1),
                &mut request,
            );
        }
    }
}

/// On a narrow path the bridge keeps the MTU that IPv6 needs, so only the route tells visitors the real one.
fn to_task(plan: &OverlayPlan, task: IpAddr, gateway: IpAddr) -> Route {
    let segment = plan
        .ingress
        .as_ref()
        .and_then(|ingress| plan.segments.get(&ingress.network));
    let mtu = segment
        .filter(|_| task.is_ipv4())
        .map_or(0, |segment| segment.mtu.of_routes());
    (libc::RT_TABLE_MAIN.into(), task.into(), gateway, mtu)
}

fn planned_routes(plan: &OverlayPlan, ingress: &Ingress) -> BTreeSet<Route> {
    let tasks = ingress.routes.iter();
    let mut planned: BTreeSet<Route> = tasks
        .map(|(task, gateway)| to_task(plan, *task, *gateway))
        .collect();
    planned.insert((FALLBACK, everywhere(false), Ipv4Addr::UNSPECIFIED.into(), 0));
    for (gateway, peer) in &ingress.peers {
        planned.insert((peer.mark, everywhere(false), (*gateway).into(), 0));
        planned.extend(
            peer.address6
                .map(|gateway| (peer.mark, everywhere(true), gateway.into(), 0)),
        );
    }
    planned
}

/// Before the rules of VPNs, which would take a response out of the wrong node. No fixed number does: the kernel puts a rule
/// without a priority, such as wg-quick's, before all that exist.
fn leading_priority(rules: &[Message], v6: bool) -> u32 {
    rules
        .iter()
        .filter(|rule| parse_rule(rule, v6).is_none())
        .filter_map(|rule| {
            rule.attributes(RULE_HEAD_BYTES)
                .u32(RULE_PRIORITY)?
                .checked_sub(1)
        })
        .filter(|before| *before >= PRIORITY_MIN)
        .fold(PRIORITY_MAX, u32::min)
}

fn planned_rules(ingress: &Ingress, priority: u32) -> impl Iterator<Item = Rule> + '_ {
    let of_peers = ingress.peers.values().flat_map(move |peer| {
        let families = [Some(false), peer.address6.map(|_| true)];
        families
            .into_iter()
            .flatten()
            .map(move |v6| (v6, ingress.bridge.clone(), peer.mark, KERNEL, priority))
    });
    of_peers.chain([(false, ingress.bridge.clone(), FALLBACK, KERNEL, FALLBACK_PRIORITY)])
}

fn everywhere(v6: bool) -> IpNet {
    let any: IpAddr = if v6 {
        Ipv6Addr::UNSPECIFIED.into()
    } else {
        Ipv4Addr::UNSPECIFIED.into()
    };
    IpNet::new_assert(any, 0)
}

/// A rule of ours (by mark and priority) for an interface that is not there leads nowhere, whoever made it.
fn is_orphan(name: &str) -> bool {
    in_engine(|| std::fs::exists(format!("/proc/sys/net/ipv4/conf/{name}"))).is_ok_and(|exists| !exists)
}

fn parse_route(message: &Message, index: u32) -> Option<Route> {
    let attributes = message.attributes(ROUTE_HEAD_BYTES);
    if *message.body.get(5)? != PROTOCOL || attributes.u32(libc::RTA_OIF) != Some(index) {
        return None;
    }
    let v6 = *message.body.first()? == family(true);
    let target = match attributes.get(libc::RTA_DST) {
        Some(bytes) => address(bytes)?,
        None => everywhere(v6).addr(),
    };
    Some((
        attributes.u32(libc::RTA_TABLE)?,
        IpNet::new(target, *message.body.get(1)?).ok()?,
        attributes.get(libc::RTA_GATEWAY).map_or(Some(target), address)?,
        attributes
            .nested(libc::RTA_METRICS)
            .and_then(|metrics| metrics.u32(METRIC_MTU))
            .unwrap_or(0),
    ))
}

fn write_route(request: &mut Request, kind: u16, flags: u16, route: &Route, index: u32) {
    let (table, target, gateway, mtu) = route;
    let mut head = [0; ROUTE_HEAD_BYTES];
    head[0] = family(gateway.is_ipv6());
    head[1] = target.prefix_len();
    head[4] = u8::try_from(*table).unwrap_or(0);
    head[5] = PROTOCOL;
    head[6] = libc::RT_SCOPE_UNIVERSE;
    head[7] = libc::RTN_UNICAST;
    request.begin(kind, flags, &head);
    if target.prefix_len() > 0 {
        request.put(libc::RTA_DST, &octets(target.addr()));
    }
    // One that goes may be known by its target alone.
    if !gateway.is_unspecified() && *gateway != target.addr() {
        request.put(libc::RTA_GATEWAY, &octets(*gateway));
    }
    request
        .put_u32(libc::RTA_OIF, index)
        .put_u32(libc::RTA_TABLE, *table);
    if kind == libc::RTM_NEWROUTE {
        put_route_mtu(request, *mtu);
    }
}

fn parse_rule(message: &Message, v6: bool) -> Option<Rule> {
    let attributes = message.attributes(RULE_HEAD_BYTES);
    let protocol = *attributes.get(RULE_PROTOCOL)?.first()?;
    let mark = attributes.u32(RULE_FWMARK).unwrap_or(FALLBACK);
    let ours = matches!(protocol, PROTOCOL | KERNEL) && mark.to_be_bytes()[0] == PROTOCOL;
    let priority = attributes.u32(RULE_PRIORITY)?;
    if !ours || attributes.u32(RULE_TABLE) != Some(mark) {
        return None;
    }
    Some((
        v6,
        attributes.text(RULE_IIFNAME)?.to_owned(),
        mark,
        protocol,
        priority,
    ))
}

fn write_rule(request: &mut Request, kind: u16, flags: u16, (v6, name, mark, protocol, priority): &Rule) {
    let mut head = [0; RULE_HEAD_BYTES];
    head[0] = family(*v6);
    head[7] = TO_TABLE;
    request.begin(kind, flags, &head);
    request
        .put_text(RULE_IIFNAME, name)
        .put_u32(RULE_PRIORITY, *priority)
        .put_u32(RULE_TABLE, *mark)
        .put_u8(RULE_PROTOCOL, *protocol);
    if *mark != FALLBACK {
        request.put_u32(RULE_FWMARK, *mark);
    }
}
