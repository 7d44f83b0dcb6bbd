//! The address that each host advertises: the best one at which the others' probes arrived.

use super::report::Report;
use super::survey::{CONTROL_PORT, Server, Survey, addresses_of, is_down};
use crate::facts::{Address, Facts};
use ipnet::Ipv4Net;
use shoal_api_types::network::Network;
use shoal_node_core_doctor::cluster::is_encrypted as is_encrypted_cluster;
use shoal_node_core_network::netplan::other_engines::is_engine_bridge;
use shoal_node_core_network::underlay::is_private;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddrV4};

const CANDIDATES_MAX: usize = 6;
/// Interfaces that lead only to a host's own containers or virtual machines.
const LOCAL_INTERFACES: [&str; 9] = [
    "docker", "shoal", "virbr", "lxcbr", "lxdbr", "cni", "flannel", "podman", "veth",
];

/// The result of the port check. Hosts are indexes into the survey.
#[derive(Debug, Clone, Default)]
pub struct Probes {
    /// The hosts that sent probes; old releases cannot.
    pub senders: Vec<usize>,
    /// Sender and target of each probe that arrived at the right host.
    pub arrived: BTreeSet<(usize, SocketAddrV4)>,
}

/// A private address on the public interface, such as DigitalOcean's anchor address, is on no private network.
fn is_anchor(facts: &Facts, address: &Address) -> bool {
    let is_public_sibling =
        |other: &Address| other.interface == address.interface && !is_private(other.net.addr());
    is_private(address.net.addr())
        && address.interface != "unknown"
        && facts.addresses.iter().any(is_public_sibling)
}

/// The public address of a host behind one-to-one NAT. Hosts that share one have only forwarded ports.
fn translated(survey: &Survey, facts: &Facts) -> Option<Address> {
    let is_unique = |ip: &Ipv4Addr| {
        survey
            .servers
            .iter()
            .filter(|other| other.facts.dialed.contains(ip))
            .count()
            == 1
    };
    let ip = facts
        .dialed
        .iter()
        .find(|ip| !is_private(**ip) && is_unique(ip))?;
    facts
        .addresses
        .iter()
        .all(|own| is_private(own.net.addr()))
        .then(|| Address {
            interface: String::new(),
            net: (*ip).into(),
        })
}

/// A member's address. Behind NAT, a node that is cut off cannot know that its public address was replaced.
pub(super) fn of_member(survey: &Survey, server: &Server) -> Option<Ipv4Addr> {
    let advertised = server.advertised()?;
    let has_moved_to = |dialed: &Ipv4Addr| {
        !is_private(advertised)
            && !server.facts.dialed.contains(&advertised)
            && survey
                .node(server)
                .is_none_or(|node| is_down(node) || addresses_of(node).any(|seen| seen == *dialed))
    };
    let dialed = translated(survey, &server.facts).map(|address| address.net.addr());
    Some(dialed.filter(has_moved_to).unwrap_or(advertised))
}

/// The new addresses of managers that still advertise their old ones, by node id.
pub fn moved_managers(survey: &Survey) -> BTreeMap<String, SocketAddrV4> {
    let moved = |server: &Server| {
        let swarm = server.swarm()?;
        swarm
            .remote_managers
            .iter()
            .find(|manager| manager.node_id == swarm.node_id)?;
        let new = of_member(survey, server).filter(|new| Some(*new) != server.advertised())?;
        Some((
            swarm.node_id.clone(),
            SocketAddrV4::new(new, survey.control_port(server)),
        ))
    };
    survey.servers.iter().filter_map(moved).collect()
}

/// Whether the cluster encrypts all overlay traffic. A new one does if all kernels have WireGuard, or any address is public.
pub fn is_encrypted(survey: &Survey, chosen: &[Ipv4Addr]) -> bool {
    match survey.cluster() {
        Some(cluster) => is_encrypted_cluster(cluster),
        None => {
            survey
                .servers
                .iter()
                .all(|server| server.is_new() && server.can_encrypt)
                && (survey.servers.iter().all(|server| server.facts.has_wireguard)
                    || !chosen.iter().copied().all(is_private))
        }
    }
}

/// Refuses new hosts in the subnet of the ingress network, into which the nodes would route their replies.
pub fn check_ingress(
    survey: &Survey,
    candidates: &[Vec<Ipv4Addr>],
    networks: &[Network],
    report: &mut Report,
) {
    let Some(ingress) = networks.iter().find(|network| network.ingress) else {
        return;
    };
    let pools = ingress.ipam.config.iter();
    for subnet in pools.filter_map(|pool| pool.subnet.parse::<Ipv4Net>().ok()) {
        for (server, own) in survey.servers.iter().zip(candidates) {
            if let Some(address) = own.iter().find(|ip| server.is_new() && subnet.contains(*ip)) {
                report.error(
                    server,
                    format!("the nodes cannot reach its address {address}, which is in the ingress network's subnet {subnet}"),
                    format!("shoal network update {} --subnet auto", ingress.name),
                );
            }
        }
    }
}

