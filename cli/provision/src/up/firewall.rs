//! Opens the ports between nodes in a host's firewall.

use crate::host::Host;
use anyhow::{Context, Result};
use shoal_node_core_provision::up::firewall::Change;
use shoal_node_core_provision::up::{CONTROL_PORT, Server, Survey};
use std::net::Ipv4Addr;

const SCRIPT: &str = include_str!("../scripts/firewall.sh");

fn join(addresses: &[Ipv4Addr]) -> String {
    addresses
        .iter()
        .map(Ipv4Addr::to_string)
        .collect::<Vec<_>>()
        .join(" ")
}

fn udp_ports(survey: &Survey) -> String {
    let [plain, encrypted] = survey.udp_ports();
    format!("{CONTROL_PORT},{plain},{encrypted}")
}

/// Lets probes pass for as long as `lifeline` exists.
pub(super) async fn admit_probes(
    host: &Host,
    survey: &Survey,
    server: &Server,
    sources: &[Ipv4Addr],
    lifeline: &str,
) -> Result<()> {
    let Some(firewall) = &server.facts.firewall else {
        return Ok(());
    };
    // A member's overlay ports have no authentication, and the user has not yet confirmed the new hosts.
    let udp = if server.is_new() {
        udp_ports(survey)
    } else {
        CONTROL_PORT.to_string()
    };
    let tcp = survey.control_port(server).to_string();
    host.run(SCRIPT, &[firewall, &tcp, &udp, "probe", &join(sources), lifeline])
        .await
        .map(drop)
        .with_context(|| format!("could not let the port check through {firewall}"))
}

pub(super) async fn update(host: &Host, survey: &Survey, server: &Server, change: &Change) -> Result<()> {
    let [firewall, file] =
        [&server.facts.firewall, &server.facts.iptables_file].map(|text| text.as_deref().unwrap_or_default());
    let (tcp, udp) = (survey.control_port(server).to_string(), udp_ports(survey));
    let [added, removed, kept] = [&change.added, &change.removed, &change.kept].map(|list| join(list));
    host.run(
        SCRIPT,
        &[firewall, &tcp, &udp, "update", &added, &removed, &kept, file],
    )
    .await
    .with_context(|| format!("could not open the cluster's ports in {firewall}"))?;
    let opened = match added.is_empty() || kept.is_empty() {
        true => added,
        false => format!("{added}, in addition to {kept}"),
    };
    for (verb, addresses) in [("opened", opened), ("closed", removed)] {
        if !addresses.is_empty() {
            host.report(format_args!(
                "{verb} {tcp}/tcp and {udp}/udp in {firewall} to {addresses}"
            ));
        }
    }
    if server.facts.lacks_iptables_chain {
        host.report("added the chain shoal-cluster, with which `shoal ingress enable` also opens its ports");
    }
    Ok(())
}
