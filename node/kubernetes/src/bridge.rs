//! Creates and removes the pod network on the host.

use super::files;
use super::host::{IP_FORWARD, has_bridge, has_bridge_netfilter, read_sysctl, sysctl_path};
use super::state::State;
use anyhow::{Context, Result};
use shoal_node_core_kubernetes::network::{self, BRIDGE, TABLE};
use std::fs;

/// Creates or repairs the parts of the network that a reboot loses.
pub fn create_network(state: &State) -> Result<()> {
    let (programs, network) = (&state.programs, state.options.network);
    if !has_bridge_netfilter() {
        programs
            .run("modprobe br_netfilter")
            .context("services need the kernel module br_netfilter")?;
    }
    if read_sysctl(IP_FORWARD).is_some_and(|value| value == "0") {
        fs::write(sysctl_path(IP_FORWARD), "1").context("could not enable IP forwarding")?;
    }
    programs.feed("nft -f -", &network.rules())?;
    programs
        .feed("ip -batch -", &network.link_commands(has_bridge(programs)))
        .map(drop)
}

pub fn remove_network(state: &State) -> Result<()> {
    let programs = &state.programs;
    files::remove(&state.cni_file)?;
    if has_bridge(programs) {
        programs.run(&format!("ip link delete {BRIDGE}"))?;
    }
    let tables = [("ip", TABLE), ("ip", "kube-proxy"), ("ip6", "kube-proxy")];
    programs.feed(
        "nft -f -",
        &tables
            .map(|(family, name)| network::delete_table(family, name))
            .concat(),
    )?;
    for program in ["iptables", "ip6tables"] {
        // Saving fails where the kernel lacks the address family.
        let script = network::iptables_cleanup(&programs.run(&format!("{program}-save")).unwrap_or_default());
        if !script.is_empty() {
            programs.feed(&format!("{program}-restore --wait --noflush"), &script)?;
        }
    }
    Ok(())
}
