//! A container's addresses and ports, allocated and released in memory. Unused veths are deleted in the background.

use crate::attached::{self, Grant, Grants};
use crate::cleanup::Cleanup;
use crate::driver::Driver;
use crate::endpoint::{Attach, Endpoint, Published, default_routes};
use crate::names::ResolverView;
use crate::ports::{check_descriptors, host_addresses, private_targets, wanted_ports};
use crate::record::{Record, new_id};
use crate::request::EndpointRequest;
use crate::table::NetworkTable;
use crate::{endpoint_settings, sub};
use shoal_api_backend::{Error, Result};
use shoal_api_types::network::EndpointSettings;
use shoal_node_core_network::bridgeopts;
use shoal_node_core_network::netplan::{self, Mode, Protocol};
use shoal_node_drivers_network::{HostPort, Netns, PortGuard, Resolver, has_v6};
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;

/// The network resources of one container.
#[derive(Default)]
pub(crate) struct Allocation {
    pub endpoints: Vec<Endpoint>,
    pub guards: Vec<PortGuard>,
    /// Set once the container is attached.
    pub netns: Option<Arc<Netns>>,
    pub view: Option<Arc<ResolverView>>,
    pub resolver: Option<Resolver>,
    /// The container's first process. A build step has none.
    pub pid: Option<u32>,
}

impl NetworkTable {
    /// Allocates addresses and ports for a container that is about to start. Keeps nothing on failure.
    pub fn allocate(&self, container: EndpointRequest<'_>, grants: &Grants) -> Result<Vec<Endpoint>> {
        let mode = container.host.network_mode.as_str();
        let mut wanted: Vec<(&String, &EndpointSettings)> = container.networks.iter().collect();
        // The network of `--network` is the first interface.
        let first = self.find(mode).map_or(mode.to_owned(), |record| record.name);
        wanted.sort_by_key(|(name, _)| **name != first);
        let mut held = Allocation::default();
        for (name, settings) in wanted {
            match self.granted_endpoint(container, name, settings, grants.get(name), &held.endpoints) {
                Ok(endpoint) => held.endpoints.push(endpoint),
                Err(e) => return Err(self.abort_allocation(held, e)),
            }
        }
        if let Err(e) = self.update_gateway(container, &mut held.endpoints) {
            return Err(self.abort_allocation(held, e));
        }
        if let Err(e) = self.arrange_ports(container, &mut held.endpoints, &mut held.guards) {
            return Err(self.abort_allocation(held, e));
        }
        let endpoints = held.endpoints.clone();
        self.inner
            .state
            .lock()
            .allocations
            .insert(container.id.to_owned(), held);
        Ok(endpoints)
    }

    fn abort_allocation(&self, held: Allocation, e: Error) -> Error {
        let mut state = self.inner.state.lock();
        held.endpoints
            .iter()
            .for_each(|e| self.release_endpoint(&mut state, e));
        e.context("failed to set up container networking")
    }

    /// As [`NetworkTable::endpoint`], with the addresses of the grant on a cluster network.
    pub(crate) fn granted_endpoint(
        &self,
        c: EndpointRequest<'_>,
        name: &str,
        settings: &EndpointSettings,
        grant: Option<&Grant>,
        others: &[Endpoint],
    ) -> Result<Endpoint> {
        let Some(grant) = grant else {
            return self.endpoint(c, name, settings, others);
        };
        let settings = attached::given(settings, grant);
        let endpoint = self.endpoint(c, &grant.network, &settings, others)?;
        Ok(Endpoint {
            attached: true,
            closed: grant.internal,
            ..endpoint
        })
    }

