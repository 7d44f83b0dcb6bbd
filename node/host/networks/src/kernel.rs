//! Applies the table to the kernel: bridges, veths, nftables rules, resolvers.

use crate::cleanup::Cleanup;
use crate::endpoint::{Attach, Endpoint, Sub, default_routes};
use crate::names::{ResolverView, dns_overrides};
use crate::request::EndpointRequest;
use crate::table::NetworkTable;
use shoal_api_backend::{Error, Result};
use shoal_node_core_host::caps;
use shoal_node_drivers_network as network;
use shoal_node_drivers_network::{
    BridgePort, DefaultRoute, Inside, Interfaces, Links, Netns, SubKind, Until, Veth,
};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl NetworkTable {
    /// A network namespace for a container, with its loopback.
    pub fn netns(&self) -> Result<Netns> {
        self.inner.prepared.take().map_err(Error::internal)
    }

    /// Opens the network namespace of a process that waits to start.
    pub fn netns_of(&self, pid: u32, alone: bool) -> Result<Netns> {
        let netns = Netns::of_pid(i32::try_from(pid).unwrap_or(0)).map_err(Error::internal)?;
        if alone {
            Links::loopback_up(&netns).map_err(Error::internal)?;
        }
        Ok(netns)
    }

    /// Creates the veths, opens the ports and starts the resolver of a starting container. Blocks for about a millisecond.
    pub fn plug(&self, netns: Netns, container: EndpointRequest<'_>, endpoints: &[Endpoint]) -> Result<()> {
        let netns = Arc::new(netns);
        let ways = default_routes(endpoints);
        for (at, endpoint) in endpoints.iter().enumerate() {
            self.attach_one(&netns, endpoint, (ways.0 == Some(at), ways.1 == Some(at)))?;
        }
        if endpoints.iter().any(|e| !e.published.is_empty()) || self.inner.containers.any_linked() {
            self.converge(false)?;
            let _ = self.inner.cleaning.send(Cleanup::Published(endpoints.to_vec()));
        }
        self.enter_overlays(container.id, &netns, endpoints)?;
        self.sync_names(container, endpoints, Some(netns.clone()), None)?;
        self.announce(container, endpoints);
        if endpoints.iter().any(Endpoint::awaits_join) {
            let extended = self.extend(container, &netns, endpoints, None);
            extended.map_err(|e| e.context("failed to set up container networking"))?;
        }
        Ok(())
    }

    /// Creates one interface. `ways` is whether it has the IPv4 and the IPv6 default route.
    pub(crate) fn attach_one(&self, netns: &Netns, endpoint: &Endpoint, ways: (bool, bool)) -> Result<()> {
        let inside = inside(endpoint, ways);
        match &endpoint.attach {
            Attach::None | Attach::Plugin { .. } => Ok(()),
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
                    // The bridge was deleted, or the veth of an interrupted start still exists.
                    Err(e) if e.is_not_found() || e.is_exists() => {
                        let _ = self.inner.links.delete_veth(&veth.host_link);
                        self.ensure_links()?;
                        self.inner
                            .links
                            .attach_veth(netns, &veth)
                            .map_err(Error::internal)
                    }
                    done => done.map_err(Error::internal),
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
                        self.inner.links.attach_sub(netns, &sub).map_err(Error::internal)
                    }
                    done => done.map_err(Error::internal),
                }
            }
        }
    }

    pub(crate) fn detach_one(&self, netns: &Netns, endpoint: &Endpoint) -> Result<()> {
        match &endpoint.attach {
            Attach::None => Ok(()),
            Attach::Veth { host_link, .. } => self
                .inner
                .links
                .remove_soon(host_link, Until::Unlisted)
                .map_err(Error::internal),
            Attach::Plugin { .. } => {
                self.leave(endpoint);
                Ok(())
            }
            Attach::Sub { .. } => Links::detach_inside(netns, &endpoint.name).map_err(Error::internal),
        }
    }

    /// Starts the resolver if these networks need one, and updates its zones. `netns` is given once. `recovered` has the
    /// stored sockets of a container that outlived the previous daemon.
    pub(crate) fn sync_names(
        &self,
        container: EndpointRequest<'_>,
        endpoints: &[Endpoint],
        netns: Option<Arc<Netns>>,
        recovered: Option<Vec<OwnedFd>>,
    ) -> Result<()> {
        let (is_recovery, stored) = (recovered.is_some(), recovered.unwrap_or_default());
        let wanted = !stored.is_empty() || endpoints.iter().any(Endpoint::has_names);
        let (view, netns) = {
            let mut state = self.inner.state.lock();
            let Some(held) = state.allocations.get_mut(container.id) else {
                return Ok(());
            };
            if netns.is_some() {
                held.netns = netns;
            }
            (held.view.clone(), held.netns.clone())
        };
        let mut resolver = None;
        let view = match (view, netns) {
            (None, Some(netns)) if wanted => {
                let view = Arc::new(ResolverView::new(dns_overrides(container)));
                let served = self
                    .inner
                    .resolvers
                    .open(netns.clone(), view.clone(), stored)
                    .map_err(Error::internal)?;
                if may_use_iptables(container)
                    && let Err(error) = served.add_iptables_rules(&netns)
                {
                    tracing::warn!(id = container.id, %error, "could not add the resolver's iptables rules");
                }
                resolver = Some(served);
                Some(view)
            }
            (view, _) => view,
        };
        self.name(container, endpoints, view.as_deref());
        let mut state = self.inner.state.lock();
        if let Some(resolver) = &mut resolver
            && (!is_recovery || state.loaded_names.suffice_for(endpoints))
        {
            resolver.start().map_err(Error::internal)?;
        }
        if let Some(held) = state.allocations.get_mut(container.id) {
            held.view = view;
            if resolver.is_some() {
                held.resolver = resolver;
            }
        }
        self.names_changed();
        Ok(())
    }

    /// Creates every missing bridge and parent interface.
    pub fn ensure_links(&self) -> Result<()> {
        // A network that is being deleted must not get its bridge back.
        let _turn = self.inner.converging.lock();
        let records = self.all();
        for record in &records {
            self.ensure_link(record)?;
        }
        Ok(())
    }

    /// As [`NetworkTable::ensure_links`], but logs failures and continues.
    pub(crate) fn ensure_all(&self) {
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

    /// Lists the interfaces that should exist.
    pub(crate) fn watched(&self) -> Vec<String> {
        // Lock order: the overlay state comes before the table.
        let overlays = self.overlay_links();
        let state = self.inner.state.lock();
        let plans = state.networks.values().filter_map(|n| n.bridge.as_ref());
        let bridges = plans.map(|bridge| bridge.name.clone());
        let veths = state.allocations.values().flat_map(|h| &h.endpoints);
        bridges
            .chain(veths.filter_map(|e| e.host_link().map(Into::into)))
            .chain(overlays)
            .collect()
    }

    /// Fails if the user's bridge is missing: a replacement would have no uplink.
    pub(crate) fn find_bridge_of_user(&self, link: &str) -> Result<()> {
        match self.inner.links.get(link).map_err(Error::internal)? {
            Some(_) => Ok(()),
            None => Err(Error::system(format!(
                "bridge device with non default name {link} must be created manually"
            ))),
        }
    }

    pub(crate) fn ensure_link(&self, record: &crate::record::Record) -> Result<()> {
        let Some(bridge) = record.plan() else {
            return crate::sub::ensure_parent(&self.inner.links, record);
        };
        if record.link_of_user {
            self.find_bridge_of_user(&record.link)?;
        }
        let shown = self.inner.links.ensure_bridge(&bridge).map_err(Error::internal)?;
        match record.link_of_user {
            true => Ok(()),
            false => self.inner.links.adopt_bridge(&shown).map_err(Error::internal),
        }
    }

    /// Repairs bridges, their veths and nftables rules that another program has changed.
    /// Returns the interfaces that it found, or `None` after the table's end.
    pub(crate) fn repair(&self) -> Result<Option<Interfaces>> {
        {
            let _turn = self.inner.converging.lock();
            if self.inner.ended.load(Ordering::Relaxed) {
                return Ok(None);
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
            let all = state.allocations.values();
            all.filter_map(|h| Some((h.netns.clone()?, h.endpoints.clone())))
                .collect()
        };
        let ports: Vec<BridgePort> = held.iter().flat_map(|(_, e)| e).filter_map(port).collect();
        let interfaces = self.inner.links.list().map_err(Error::internal)?;
        for link in self
            .inner
            .links
            .reattach(&ports, &interfaces)
            .map_err(Error::internal)?
        {
            tracing::warn!(link, "reattached a container that was detached from its bridge");
        }
        self.recreate_veths(&held, &interfaces);
        self.converge(true)?;
        Ok(Some(interfaces))
    }

    /// Recreates veths that another program has deleted.
    fn recreate_veths(&self, held: &[(Arc<Netns>, Vec<Endpoint>)], interfaces: &Interfaces) {
        let mut created = false;
        for (netns, endpoints) in held {
            let ways = default_routes(endpoints);
            for (at, endpoint) in endpoints.iter().enumerate() {
                let gone = endpoint
                    .host_link()
                    .is_some_and(|link| !interfaces.contains(link) && self.is_veth_in_use(link));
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
        // The interface index has changed.
        if created {
            self.bypass_again();
            self.forget_interface_settings();
        }
    }
}

/// Whether the container has `CAP_NET_ADMIN`. No other can see iptables rules, so no other gets them.
fn may_use_iptables(container: EndpointRequest<'_>) -> bool {
    let added = caps::normalize(&container.host.cap_add, "CapAdd").unwrap_or_default();
    container.host.privileged || added.iter().any(|name| name == "CAP_NET_ADMIN" || name == "ALL")
}

fn sub_kind(kind: Sub) -> SubKind {
    match kind {
        Sub::Macvlan { mode } => SubKind::Macvlan { mode },
        Sub::Ipvlan { mode, flags } => SubKind::Ipvlan { mode, flags },
    }
}

pub(crate) fn inside(endpoint: &Endpoint, ways: (bool, bool)) -> Inside {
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

/// Returns the default route of one family.
pub(crate) fn route(endpoints: &[Endpoint], v6: bool) -> Option<DefaultRoute> {
    let (at_v4, at_v6) = default_routes(endpoints);
    let endpoint = endpoints.get(if v6 { at_v6 } else { at_v4 }?)?;
    Some(DefaultRoute {
        name: endpoint.name.clone(),
        gateway: endpoint.ip(v6)?.gateway?,
    })
}
