//! Computes and writes the nftables rules for networks, endpoints and links.

use crate::table::NetworkTable;
use shoal_api_backend::{Error, Result};
use shoal_node_core_host::ports;
use shoal_node_core_network::netplan::{self, Linked, Mode, Protocol};
use shoal_node_core_network::private::PrivatePorts;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

impl NetworkTable {
    /// Writes the rules. With `recheck` it first reads the kernel's. Returns whether they changed.
    pub fn converge(&self, recheck: bool) -> Result<bool> {
        let _turn = self.inner.converging.lock();
        if self.inner.ended.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let mut rules = self.plan()?.rules;
        let six = |bridge: &netplan::BridgeRules| bridge.subnets.iter().any(|s| s.net.addr().is_ipv6());
        let [four, six_too] = self.overlays_forward();
        let forwarded = [
            four || !rules.bridges.is_empty(),
            six_too || rules.bridges.values().any(six),
        ];
        rules.linked = self.linked(&rules);
        let forwarding = &self.inner.forwarding;
        rules.between_others = forwarding.prepare(forwarded);
        rules.docker_bridges = self.inner.other_engines.lock().docker_bridges.clone();
        let nft = &self.inner.nft;
        let changed = match recheck {
            true => nft.recheck(&rules),
            false => nft.converge(&rules),
        };
        let changed = changed.map_err(Error::internal)?;
        forwarding.switch_on(forwarded);
        if let Some(link) = rules.linked.first() {
            self.inner
                .links
                .route_through_host(&link.bridge)
                .map_err(Error::internal)?;
        }
        Ok(changed)
    }

    /// Lists the ports that linked containers may use on a default bridge without inter-container communication.
    fn linked(&self, rules: &netplan::Rules) -> BTreeSet<Linked> {
        let apart = self.look("bridge", |bridge| bridge.link.clone());
        let apart = apart
            .ok()
            .filter(|link| rules.bridges.get(link).is_some_and(|b| !b.icc));
        let Some(bridge) = apart else {
            return BTreeSet::new();
        };
        let links = self.inner.containers.links();
        let state = self.inner.state.lock();
        let address = |container: &str| {
            let mut endpoints = state.allocations.get(container)?.endpoints.iter();
            Some(endpoints.find(|e| e.bridge() == Some(&bridge))?.v4?.address)
        };
        let mut out = BTreeSet::new();
        for (from, to, exposed) in &links {
            let (Some(from), Some(to)) = (address(from), address(to)) else {
                continue;
            };
            let ports = exposed.iter().filter_map(|port| ports::parse(port).ok());
            out.extend(ports.filter_map(|(port, protocol)| {
                Some(Linked {
                    bridge: bridge.clone(),
                    from,
                    to,
                    protocol: Protocol::parse(protocol)?,
                    port,
                })
            }));
        }
        out
    }

    pub(crate) fn plan(&self) -> Result<netplan::BridgePlan> {
        let state = self.inner.state.lock();
        let bridges: Vec<netplan::Bridge> =
            state.networks.values().filter_map(|n| n.bridge.clone()).collect();
        let mode = |bridge: &str, v6: bool| {
            let known = bridges.iter().find(|b| b.name == bridge)?;
            let mut subnets = known.rules.subnets.iter();
            Some(
                subnets
                    .find(|s| s.net.addr().is_ipv6() == v6)
                    .map_or(Mode::Nat, |s| s.mode),
            )
        };
        let endpoints: Vec<netplan::Endpoint> = state
            .allocations
            .values()
            .flat_map(|h| &h.endpoints)
            .filter_map(|e| {
                let bridge = e.bridge()?;
                mode(bridge, false)?;
                e.plan(|v6| mode(bridge, v6).unwrap_or_default())
            })
            .collect();
        let mut plan = netplan::plan(&bridges, &endpoints).map_err(Error::internal)?;
        // With the ports that only the userland proxy serves.
        let all = state.allocations.values().flat_map(|held| &held.endpoints);
        let private = all
            .flat_map(|endpoint| &endpoint.published)
            .filter(|port| port.is_private && port.host_port != 0)
            .filter_map(|port| Some((Protocol::parse(&port.protocol)?, port.host_port)));
        plan.rules.private = PrivatePorts::new(private.collect(), &self.inner.overlay.members.lock());
        Ok(plan)
    }
}