/// Names the local bridges that hide another host, including the one that a new daemon will create. A route or `daemon.json` may
/// already avoid that, so it is an error only beside others, such as a failed probe.
pub fn check_bridges(survey: &Survey, candidates: &[Vec<Ipv4Addr>], report: &mut Report) {
    let has_failed = !report.errors().is_empty();
    for server in &survey.servers {
        let is_bridge = |own: &&Address| is_engine_bridge(&own.interface);
        let (bridges, links): (Vec<_>, Vec<_>) = server.facts.addresses.iter().partition(is_bridge);
        let is_on_link = |ip: Ipv4Addr| links.iter().any(|own| own.net.contains(&ip));
        let mut subnets: Vec<_> = bridges.iter().map(|own| own.net.trunc()).collect();
        if subnets.is_empty() {
            let mut defaults = (17..32).map(|n| Ipv4Net::new_assert(Ipv4Addr::new(172, n, 0, 0), 16));
            subnets.extend(defaults.find(|net| links.iter().all(|own| !net.contains(&own.net.addr()))));
        }
        for address in candidates.iter().filter_map(|own| own.first()) {
            let Some(subnet) = subnets
                .iter()
                .find(|net| net.contains(address) && !is_on_link(*address))
            else {
                continue;
            };
            let message = format!("the subnet {subnet} of its container bridge hides the host {address}");
            let fix = format!("give it a permanent route, like `ip route add {address} via GATEWAY`");
            match has_failed {
                true => report.error(server, message, fix),
                false => report.warn(server, message, fix),
            }
        }
    }
}

/// The possible addresses of each host, the best first. `selector` is an interface or a subnet.
pub fn candidates(survey: &Survey, selector: Option<&str>, report: &mut Report) -> Vec<Vec<Ipv4Addr>> {
    let facts = || survey.servers.iter().map(|server| &server.facts);
    let hosts_in = |net: Ipv4Net| {
        facts()
            .filter(|facts| {
                facts
                    .addresses
                    .iter()
                    .any(|other| net.contains(&other.net.addr()))
            })
            .count()
    };
    let is_usable = |address: &&Address| {
        let (interface, ip) = (address.interface.as_str(), address.net.addr());
        let is_selected = match selector {
            Some(text) => {
                text == interface
                    || text.parse().is_ok_and(|net: Ipv4Net| net.contains(&ip))
                    || text.parse() == Ok(ip)
            }
            None => {
                !is_engine_bridge(interface)
                    && !LOCAL_INTERFACES
                        .iter()
                        .any(|prefix| interface.starts_with(prefix))
            }
        };
        is_selected && !ip.is_loopback() && !ip.is_link_local() && hosts_in(ip.into()) <= 1
    };
    let in_use: Vec<Ipv4Addr> = survey.servers.iter().filter_map(Server::advertised).collect();
    // Each criterion has the same value on all hosts of a subnet, so that they agree.
    let rank = |net: &Ipv4Net| {
        let has_members = in_use.iter().any(|ip| net.contains(ip));
        let carries_ssh = facts()
            .filter_map(|facts| facts.ssh_address)
            .any(|ip| net.contains(&ip));
        (
            Reverse((
                has_members,
                in_use.iter().any(|ip| is_private(*ip) == is_private(net.addr())),
                net.addr().is_private(),
                is_private(net.addr()),
                hosts_in(*net),
                carries_ssh,
            )),
            net.network(),
        )
    };
    let of = |server: &Server| {
        if !server.is_new() {
            return Vec::from_iter(of_member(survey, server));
        }
        let translated = translated(survey, &server.facts);
        let mut usable: Vec<&Address> = server
            .facts
            .addresses
            .iter()
            .chain(&translated)
            .filter(is_usable)
            .collect();
        // The sort is stable, so a subnet's primary address stays before its floating ones.
        usable.sort_by_key(|address| (is_anchor(&server.facts, address), rank(&address.net)));
        if usable.is_empty() {
            let all = list(
                server
                    .facts
                    .addresses
                    .iter()
                    .map(|address| format!("{} on {}", address.net, address.interface)),
            );
            let within = selector.map(|text| format!(" in {text}")).unwrap_or_default();
            report.error(
                server,
                format!("it has no IPv4 address{within} that is its own among these hosts (found: {all})"),
                "connect the hosts by a private network or VPN, and name its interface or subnet with --advertise-addr",
            );
        }
        usable
            .iter()
            .take(CANDIDATES_MAX)
            .map(|address| address.net.addr())
            .collect()
    };
    survey.servers.iter().map(of).collect()
}

