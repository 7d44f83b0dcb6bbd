//! Allocates and releases a container's addresses.

use crate::endpoint::{Attach, Endpoint, EndpointIp};
use crate::endpoint_settings;
use crate::ipv6::has_ipv6;
use crate::record::Record;
use crate::request::EndpointRequest;
use crate::table::{NetworkTable, State};
use shoal_api_backend::{Error, Result};
use shoal_api_types::network::EndpointSettings;
use shoal_node_core_host::ipam::{self, Pool};
use shoal_node_core_host::netplan;
use std::collections::BTreeSet;
use std::net::IpAddr;

impl NetworkTable {
    /// Allocates one address of each family that the network has.
    pub(crate) fn take_addresses(
        &self,
        container: EndpointRequest<'_>,
        record: &Record,
        settings: &EndpointSettings,
        endpoint: &mut Endpoint,
    ) -> Result<()> {
        let failed = |e: ipam::Error| match e {
            ipam::Error::InUse => Error::conflict(e.to_string()),
            ipam::Error::Exhausted { .. } => Error::conflict(format!("{e}: {} ({})", record.name, record.id)),
            e => Error::invalid(e.to_string()),
        };
        let requested = self
            .inner
            .containers
            .requested_addresses(&record.name, container.id);
        let l3 = matches!(endpoint.attach, Attach::Sub { kind: crate::endpoint::Sub::Ipvlan { mode, .. }, .. } if mode > 0);
        let mut state = self.inner.state.lock();
        let net = state
            .networks
            .get_mut(&record.id)
            .ok_or_else(|| Error::not_found(format!("network {} not found", record.name)))?;
        let families = [Some(false), has_ipv6(container, endpoint).then_some(true)];
        for v6 in families.into_iter().flatten() {
            let custom_gateway = net.record.default_gateway(v6);
            let Some(taken) = take(
                &mut net.pools,
                v6,
                endpoint_settings::address(settings, v6)?,
                &requested,
            ) else {
                continue;
            };
            let ip = taken.map(|(address, pool)| EndpointIp {
                address,
                prefix_len: pool.subnet().prefix_len(),
                gateway: match pool.gateway() {
                    _ if record.internal => None,
                    // In L3 mode every destination is on-link.
                    Some(_) if l3 => Some(netplan::any_address(v6)),
                    gateway => custom_gateway.or(gateway),
                },
            });
            match ip {
                Ok(ip) if v6 => endpoint.v6 = Some(ip),
                Ok(ip) => endpoint.v4 = Some(ip),
                Err(e) => {
                    release_addresses(&mut state, endpoint);
                    return Err(failed(e));
                }
            }
        }
        Ok(())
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

pub(crate) fn release_addresses(state: &mut State, endpoint: &Endpoint) {
    for ip in endpoint.ips() {
        let net = state.networks.get_mut(&endpoint.network_id);
        if let Some(pool) = net.and_then(|n| n.pool_of(ip.address)) {
            pool.release(ip.address);
        }
    }
}
