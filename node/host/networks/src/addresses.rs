//! Allocates and releases a container's addresses.

use crate::driver::Driver;
use crate::endpoint::{Attach, Endpoint, EndpointIp};
use crate::endpoint_settings;
use crate::ipv6::has_ipv6;
use crate::record::Record;
use crate::request::EndpointRequest;
use crate::table::{NetworkTable, State};
use shoal_api_backend::{Error, Result};
use shoal_api_types::network::EndpointSettings;
use shoal_node_core_network::ipam::{self, Pool};
use shoal_node_core_network::netplan;
use std::collections::BTreeSet;
use std::net::IpAddr;

impl NetworkTable {
    /// Allocates one address of each family that the network has. The caller releases the endpoint on failure.
    pub(crate) fn take_addresses(
        &self,
        container: EndpointRequest<'_>,
        record: &Record,
        settings: &EndpointSettings,
        endpoint: &mut Endpoint,
    ) -> Result<()> {
        let failed = |e: ipam::Error| {
            let error = match e {
                ipam::Error::InUse => Error::conflict(e.to_string()),
                ipam::Error::Exhausted { .. } => {
                    Error::conflict(format!("{e}: {} ({})", record.name, record.id))
                }
                _ => Error::invalid(e.to_string()),
            };
            error.with_source(e)
        };
        let requested = self
            .inner
            .containers
            .requested_addresses(&record.name, container.id);
        let l3 = matches!(endpoint.attach, Attach::Sub { kind: crate::endpoint::Sub::Ipvlan { mode, .. }, .. } if mode > 0);
        let families = [Some(false), has_ipv6(container, endpoint).then_some(true)];
        for v6 in families.into_iter().flatten() {
            let wanted = endpoint_settings::address(settings, v6)?;
            let taken = if record.ipam_plugin().is_some() {
                self.request_plugin_address(record, endpoint, v6, wanted)?
            } else {
                let mut state = self.inner.state.lock();
                let net = state
                    .networks
                    .get_mut(&record.id)
                    .ok_or_else(|| Error::not_found(format!("network {} not found", record.name)))?;
                let taken = take(&mut net.pools, v6, wanted, &requested)
                    .transpose()
                    .map_err(failed)?;
                taken.map(|(address, pool)| (pool.with_length(address), pool.gateway()))
            };
            let ip = taken.map(|(net, gateway)| EndpointIp {
                address: net.addr(),
                prefix_len: net.prefix_len(),
                gateway: match gateway {
                    // A plugin reports its gateway in `Join`.
                    _ if record.internal || record.network_plugin().is_some() => None,
                    // In L3 mode every destination is on-link.
                    Some(_) if l3 => Some(netplan::any_address(v6)),
                    gateway => record.default_gateway(v6).or(gateway),
                },
            });
            *(if v6 { &mut endpoint.v6 } else { &mut endpoint.v4 }) = ip;
        }
        Ok(())
    }

    /// Reserves the endpoint's MAC address, or replaces it if another interface on its network has it.
    pub(crate) fn take_mac(&self, endpoint: &mut Endpoint) -> Result<()> {
        // The cluster assigns those of overlay networks, and an ipvlan interface has its parent's.
        if matches!(endpoint.driver, Driver::Overlay | Driver::Ipvlan) {
            return Ok(());
        }
        let mut state = self.inner.state.lock();
        let net = state.networks.get(&endpoint.network_id);
        let bridge = net.and_then(|net| net.bridge.as_ref());
        let is_used = |mac| {
            let mut gateways = bridge.iter().flat_map(|bridge| &bridge.addresses);
            gateways.any(|gateway| netplan::mac_of(gateway.addr()) == mac)
                || (state.macs.values()).any(|(id, used)| *used == mac && *id == endpoint.network_id)
        };
        let (wanted, network) = (netplan::mac_text(endpoint.mac), &endpoint.network);
        let mac = netplan::choose_mac(endpoint.mac, is_used, rand::random).ok_or_else(|| {
            Error::conflict(format!(
                "MAC address {wanted} is in use on network {network}: stop the container that has it, or choose another"
            ))
        })?;
        if mac != endpoint.mac {
            let mac = netplan::mac_text(mac);
            tracing::info!(network, wanted, mac, "replaced a MAC address that is in use");
        }
        endpoint.mac = mac;
        state.reserve_mac(endpoint);
        Ok(())
    }

    /// Frees an endpoint's addresses, and schedules its removal from plugins. Does not block.
    pub(crate) fn release_endpoint(&self, state: &mut State, endpoint: &Endpoint) {
        for ip in endpoint.ips() {
            let net = state.networks.get_mut(&endpoint.network_id);
            if let Some(pool) = net.and_then(|n| n.pool_of(ip.address)) {
                pool.release(ip.address);
            }
        }
        state.macs.remove(&endpoint.endpoint_id);
        self.inner.drivers.journal.release(&endpoint.endpoint_id);
    }
}

impl State {
    pub(crate) fn reserve_mac(&mut self, endpoint: &Endpoint) {
        let entry = (endpoint.network_id.clone(), endpoint.mac);
        self.macs.insert(endpoint.endpoint_id.clone(), entry);
    }
}

/// Takes the wanted address from the subnet that contains it, or else any from the first subnet that has one left. `None` if
/// there is no subnet of the family.
fn take<'p>(
    pools: &'p mut [Pool],
    v6: bool,
    wanted: Option<IpAddr>,
    requested_by_others: &BTreeSet<IpAddr>,
) -> Option<std::result::Result<(IpAddr, &'p Pool), ipam::Error>> {
    let mut failure = None;
    for pool in pools.iter_mut().filter(|pool| ipam::is_v6(pool.subnet()) == v6) {
        let taken = match wanted {
            Some(address) => pool.take(address).map(|()| address),
            None => pool.take_next_beside(requested_by_others),
        };
        match taken {
            Ok(address) => return Some(Ok((address, pool))),
            Err(ipam::Error::InUse) => return Some(Err(ipam::Error::InUse)),
            Err(error) => failure = Some(Err(error)),
        }
    }
    failure
}
