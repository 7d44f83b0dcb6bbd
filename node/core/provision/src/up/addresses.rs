//! The address that each host advertises: the best one at which the others' probes arrived.

use super::report::Report;
use super::survey::{CONTROL_PORT, Server, Survey};
use crate::facts::Address;
use ipnet::Ipv4Net;
use std::cmp::Reverse;
use std::collections::BTreeSet;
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

/// Includes 100.64.0.0/10, which VPNs use.
fn is_private(address: Ipv4Addr) -> bool {
    address.is_private() || matches!(address.octets(), [100, 64..128, ..])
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
        let is_bridge = interface.len() == 15 && interface.starts_with("br-");
        let is_selected = match selector {
            Some(text) => {
                text == interface
                    || text.parse().is_ok_and(|net: Ipv4Net| net.contains(&ip))
                    || text.parse() == Ok(ip)
            }
            None => {
                !is_bridge
                    && !LOCAL_INTERFACES
                        .iter()
                        .any(|prefix| interface.starts_with(prefix))
            }
        };
        is_selected && !ip.is_loopback() && !ip.is_link_local() && hosts_in(ip.into()) == 1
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
            return Vec::from_iter(server.advertised());
        }
        let mut nets: Vec<Ipv4Net> = server
            .facts
            .addresses
            .iter()
            .filter(is_usable)
            .map(|address| address.net)
            .collect();
        // The sort is stable, so a subnet's primary address stays before its floating ones.
        nets.sort_by_key(rank);
        if nets.is_empty() {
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
        nets.iter().take(CANDIDATES_MAX).map(Ipv4Net::addr).collect()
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
    for (index, server) in survey
        .servers
        .iter()
        .enumerate()
        .filter(|(_, server)| server.is_new())
    {
        let address = chosen[index];
        if !is_private(address) && (survey.servers.len() > 1) {
            report.warn(
                server,
                "found no private address that the other hosts reach, and overlay traffic is not encrypted by default",
                format!("open {plain}/udp only to the nodes and create networks with `--opt encrypted`, or add a private network"),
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
            let sources = from.iter().map(|from| chosen[*from].to_string());
            let unnamed = survey
                .unnamed()
                .filter_map(|node| node.status.addr.parse::<Ipv4Addr>().ok());
            let sources: Vec<String> = sources
                .chain(unnamed.map(|address| address.to_string()))
                .collect();
            report.add(
                *first != encrypted,
                server,
                &message,
                &how_to_open(server, &closed, &sources.join(" ")),
            );
        }
        for (name, manager) in
            managers(survey).filter(|(_, manager)| !probes.arrived.contains(&(index, *manager)))
        {
            report.error(
                server,
                format!("it cannot reach the manager {name} at {manager}"),
                format!("open {}/tcp, {plain}/udp and {encrypted}/udp on all nodes to {address}; see docs/security/firewall.md", manager.port()),
            );
        }
    }
    chosen
}

fn how_to_open(server: &Server, closed: &[(u16, &str)], sources: &str) -> String {
    let commands = |open: fn(&(u16, &str)) -> String| {
        let lines: String = closed.iter().map(|port| format!("\n  {}", open(port))).collect();
        format!(
            "open them in your provider's firewall, and run this as root on the host:\nfor node in {sources}; do{lines}\ndone"
        )
    };
    match server.facts.firewall.as_deref() {
        Some("ufw") => {
            commands(|(port, protocol)| format!("ufw allow from $node to any port {port} proto {protocol}"))
        }
        Some(_) => {
            commands(|(port, protocol)| {
                format!(
                    "firewall-cmd --permanent --add-rich-rule=\"rule family=ipv4 source address=$node port port={port} protocol={protocol} accept\""
                )
            }) + "\nfirewall-cmd --reload"
        }
        None => format!(
            "open them to {} in the firewalls of the host and of your provider, or choose a network without NAT with --advertise-addr",
            sources.replace(' ', ", ")
        ),
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    items
        .reduce(|all, item| format!("{all}, {item}"))
        .unwrap_or("none".into())
}
