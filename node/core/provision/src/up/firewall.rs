//! The addresses to which each host's firewall opens the ports between nodes: those of the other nodes, and no others.

use super::report::Report;
use super::survey::{Server, Survey, addresses_of};
use super::{addresses, replacement};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub added: Vec<Ipv4Addr>,
    /// Former nodes, whose addresses the provider may give to other customers.
    pub removed: Vec<Ipv4Addr>,
    pub kept: Vec<Ipv4Addr>,
}

/// The change for each host that needs one. `chosen` has the hosts' addresses.
pub fn changes(survey: &Survey, chosen: &[Ipv4Addr], report: &mut Report) -> Vec<Option<Change>> {
    let remaining = survey
        .nodes
        .iter()
        .filter(|node| !replacement::is_replaced(survey, node));
    let mut all: BTreeSet<Ipv4Addr> = remaining
        .flat_map(addresses_of)
        .chain(chosen.iter().copied())
        .collect();
    all.retain(|address| !address.is_unspecified() && !address.is_loopback());
    warn_of_other_nodes(survey, report);
    let change = |(server, own): (&Server, &Ipv4Addr)| {
        let facts = &server.facts;
        if facts.firewall.as_deref()? == "iptables" && facts.iptables_file.is_none() {
            report.warn(
                server,
                "found no file from which its iptables rules are loaded, so a reboot may close the cluster's ports",
                "afterwards, add the rules that `iptables -S | grep shoal-cluster` prints there to the start of your own",
            );
        }
        let mut wanted = all.clone();
        wanted.remove(own);
        if let Some(former) = server.advertised().filter(|address| !chosen.contains(address)) {
            wanted.remove(&former);
        }
        (wanted != facts.open_to || facts.lacks_iptables_chain).then(|| Change {
            added: wanted.difference(&facts.open_to).copied().collect(),
            removed: facts.open_to.difference(&wanted).copied().collect(),
            kept: wanted.intersection(&facts.open_to).copied().collect(),
        })
    };
    survey.servers.iter().zip(chosen).map(change).collect()
}

/// The addresses of the named members of its cluster that no rule of ours admits to the firewall of `server`.
pub fn shut_out(survey: &Survey, server: &Server) -> Vec<Ipv4Addr> {
    let managers = |one: &Server| -> BTreeSet<String> {
        let known = one
            .swarm()
            .into_iter()
            .flat_map(|swarm| swarm.remote_managers.iter());
        // A manager that has restarted without a leader may know only itself.
        let itself = one.swarm().map(|swarm| swarm.node_id.clone());
        known
            .map(|manager| manager.node_id.clone())
            .chain(itself)
            .collect()
    };
    let (own, open_to) = (managers(server), &server.facts.open_to);
    survey
        .servers
        .iter()
        .filter(|other| other.name != server.name && !managers(other).is_disjoint(&own))
        .filter_map(|other| addresses::of_member(survey, other))
        .filter(|address| server.facts.firewall.is_some() && !open_to.contains(address))
        .collect()
}

fn warn_of_other_nodes(survey: &Survey, report: &mut Report) {
    let others = survey
        .unnamed()
        .filter(|node| !replacement::is_replaced(survey, node));
    let names: Vec<&str> = others.map(|node| node.description.hostname.as_str()).collect();
    if names.is_empty()
        || survey
            .servers
            .iter()
            .all(|server| server.facts.firewall.is_none())
    {
        return;
    }
    for server in survey.servers.iter().filter(|server| server.is_new()) {
        report.warn(
            server,
            format!(
                "could not open the firewalls of these nodes to it without a login there: {}",
                names.join(", ")
            ),
            "once they are up, repeat the command with their [USER@]HOST at its end",
        );
    }
}