    /// Builds an endpoint and allocates its addresses.
    pub(crate) fn endpoint(
        &self,
        c: EndpointRequest<'_>,
        name: &str,
        settings: &EndpointSettings,
        others: &[Endpoint],
    ) -> Result<Endpoint> {
        let record = match self.find(name) {
            // Without a default bridge, a container that names no network gets only loopback.
            Err(_) if name == "bridge" && self.inner.config.name == "none" => self.find("none"),
            found => found,
        }?;
        if record.config_only {
            return Err(Error::invalid(format!(
                "configuration-only network {name} cannot be used by containers"
            )));
        }
        crate::overlay::check_endpoint(&record, settings)?;
        let mut endpoint = Endpoint {
            network: record.name.clone(),
            network_id: record.id.clone(),
            driver: record.driver.clone(),
            endpoint_id: new_id(),
            internal: record.internal,
            gw_priority: settings.gw_priority,
            ..Endpoint::default()
        };
        if matches!(record.driver, Driver::Host | Driver::Null) {
            return Ok(endpoint);
        }
        let options = record.bridge_options();
        // 0 inherits the MTU of the parent interface.
        let inherits = sub::is_sub(&record) && !record.options.contains_key(bridgeopts::MTU);
        endpoint.mtu = if inherits { 0 } else { options.mtu };
        endpoint.name = endpoint_settings::interface_name(c, settings, &options.prefix, others)?;
        endpoint.sysctls = endpoint_settings::sysctls(settings, &endpoint.name).map_err(Error::invalid)?;
        endpoint.link_local = endpoint_settings::link_local(settings)?;
        if !record.is_predefined() {
            endpoint.dns_names = endpoint_settings::dns_names(c, settings);
        }
        endpoint.attach = self.attach(&record, c.id, &endpoint.endpoint_id, options.icc)?;
        let mac = match settings.mac_address.as_str() {
            "" if others.is_empty() => c.config.mac_address.as_str(),
            mac => mac,
        };
        let mac = match mac {
            "" => None,
            mac => Some(parse_mac(mac)?),
        };
        if let Err(error) = self.complete_endpoint(c, record, settings, mac, &mut endpoint) {
            self.release_endpoint(&mut self.inner.state.lock(), &endpoint);
            return Err(error);
        }
        Ok(endpoint)
    }

    /// Assigns the addresses and the MAC address, and creates the endpoint in its plugin.
    fn complete_endpoint(
        &self,
        c: EndpointRequest<'_>,
        record: Record,
        settings: &EndpointSettings,
        mac: Option<[u8; 6]>,
        endpoint: &mut Endpoint,
    ) -> Result<()> {
        let (record, random_mac) = match record.uses_plugins() {
            true => self.begin_plugin_endpoint(&record, &endpoint.endpoint_id)?,
            false => (record, None),
        };
        endpoint.mac = mac.or(random_mac).unwrap_or_default();
        self.take_addresses(c, &record, settings, endpoint)?;
        if record.network_plugin().is_some() {
            return self.create_plugin_endpoint(c, &record, settings, mac, endpoint);
        }
        let first = endpoint
            .ips()
            .next()
            .map_or([127, 0, 0, 1].into(), |ip| ip.address);
        endpoint.mac = endpoint.known_mac().unwrap_or_else(|| netplan::mac_of(first));
        self.take_mac(endpoint)
    }

    fn attach(&self, record: &Record, container: &str, endpoint: &str, icc: bool) -> Result<Attach> {
        Ok(match record.driver {
            Driver::Macvlan | Driver::Ipvlan => Attach::Sub {
                parent: record.link.clone(),
                kind: sub::kind(record)?,
            },
            Driver::Plugin(_) => Attach::Plugin {
                sandbox: None,
                gateway_service: false,
            },
            _ => Attach::Veth {
                bridge: record.link.clone(),
                // Unique to this start: the veth of the previous one may still exist.
                host_link: netplan::host_link(&self.inner.sid, container, endpoint),
                isolated: !icc,
            },
        })
    }

    /// Publishes the ports on the endpoints with a default route. Ports that are already published move there.
    pub(crate) fn arrange_ports(
        &self,
        c: EndpointRequest<'_>,
        endpoints: &mut [Endpoint],
        guards: &mut Vec<PortGuard>,
    ) -> Result<()> {
        let before: Vec<Published> = endpoints
            .iter_mut()
            .flat_map(|e| std::mem::take(&mut e.published))
            .collect();
        let (v4, v6) = default_routes(endpoints);
        let on_bridge = |at: Option<usize>| at.filter(|at| endpoints[*at].bridge().is_some());
        let (v4, v6) = (on_bridge(v4), on_bridge(v6));
        let published = if before.is_empty() && (v4.is_some() || v6.is_some()) {
            self.reserve(c, endpoints, (v4, v6), guards)?
        } else {
            before
        };
        for one in published {
            if let Some(at) = if one.v6 { v6.or(v4) } else { v4 } {
                endpoints[at].published.push(one);
            }
        }
        self.update_proxies(guards, endpoints);
        Ok(())
    }

