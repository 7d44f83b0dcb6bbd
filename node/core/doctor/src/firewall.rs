//! Firewalls that drop containers' traffic, or close the ports between nodes. A rule that may accept the traffic counts as
//! accepting it: only `shoal network doctor` sends packets.

use crate::Status::{Note, Skipped, Warning};
use crate::{Facts, Finding, Observed};

pub(crate) const FORWARD_FIX: &str = "begin that chain with `iifgroup 0x5a5a accept` and `oifgroup 0x5a5a accept` (iptables: `-m devgroup --src-group 0x5a5a -j ACCEPT`, and the same with --dst-group)";

/// Begins the daemon's warning about the ports of the HTTPS proxy.
pub(crate) const CLOSES: &str = "the host's firewall closes";

pub(crate) fn check(facts: &Facts) -> Vec<Finding> {
    let firewall = &facts.firewall;
    let sources = [
        (&firewall.nftables, "the nftables rules"),
        (&firewall.ufw, "ufw"),
        (&firewall.firewalld, "firewalld"),
    ];
    let mut found: Vec<Finding> = sources
        .iter()
        .filter_map(|(source, name)| source.skipped(name))
        .collect();
    // A running daemon reads the chains itself.
    if matches!(firewall.nftables, Observed::Absent) && facts.running().is_none() {
        found.push(Skipped.finding(
            "could not check the nftables rules: nft is not installed",
            "start shoald, or install nftables",
        ));
    }
    for (name, table, chain) in firewall
        .nftables
        .known()
        .into_iter()
        .flat_map(|rules| dropping_chains(rules))
    {
        let is_broad =
            |line: &str| line.contains("accept") && line.contains("saddr") && !line.contains("dport");
        // nft prints the group in decimal.
        if chain.contains("hook forward") && !table.contains("iifgroup 23130") {
            found.push(Warning.finding(
                format!("the nftables chain {name} drops containers' traffic by default"),
                FORWARD_FIX,
            ));
        } else if chain.contains("hook output") && !chain.contains("oifgroup 23130") {
            found.push(Warning.finding(
                format!("the nftables chain {name} drops this host's connections to containers, such as the ingress's, by default"),
                format!("nft insert rule {name} oifgroup 0x5a5a accept"),
            ));
        } else if chain.contains("hook input") && !table.lines().any(is_broad) {
            found.extend(closed_ports(
                facts,
                &format!("the nftables chain {name}"),
                table,
                |port, protocol| {
                    format!("nft insert rule {name} ip saddr SUBNET {protocol} dport {port} accept")
                },
            ));
        }
    }
    let warnings = facts.running().into_iter().flat_map(|daemon| &daemon.warnings);
    let warnings = warnings.filter_map(|text| text.trim_start_matches("WARNING: ").split_once("; fix: "));
    found.extend(
        warnings
            .filter(|(text, _)| text.starts_with(CLOSES))
            .map(|(text, fix)| Warning.finding(text, fix)),
    );
    if let Some(rules) = firewall.iptables.known().and_then(|saved| iptables_input(saved)) {
        found.extend(closed_ports(
            facts,
            "the iptables chain INPUT",
            &rules,
            |port, protocol| format!("iptables -I INPUT -s SUBNET -p {protocol} --dport {port} -j ACCEPT"),
        ));
    }
    if let Some(status) = firewall
        .ufw
        .known()
        .filter(|status| status.contains("Status: active") && !status.contains("allow (incoming)"))
    {
        let allowed: Vec<&str> = status.lines().filter(|line| line.contains("ALLOW IN")).collect();
        if !allowed.iter().any(|line| line.starts_with("Anywhere")) {
            found.extend(closed_ports(
                facts,
                "ufw",
                &allowed.join("\n"),
                |port, protocol| format!("ufw allow from SUBNET to any port {port} proto {protocol}"),
            ));
        }
    }
    if let Some(zones) = firewall
        .firewalld
        .known()
        .filter(|zones| !zones.split("\n\n").any(trusts_other_hosts))
    {
        let rules = zones.replace("docker-swarm", "2377/tcp 4789/udp");
        found.extend(closed_ports(facts, "firewalld", &rules, |port, protocol| {
            format!("firewall-cmd --permanent --add-rich-rule='rule family=ipv4 source address=SUBNET port port={port} protocol={protocol} accept' && firewall-cmd --reload")
        }));
    }
    found
}

