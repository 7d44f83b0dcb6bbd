//! Addresses of a container on its networks, taken and given back.

use super::asked;
use super::endpoint::{Attach, Endpoint, EndpointIp};
use super::record::Record;
use super::table::{NetworkTable, State};
use crate::containers::Record as Container;
use crate::error::{Result, conflict, invalid, not_found};
use shoal_api_types::network::EndpointSettings;
use shoal_node_core_host::{ipam, netplan};

impl NetworkTable {
    /// One of each family that the network has.
    pub(super) fn take_addresses(
        &self,
        container: &Container,
        record: &Record,
        asked: &EndpointSettings,
        endpoint: &mut Endpoint,
    ) -> Result<()> {
        let failed = |e: ipam::Error| match e {
            ipam::Error::InUse => conflict(e.to_string()),
            ipam::Error::Exhausted { .. } => conflict(format!("{e}: {} ({})", record.name, record.id)),
            e => invalid(e.to_string()),
        };
        let requested = self
            .inner
            .registry
            .requested_addresses(&record.name, &container.id);
        let l3 = matches!(endpoint.attach, Attach::Sub { kind: super::endpoint::Sub::Ipvlan { mode, .. }, .. } if mode > 0);
        let mut state = self.inner.state.lock();
        let net = state
            .networks
            .get_mut(&record.id)
            .ok_or_else(|| not_found(format!("network {} not found", record.name)))?;
        let families = [Some(false), Some(true).filter(|_| !without_six(container))];
        for v6 in families.into_iter().flatten() {
            let led_by = net.record.default_gateway(v6);
            let Some(pool) = net.pool(v6) else { continue };
            let taken = match asked::address(asked, v6)? {
                Some(address) => pool.take(address).map(|()| address),
                None => pool.take_next_beside(&requested),
            };
            let ip = taken.map(|address| EndpointIp {
                address,
                prefix_len: pool.subnet().prefix_len(),
                gateway: match pool.gateway() {
                    _ if record.internal => None,
                    // Everything is on the link.
                    Some(_) if l3 => Some(netplan::any_address(v6)),
                    gateway => led_by.or(gateway),
                },
            });
            match ip {
                Ok(ip) if v6 => endpoint.v6 = Some(ip),
                Ok(ip) => endpoint.v4 = Some(ip),
                Err(e) => {
                    give_back(&mut state, endpoint);
                    return Err(failed(e));
                }
            }
        }
        Ok(())
    }
}

/// Whether IPv6 is switched off inside of the container: an address that nobody answers at must not be in its names.
fn without_six(container: &Container) -> bool {
    let off = container.host.sysctls.get("net.ipv6.conf.all.disable_ipv6");
    off.is_some_and(|off| off.trim() == "1")
}

pub(super) fn give_back(state: &mut State, endpoint: &Endpoint) {
    for ip in endpoint.ips() {
        let net = state.networks.get_mut(&endpoint.network_id);
        if let Some(pool) = net.and_then(|n| n.pool(ip.address.is_ipv6())) {
            pool.release(ip.address);
        }
    }
}