    fn reserve(
        &self,
        c: EndpointRequest<'_>,
        endpoints: &[Endpoint],
        (v4, v6): (Option<usize>, Option<usize>),
        guards: &mut Vec<PortGuard>,
    ) -> Result<Vec<Published>> {
        let mut out = Vec::new();
        let of = |at: Option<usize>| {
            let endpoint = at.map(|at| &endpoints[at])?;
            Some((endpoint, self.find(&endpoint.network_id).ok()?.bridge_options()))
        };
        let (on_v4, on_v6) = (of(v4), of(v6));
        let routed = |v6: bool| {
            let on = if v6 { &on_v6 } else { &on_v4 };
            on.as_ref()
                .is_some_and(|(_, options)| options.mode(v6) == Mode::Routed)
        };
        // The userland proxy serves IPv6 clients of a container without IPv6.
        let userland_proxy = self.inner.config.userland_proxy && has_v6();
        let may_proxy = userland_proxy && on_v4.is_some() && on_v6.is_none() && !routed(false);
        let binding = on_v4.as_ref().and_then(|(_, options)| options.host_binding);
        let private = private_targets(c)?;
        let mut wanted = wanted_ports(c)?;
        // Fixed ports come first, then ranges, so that an ephemeral port cannot take a fixed one.
        wanted.sort_by_key(|(_, _, _, first, last)| (*first == 0, last - first));
        // Splits the host addresses of a port into those that are only opened and those that need a socket.
        let addresses = |kind: Protocol, host_ip: &str| -> (Vec<IpAddr>, Vec<IpAddr>) {
            let proxied = kind != Protocol::Sctp && may_proxy;
            let ips = host_addresses(host_ip, binding, on_v4.is_some(), on_v6.is_some() || proxied);
            ips.into_iter().partition(|ip| routed(ip.is_ipv6()))
        };
        let sockets = wanted.iter().filter_map(|(_, protocol, host_ip, ..)| {
            Some(addresses(Protocol::parse(protocol)?, host_ip).1.len())
        });
        check_descriptors(&wanted, sockets.sum())?;
        for (container_port, protocol, host_ip, first, last) in wanted {
            let Some(kind) = Protocol::parse(&protocol) else {
                continue;
            };
            let (open, ips) = addresses(kind, &host_ip);
            let mut push = |ip: IpAddr, host_port: u16| {
                out.push(Published {
                    protocol: protocol.clone(),
                    host_ip: ip.to_string(),
                    host_port,
                    container_port,
                    v6: ip.is_ipv6(),
                    is_private: private.contains(&container_port),
                });
            };
            open.into_iter().for_each(|ip| push(ip, 0));
            if ips.is_empty() {
                continue;
            }
            let targets: Vec<SocketAddr> = [&on_v4, &on_v6]
                .into_iter()
                .flatten()
                .flat_map(|(endpoint, _)| endpoint.addresses())
                .map(|address| SocketAddr::new(address, container_port))
                .collect();
            let wanted = HostPort {
                ips,
                first,
                last,
                protocol: kind,
            };
            let taken = self.inner.ports.reserve_for(&wanted, &targets).map_err(|e| {
                let on = on_v4.as_ref().or(on_v6.as_ref());
                let endpoint = on.map_or("", |(endpoint, _)| endpoint.endpoint_id.as_str());
                Error::internal(e).context(format!(
                    "driver failed programming external connectivity on endpoint {} ({endpoint})",
                    c.name
                ))
            })?;
            taken
                .iter()
                .for_each(|guard| push(guard.address().ip(), guard.port()));
            guards.extend(taken);
        }
        Ok(out)
    }

    /// Releases a container's allocation. Its addresses and ports are free at once.
    pub fn release(&self, container: &str, endpoints: &[Endpoint]) {
        self.forget_names(container, endpoints);
        self.leave_overlays(container);
        let held = {
            let mut state = self.inner.state.lock();
            let held = state.allocations.remove(container);
            // Only once: a released address may already belong to another container.
            held.iter()
                .flat_map(|h| &h.endpoints)
                .for_each(|e| self.release_endpoint(&mut state, e));
            held
        };
        drop(held);
        self.names_changed();
        // A container that exited while the daemon was down has no allocation.
        for endpoint in endpoints {
            self.inner.drivers.journal.release(&endpoint.endpoint_id);
        }
        for endpoint in endpoints.iter().filter(|e| e.attached) {
            self.release_grant(&endpoint.network_id, container);
        }
        if (endpoints.iter().any(|e| !e.published.is_empty()) || self.inner.containers.any_linked())
            && let Err(error) = self.converge(false)
        {
            tracing::warn!(container, %error, "could not close published ports");
        }
        let _ = self.inner.cleaning.send(Cleanup::Left(endpoints.to_vec()));
    }