/// The rules that may accept a packet, if `INPUT` closes all other ports. ufw has its own check, unless a rule rejects before its chains.
fn iptables_input(saved: &str) -> Option<String> {
    let filter = saved.split_once("*filter")?.1.split("COMMIT").next()?;
    let input = || filter.lines().filter(|line| line.starts_with("-A INPUT "));
    let is_end = |line: &&str| line.starts_with("-A INPUT -j REJECT") || line.starts_with("-A INPUT -j DROP");
    let reached = Vec::from_iter(input().take_while(|line| !is_end(line)));
    let is_closed = reached.len() < input().count() || filter.contains(":INPUT DROP");
    if !is_closed || reached.iter().any(|line| line.contains("-j ufw-")) {
        return None;
    }
    let is_own_chain = |line: &&str| {
        !["-A INPUT ", "-A FORWARD ", "-A OUTPUT ", "-A DOCKER"]
            .iter()
            .any(|chain| line.starts_with(chain))
    };
    let mut accepting = Vec::from_iter(reached.into_iter().chain(filter.lines().filter(is_own_chain)));
    accepting.retain(|line| line.contains("-j ACCEPT"));
    // Such a rule opens all ports to some hosts, or on an interface.
    let is_broad = |line: &&str| {
        !["port", "icmp", "ESTABLISHED", "-i lo ", "-s 127."]
            .iter()
            .any(|part| line.contains(part))
    };
    (!accepting.iter().any(is_broad)).then(|| accepting.join("\n"))
}

/// Whether the chain's last rule drops or rejects every packet.
fn ends_closed(chain: &str) -> bool {
    let last = chain
        .lines()
        .map(str::trim)
        .rfind(|line| !matches!(*line, "" | "}"));
    let is_counter =
        |word: &&str| matches!(*word, "counter" | "packets" | "bytes" | "log") || word.parse::<u64>().is_ok();
    matches!(
        last.unwrap_or_default().split(' ').find(|word| !is_counter(word)),
        Some("drop" | "reject")
    )
}

/// The name, table and text of each IPv4 chain that drops by default, except those that the daemon owns or configures.
fn dropping_chains(ruleset: &str) -> Vec<(String, &str, &str)> {
    let mut found = Vec::new();
    for table in ruleset.split("\n}") {
        let header = table
            .lines()
            .find_map(|line| line.strip_prefix("table "))
            .unwrap_or_default();
        let [family @ ("ip" | "inet"), table_name, ..] = header.split(' ').collect::<Vec<_>>()[..] else {
            continue;
        };
        for chain in table.split("\tchain ").skip(1) {
            let name = format!(
                "{family} {table_name} {}",
                chain.split(' ').next().unwrap_or_default()
            );
            let is_managed = table_name == "firewalld"
                || table_name.starts_with("shoal-")
                || matches!(
                    name.as_str(),
                    "ip filter FORWARD" | "ip filter INPUT" | "ip filter OUTPUT"
                );
            if !is_managed && (chain.contains("policy drop") || ends_closed(chain)) {
                found.push((name, table, chain));
            }
        }
    }
    found
}

/// The daemon's own bridges are in a trusted zone too.
fn trusts_other_hosts(zone: &str) -> bool {
    let values = |key: &'static str| {
        zone.lines()
            .filter_map(move |line| line.trim().strip_prefix(key))
            .flat_map(str::split_whitespace)
    };
    let is_bridge = |name: &str| {
        ["docker", "br-", "shoal", "virbr"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
    };
    zone.contains("target: ACCEPT")
        && (values("sources:").next().is_some() || !values("interfaces:").all(is_bridge))
}

fn closed_ports(
    facts: &Facts,
    firewall: &str,
    rules: &str,
    open: impl Fn(u16, &str) -> String,
) -> Option<Finding> {
    let all = facts.cluster_ports();
    let closed: Vec<_> = all
        .into_iter()
        .filter(|(port, protocol)| !mentions(rules, *port, protocol))
        .collect();
    // Only encrypted networks use the last port.
    let encrypts = facts
        .listeners
        .iter()
        .any(|own| (own.port, own.protocol) == all[2]);
    let is_needed =
        (*closed.first()? != all[2] || encrypts) && facts.running().is_some_and(|daemon| daemon.has_peers);
    let names: Vec<String> = closed
        .iter()
        .map(|(port, protocol)| format!("{port}/{protocol}"))
        .collect();
    let commands: Vec<String> = closed
        .iter()
        .map(|(port, protocol)| open(*port, protocol))
        .collect();
    let status = if is_needed { Warning } else { Note };
    Some(status.finding(
        format!(
            "{firewall} has no rule that opens {} to the other nodes of a cluster",
            names.join(", ")
        ),
        format!("with the nodes' network as SUBNET:\n{}", commands.join("\n")),
    ))
}

/// Understands `2377`, `80,2377/tcp`, `4789:4790/udp`, `4789-4790` and `port="2377"`.
fn mentions(rules: &str, port: u16, protocol: &str) -> bool {
    let covers = |range: &str| {
        let (first, last) = range.split_once([':', '-']).unwrap_or((range, range));
        matches!((first.parse::<u16>(), last.parse::<u16>()), (Ok(first), Ok(last)) if (first..=last).contains(&port))
    };
    rules.split([' ', '\n', '\t', '"']).any(|word| {
        let (ports, named) = word.split_once('/').unwrap_or((word, protocol));
        named == protocol && ports.split(',').any(covers)
    })
}
