//! The kernel, kept as the table says: bridges, veths, nftables rules, resolvers.

use super::cleanup::Cleanup;
use super::endpoint::{Attach, Endpoint, Sub, default_routes};
use super::names::{Seen, dns_overrides};
use super::table::{NetworkTable, driver};
use crate::containers::Record as Container;
use crate::error::{Result, system};
use shoal_node_core_host::{caps, netplan};
use shoal_node_drivers_network as network;
use shoal_node_drivers_network::{BridgePort, DefaultRoute, Inside, Links, Netns, SubKind, Until, Veth};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl NetworkTable {
    /// A network namespace for a container, with its loopback.
    pub fn netns(&self) -> Result<Netns> {
        self.inner.prepared.take().map_err(driver)
    }

    /// The network namespace of a process at its gate.
    pub fn netns_of(&self, pid: u32, alone: bool) -> Result<Netns> {
        let netns = Netns::of_pid(i32::try_from(pid).unwrap_or(0)).map_err(driver)?;
        if alone {
            Links::loopback_up(&netns).map_err(driver)?;
        }
        Ok(netns)
    }

    /// Makes the veths, opens the ports, and tells the resolver of a container that is about to run. Blocks for about a
    /// millisecond.
    pub fn plug(&self, netns: Netns, container: &Container, endpoints: &[Endpoint]) -> Result<()> {
        let netns = Arc::new(netns);
        let ways = default_routes(endpoints);
        for (at, endpoint) in endpoints.iter().enumerate() {
            self.attach_one(&netns, endpoint, (ways.0 == Some(at), ways.1 == Some(at)))?;
        }
        if endpoints.iter().any(|e| !e.published.is_empty()) || self.inner.registry.any_linked() {
            self.converge(false)?;
            let _ = self.inner.cleaning.send(Cleanup::Published(endpoints.to_vec()));
        }
        self.enter_overlays(&container.id, &netns, endpoints)?;
        self.sync_names(container, endpoints, Some(netns))?;
        self.announce(&container.id, endpoints);
        Ok(())
    }

    /// One interface; `ways` says for which families it has the default route.
    pub(super) fn attach_one(&self, netns: &Netns, endpoint: &Endpoint, ways: (bool, bool)) -> Result<()> {
        let inside = inside(endpoint, ways);
        match &endpoint.attach {
            Attach::None => Ok(()),
            Attach::Veth {
                bridge,
                host_link,
                isolated,
            } => {
                let veth = Veth {
                    bridge: bridge.clone(),
                    host_link: host_link.clone(),
                    inside,
                    mac: endpoint.mac,
                    mtu: endpoint.mtu,
                    isolated: *isolated,
                };
                match self.inner.links.attach_veth(netns, &veth) {
                    // Somebody deleted the bridge, or a veth of a run that was cut short is still there.
                    Err(e) if e.is_not_found() || e.is_exists() => {
                        let _ = self.inner.links.delete_veth(&veth.host_link);
                        self.ensure_links()?;
                        self.inner.links.attach_veth(netns, &veth).map_err(driver)
                    }
                    done => done.map_err(driver),
                }
            }
            Attach::Sub { parent, kind } => {
                let sub = network::Sub {
                    parent: parent.clone(),
                    kind: sub_kind(*kind),
                    inside,
                    mac: Some(endpoint.mac),
                    mtu: (endpoint.mtu > 0).then_some(endpoint.mtu),
                };
                match self.inner.links.attach_sub(netns, &sub) {
                    Err(e) if e.is_not_found() => {
                        self.ensure_links()?;
                        self.inner.links.attach_sub(netns, &sub).map_err(driver)
                    }
                    done => done.map_err(driver),
                }
            }
        }
    }

    pub(super) fn detach_one(&self, netns: &Netns, endpoint: &Endpoint) -> Result<()> {
        match &endpoint.attach {
            Attach::None => Ok(()),
            Attach::Veth { host_link, .. } => self
                .inner
                .links
                .remove_soon(host_link, Until::Unlisted)
                .map_err(driver),
            Attach::Sub { .. } => Links::detach_inside(netns, &endpoint.name).map_err(driver),
        }
    }

    /// Starts the resolver that these networks call for, or ends it, and lets it see them. `netns` is given once.
    pub(super) fn sync_names(
        &self,
        container: &Container,
        endpoints: &[Endpoint],
        netns: Option<Arc<Netns>>,
    ) -> Result<()> {
        let wanted = endpoints.iter().any(Endpoint::has_names);
        let (seen, netns) = {
            let mut state = self.inner.state.lock();
            let Some(held) = state.held.get_mut(&container.id) else {
                return Ok(());
            };
            if netns.is_some() {
                held.netns = netns;
            }
            (held.seen.clone(), held.netns.clone())
        };
        let mut resolver = None;
        let seen = match (seen, netns) {
            (None, Some(netns)) if wanted => {
                let seen = Arc::new(Seen::new(dns_overrides(container)));
                let served = self
                    .inner
                    .resolvers
                    .serve(netns.clone(), seen.clone())
                    .map_err(driver)?;
                if may_use_iptables(container)
                    && let Err(error) = served.add_iptables_rules(&netns)
                {
                    tracing::warn!(id = container.id, %error, "could not add the resolver's iptables rules");
                }
                resolver = Some(served);
                Some(seen)
            }
            (seen, _) => seen,
        };
        self.name(container, endpoints, seen.as_deref());
        let mut state = self.inner.state.lock();
        if let Some(held) = state.held.get_mut(&container.id) {
            held.seen = seen;
            if resolver.is_some() {
                held.resolver = resolver;
            }
        }
        Ok(())
    }

    /// Every interface of the host that a network hangs on.
    pub fn ensure_links(&self) -> Result<()> {
        // A network that is being deleted must not get its bridge back.
        let _turn = self.inner.converging.lock();
        let records = self.all();
        for record in &records {
            self.ensure_link(record)?;
        }
        Ok(())
    }

    /// As [`NetworkTable::ensure_links`]: what cannot be put right does not keep the rest from it.
    pub(super) fn ensure_all(&self) {
        for record in &self.all() {
            if let Err(error) = self.ensure_link(record) {
                tracing::warn!(
                    network = record.name,
                    error = error.message,
                    "could not repair a network's interface"
                );
            }
        }
    }

    /// Names of the interfaces that there should be.
    pub(super) fn watched(&self) -> Vec<String> {
        // Before the table is locked: what is known of cluster networks comes first wherever both are.
        let overlays = self.overlay_links();
        let state = self.inner.state.lock();
        let plans = state.networks.values().filter_map(|n| n.bridge.as_ref());
        let bridges = plans.map(|bridge| bridge.name.clone());
        let veths = state.held.values().flat_map(|h| &h.endpoints);
        bridges
            .chain(veths.filter_map(|e| e.host_link().map(Into::into)))
            .chain(overlays)
            .collect()
    }

    /// One made in its place would lead nowhere.
    pub(super) fn find_bridge_of_user(&self, link: &str) -> Result<()> {
        match self.inner.links.get(link).map_err(driver)? {
            Some(_) => Ok(()),
            None => Err(system(format!(
                "bridge device with non default name {link} must be created manually"
            ))),
        }
    }

    pub(super) fn ensure_link(&self, record: &super::record::Record) -> Result<()> {
        let Some(bridge) = record.plan() else {
            return super::sub::ensure_parent(&self.inner.links, record);
        };
        if record.link_of_user {
            self.find_bridge_of_user(&record.link)?;
        }
        let shown = self.inner.links.ensure_bridge(&bridge).map_err(driver)?;
        match record.link_of_user {
            true => Ok(()),
            false => self.inner.links.adopt_bridge(&shown).map_err(driver),
        }
    }

    /// Puts right what somebody else has changed: bridges, the veths on them, nftables rules.
    pub(super) fn mend(&self) -> Result<()> {
        {
            let _turn = self.inner.converging.lock();
            if self.inner.ended.load(Ordering::Relaxed) {
                return Ok(());
            }
            self.ensure_all();
        }
        let port = |e: &Endpoint| match &e.attach {
            Attach::Veth {
                bridge,
                host_link,
                isolated,
            } => Some(BridgePort {
                host_link: host_link.clone(),
                bridge: bridge.clone(),
                isolated: *isolated,
            }),
            _ => None,
        };
        let held: Vec<(Arc<Netns>, Vec<Endpoint>)> = {
            let state = self.inner.state.lock();
            let all = state.held.values();
            all.filter_map(|h| Some((h.netns.clone()?, h.endpoints.clone())))
                .collect()
        };
        let ports: Vec<BridgePort> = held.iter().flat_map(|(_, e)| e).filter_map(port).collect();
        for link in self.inner.links.reattach(&ports).map_err(driver)? {
            tracing::warn!(link, "reattached a container that was detached from its bridge");
        }
        self.recreate_veths(&held)?;
        self.converge(true).map(drop)
    }

    /// Veths that somebody deleted.
    fn recreate_veths(&self, held: &[(Arc<Netns>, Vec<Endpoint>)]) -> Result<()> {
        let prefix = netplan::link_prefix(&self.inner.sid);
        let there = self.inner.links.list_ours(&prefix).map_err(driver)?;
        let mut created = false;
        for (netns, endpoints) in held {
            let ways = default_routes(endpoints);
            for (at, endpoint) in endpoints.iter().enumerate() {
                let gone = endpoint
                    .host_link()
                    .is_some_and(|link| !there.iter().any(|t| t == link) && self.is_held(link));
                if !gone {
                    continue;
                }
                match self.attach_one(netns, endpoint, (ways.0 == Some(at), ways.1 == Some(at))) {
                    Ok(()) => {
                        created = true;
                        tracing::warn!(
                            link = endpoint.host_link(),
                            "recreated a container's deleted veth"
                        )
                    }
                    Err(error) => tracing::warn!(%error, "could not recreate a container's deleted veth"),
                }
            }
        }
        // It has another number now.
        if created {
            self.bypass_again();
        }
        Ok(())
    }
}