/// The existing managers, which each new host must reach, with their names.
pub fn managers(survey: &Survey) -> impl Iterator<Item = (&str, SocketAddrV4)> {
    survey.nodes.iter().filter_map(|node| {
        let status = node
            .manager_status
            .as_ref()
            .filter(|status| status.reachability == "reachable")?;
        Some((node.description.hostname.as_str(), status.addr.parse().ok()?))
    })
}

/// Chooses among the candidates, and reports the ports that are closed at the chosen addresses.
pub fn choose(
    survey: &Survey,
    candidates: &[Vec<Ipv4Addr>],
    probes: &Probes,
    report: &mut Report,
) -> Vec<Ipv4Addr> {
    let [plain, encrypted] = survey.udp_ports();
    let ports = [(CONTROL_PORT, "tcp"), (plain, "udp"), (encrypted, "udp")];
    let blocked = |target: usize, address: Ipv4Addr, port: u16| -> Vec<usize> {
        let is_missing = |from: &usize| {
            *from != target
                && !probes
                    .arrived
                    .contains(&(*from, SocketAddrV4::new(address, port)))
        };
        probes.senders.iter().copied().filter(is_missing).collect()
    };
    // A private network with one closed port is reported, instead of sending the traffic over a public one.
    let best = |(index, own): (usize, &Vec<Ipv4Addr>)| {
        let without_route = |address: &Ipv4Addr| {
            let [first, second, third] = ports.map(|(port, _)| blocked(index, *address, port));
            first
                .iter()
                .filter(|from| second.contains(from) && third.contains(from))
                .count()
        };
        own.iter()
            .copied()
            .min_by_key(without_route)
            .unwrap_or(Ipv4Addr::UNSPECIFIED)
    };
    let chosen: Vec<Ipv4Addr> = candidates.iter().enumerate().map(best).collect();
    let encrypts = is_encrypted(survey, &chosen);
    for (index, server) in survey
        .servers
        .iter()
        .enumerate()
        .filter(|(_, server)| server.is_new())
    {
        let address = chosen[index];
        if !is_private(address) && survey.servers.len() > 1 && !encrypts {
            report.warn(
                server,
                "its address is public, and the cluster does not encrypt overlay traffic",
                match server.can_encrypt {
                    true => "run `shoal swarm update --encrypt` afterwards",
                    false => "run `shoal swarm upgrade` with 0.5.0 or later, and then `shoal swarm update --encrypt`",
                },
            );
        }
        if encrypts && !server.facts.has_wireguard {
            report.warn(
                server,
                "its kernel has no WireGuard, so its daemon encrypts the cluster's traffic, which is slower and pauses while the daemon restarts",
                "install the kernel module wireguard there",
            );
        }
        if !probes.senders.contains(&index) {
            continue;
        }
        let closed: Vec<_> = ports
            .into_iter()
            .filter(|(port, _)| !blocked(index, address, *port).is_empty())
            .collect();
        if let Some((first, _)) = closed.first() {
            let from: BTreeSet<usize> = closed
                .iter()
                .flat_map(|(port, _)| blocked(index, address, *port))
                .collect();
            let message = format!(
                "{} at {address} cannot be reached from {}{}",
                list(closed.iter().map(|(port, protocol)| format!("{port}/{protocol}"))),
                list(from.iter().map(|from| survey.servers[*from].name.clone())),
                if *first == encrypted {
                    ", so encrypted networks will not work"
                } else {
                    ""
                }
            );
            // If no probe arrived, it is not known which network the hosts share.
            let sources = from.iter().flat_map(|from| match closed.len() == ports.len() {
                true => &candidates[*from][..],
                false => std::slice::from_ref(&chosen[*from]),
            });
            let sources: BTreeSet<Ipv4Addr> = sources
                .copied()
                .chain(survey.unnamed().flat_map(addresses_of))
                .collect();
            let fix = format!(
                "open them to {} in your provider's firewall or security group, and in any nftables rules of your own. Hosts that share a public address need a VPN",
                list(sources.iter().map(Ipv4Addr::to_string))
            );
            report.add(*first != encrypted || encrypts, server, &message, &fix);
        }
        for (name, manager) in
            managers(survey).filter(|(_, manager)| !probes.arrived.contains(&(index, *manager)))
        {
            let first = match is_private(*manager.ip()) {
                true => "attach this host to that private network or VPN, and ",
                false => "",
            };
            report.error(
                server,
                format!("it cannot reach the manager {name} at {manager}"),
                format!("{first}open {}/tcp, {plain}/udp and {encrypted}/udp of all nodes to it in your provider's firewall. To open a node's own firewall, name that node in this command", manager.port()),
            );
        }
    }
    chosen
}

fn list(items: impl Iterator<Item = String>) -> String {
    items
        .reduce(|all, item| format!("{all}, {item}"))
        .unwrap_or("none".into())
}
