//! The records of cluster networks in the table.

use crate::driver::Driver;
use crate::open::insert;
use crate::record::{Record, Subnet, now};
use crate::store;
use crate::table::NetworkTable;
use ipnet::IpNet;
use shoal_api_backend::{Error, Result};
use shoal_api_types::network::EndpointSettings;
use shoal_node_core_network::overlay::{OverlayPlan, Segment};
use std::net::IpAddr;

const MTU: &str = "com.docker.network.driver.mtu";

impl NetworkTable {
    /// Keeps exactly the networks of the plan, and those that still have containers.
    pub(super) fn keep_records(&self, plan: &OverlayPlan) -> Result<()> {
        for segment in plan.segments.values() {
            let record = Record {
                id: segment.id.clone(),
                name: segment.name.clone(),
                created: now(),
                driver: Driver::Overlay,
                // The default route is over the gateway bridge, not over the network itself.
                internal: true,
                attachable: segment.attachable,
                // After a downgrade, any other value would cost running containers their names.
                options: [(MTU.to_owned(), segment.mtu.link.to_string())].into(),
                enable_ipv6: segment.six.is_some(),
                subnets: subnets(segment),
                link: segment.bridge.clone(),
                ..Record::default()
            };
            let known = self.find(&segment.id).ok();
            let renamed = known.as_ref().is_some_and(|known| known.name != record.name);
            let same = known.is_some_and(|known| {
                known.link == record.link
                    && known.subnets == record.subnets
                    && known.options == record.options
            });
            if !same {
                store::save(&self.inner.dir, &record)?;
                insert(self, record)?;
            } else if renamed {
                // Deleted while containers are stopping on it: they keep its zone.
                store::save(&self.inner.dir, &record)?;
                self.inner.state.lock().networks.rename(&record.id, &record.name);
            }
        }
        let gone = self.all().into_iter().filter(|record| {
            record.driver == Driver::Overlay
                && !plan.segments.contains_key(&record.id)
                && self.on(&record.id).is_empty()
        });
        for record in gone {
            store::remove(&self.inner.dir, &record.id)?;
            self.inner.state.lock().networks.remove(&record.id);
        }
        Ok(())
    }
}

fn subnets(segment: &Segment) -> Vec<Subnet> {
    let four = (IpNet::from(segment.subnet), IpAddr::from(segment.gateway));
    let six = segment
        .six
        .map(|(net, gateway)| (IpNet::from(net), IpAddr::from(gateway)));
    let subnet = |(net, gateway)| Subnet {
        gateway: Some(gateway),
        given: true,
        ..Subnet::new(net)
    };
    let retired = segment
        .retired
        .map(|(net, gateway)| (IpNet::from(net), IpAddr::from(gateway)));
    std::iter::once(four)
        .chain(retired)
        .chain(six)
        .map(subnet)
        .collect()
}

/// Refuses an endpoint on a cluster network without an address from the cluster.
pub(crate) fn check_endpoint(record: &Record, settings: &EndpointSettings) -> Result<()> {
    let given = settings
        .ipam_config
        .as_ref()
        .is_some_and(|config| !config.ipv4_address.is_empty());
    if record.driver != Driver::Overlay || given {
        return Ok(());
    }
    Err(Error::conflict(format!(
        "could not attach to cluster network {}: the cluster has assigned no address",
        record.name
    )))
}