/// Whether the container has `CAP_NET_ADMIN`. No other can see rules, so no other pays for them.
fn may_use_iptables(container: &Container) -> bool {
    let added = caps::normalize(&container.host.cap_add, "CapAdd").unwrap_or_default();
    container.host.privileged || added.iter().any(|name| name == "CAP_NET_ADMIN" || name == "ALL")
}

fn sub_kind(kind: Sub) -> SubKind {
    match kind {
        Sub::Macvlan { mode } => SubKind::Macvlan { mode },
        Sub::Ipvlan { mode, flags } => SubKind::Ipvlan { mode, flags },
    }
}

fn inside(endpoint: &Endpoint, ways: (bool, bool)) -> Inside {
    let addresses = endpoint.ips().filter_map(|ip| ip.net());
    let gateway = |yes: bool, v6: bool| yes.then(|| endpoint.ip(v6).and_then(|ip| ip.gateway)).flatten();
    Inside {
        name: endpoint.name.clone(),
        addresses: addresses.chain(endpoint.link_local.iter().copied()).collect(),
        gateways: gateway(ways.0, false)
            .into_iter()
            .chain(gateway(ways.1, true))
            .collect(),
        sysctls: endpoint.sysctls.clone(),
    }
}

/// The default route of one family that these endpoints call for.
pub(super) fn route(endpoints: &[Endpoint], v6: bool) -> Option<DefaultRoute> {
    let (at_v4, at_v6) = default_routes(endpoints);
    let endpoint = endpoints.get(if v6 { at_v6 } else { at_v4 }?)?;
    Some(DefaultRoute {
        name: endpoint.name.clone(),
        gateway: endpoint.ip(v6)?.gateway?,
    })
}