    /// Restores the allocation and the resolver of a container that outlived the previous daemon. `sockets` are that
    /// daemon's [`resolver_fds`](Self::resolver_fds), if they were kept.
    pub fn readopt(
        &self,
        container: EndpointRequest<'_>,
        endpoints: &[Endpoint],
        pid: i32,
        sockets: Vec<OwnedFd>,
    ) {
        let id = container.id;
        let mut held = Allocation {
            endpoints: endpoints.to_vec(),
            ..Allocation::default()
        };
        for endpoint in endpoints {
            self.inner.state.lock().reserve_mac(endpoint);
            for ip in endpoint.ips() {
                let mut state = self.inner.state.lock();
                let net = state.networks.get_mut(&endpoint.network_id);
                if let Some(pool) = net.and_then(|n| n.pool_of(ip.address))
                    && let Err(error) = pool.take(ip.address)
                {
                    tracing::warn!(id, address = %ip.address, %error, "could not reserve a running container's address again");
                }
            }
            for p in endpoint.published.iter().filter(|p| p.host_port > 0) {
                let (Some(protocol), Some(ip)) = (Protocol::parse(&p.protocol), p.host_address()) else {
                    continue;
                };
                let wanted = HostPort {
                    ips: vec![ip],
                    first: p.host_port,
                    last: p.host_port,
                    protocol,
                };
                match self.inner.ports.reserve(&wanted) {
                    Ok(guards) => held.guards.extend(guards),
                    Err(error) => {
                        tracing::warn!(id, port = p.host_port, %error, "could not restore a published port")
                    }
                }
            }
        }
        self.update_proxies(&mut held.guards, endpoints);
        self.inner.state.lock().allocations.insert(id.into(), held);
        if sockets.is_empty() && endpoints.iter().all(|e| e.attach == Attach::None) {
            return;
        }
        let netns = Netns::of_pid(pid).map_err(Error::internal);
        if let Err(error) = netns.and_then(|netns| {
            let netns = Arc::new(netns);
            self.enter_overlays(id, &netns, endpoints)?;
            self.sync_names(container, endpoints, Some(netns), Some(sockets))
        }) {
            tracing::warn!(id, %error, "could not start a container's DNS resolver");
        }
    }

    /// Sets the proxy targets of IPv6 ports that nftables cannot forward: to a container without IPv6, or from ::1.
    pub(crate) fn update_proxies(&self, guards: &mut [PortGuard], endpoints: &[Endpoint]) {
        // Without root, every port is relayed.
        if !self.inner.config.userland_proxy && !shoal_node_os::netns::is_detached() {
            return;
        }
        let mut targets = HashMap::new();
        for endpoint in endpoints {
            for p in &endpoint.published {
                let Some(ip) = endpoint.v6.filter(|_| p.v6).or(endpoint.v4) else {
                    continue;
                };
                let key = (Protocol::parse(&p.protocol), p.host_address(), p.host_port);
                targets
                    .entry(key)
                    .or_insert((SocketAddr::new(ip.address, p.container_port), p.is_private));
            }
        }
        for guard in guards {
            let key = (Some(guard.protocol()), Some(guard.address().ip()), guard.port());
            let (target, is_private) = targets.get(&key).copied().unzip();
            guard.is_private = is_private == Some(true);
            if let Err(error) = guard.lead_to(target) {
                tracing::warn!(port = guard.port(), %error, "could not start the proxy of a published port");
            }
        }
    }

    pub(crate) fn netns_of_container(&self, container: &str) -> Option<Arc<Netns>> {
        self.inner.state.lock().allocations.get(container)?.netns.clone()
    }
}

/// Parses six hexadecimal bytes.
pub fn parse_mac(text: &str) -> Result<[u8; 6]> {
    let byte = |word: &str| match word.bytes().all(|b| b.is_ascii_hexdigit()) {
        true => u8::from_str_radix(word, 16).ok(),
        false => None,
    };
    let bytes: Option<Vec<u8>> = text.split([':', '-']).map(byte).collect();
    bytes
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or_else(|| Error::invalid(format!("invalid MAC address: {text}")))
}

#[cfg(test)]
mod tests {
    use super::parse_mac;

    #[test]
    fn hardware_addresses_are_six_whole_bytes() {
        assert_eq!(
            parse_mac("02:42:ac:11:00:02").unwrap(),
            [2, 0x42, 0xac, 0x11, 0, 2]
        );
        assert_eq!(
            parse_mac("02-42-ac-11-00-02").unwrap(),
            [2, 0x42, 0xac, 0x11, 0, 2]
        );
        for bad in [
            "",
            "02:42:zz:ac:11:00:02",
            "02:42:ac:11:00",
            "02:42:ac:11:00:+2",
            "2:42:ac:11:00:102",
        ] {
            assert!(parse_mac(bad).is_err(), "{bad}");
        }
    }
}
