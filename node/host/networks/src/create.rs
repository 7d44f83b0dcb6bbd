//! `docker network create`: validates the request, chooses subnets, and creates the network on disk and in the kernel.

use crate::driver::Driver;
use crate::endpoint_settings::join_errors;
use crate::open::insert;
use crate::plugin::CLEANUP_TIMEOUT;
use crate::record::{Record, Subnet, new_id, now};
use crate::table::NetworkTable;
use crate::{store, sub};
use ipnet::IpNet;
use shoal_api_backend::{Class, Error, Result};
use shoal_api_types::network::{IpamConfig, NetworkCreateRequest};
use shoal_node_core_host::labels::{self, Place};
use shoal_node_core_host::names::short_id;
use shoal_node_core_network::bridgeopts::{self, BridgeOptions};
use shoal_node_core_network::ipam::{self, Pool};
use shoal_node_core_network::netplan::announce::Schedule;
use std::collections::BTreeMap;
use std::net::IpAddr;

pub(crate) const OVERLAPS: &str = "invalid pool request: Pool overlaps with other one on this address space";

impl NetworkTable {
    /// Creates a local network. Blocks.
    pub fn create(&self, request: NetworkCreateRequest) -> Result<Record> {
        check_request(self, &request)?;
        let mut record = read(self, request)?;
        let drivers = &self.inner.drivers;
        if !record.uses_plugins() {
            return create(self, &mut record).map(|()| record);
        }
        drivers.creating.lock().insert(record.id.clone());
        let created = create(self, &mut record);
        drivers.creating.lock().remove(&record.id);
        if created.is_err() && drivers.journal.release(&record.id) {
            drivers.journal.wait(Some(&record), CLEANUP_TIMEOUT);
        }
        created.map(|()| record)
    }
}

fn check_request(table: &NetworkTable, request: &NetworkCreateRequest) -> Result<()> {
    let name = request.name.trim();
    if name.is_empty() {
        return Err(Error::invalid("invalid name: name is empty"));
    }
    labels::check(
        Place::Network,
        &request.labels.clone().into_map(),
        &BTreeMap::new(),
    )
    .map_err(Error::invalid)?;
    if name.contains('/') {
        return Err(Error::invalid(format!("invalid network name: {name:?}")));
    }
    if matches!(name, "bridge" | "host" | "none" | "default" | "container") {
        return Err(Error::forbidden(format!(
            "operation is not permitted on predefined {name} network"
        )));
    }
    if table.all().iter().any(|r| r.name == name) {
        return Err(Error::conflict(format!(
            "network with name {name} already exists"
        )));
    }
    match Driver::from(request.driver.clone()) {
        _ if request.config_only => {}
        Driver::Bridge | Driver::Macvlan | Driver::Ipvlan | Driver::Plugin(_) => {}
        Driver::Host | Driver::Null => {
            return Err(Error::forbidden(format!(
                "only one instance of {:?} network is allowed",
                request.driver
            )));
        }
        Driver::Overlay => return Err(Error::forbidden("an overlay network needs a swarm")),
    }
    if request.ingress && !request.config_only {
        return Err(Error::forbidden(
            "Ingress network can only be global scope network",
        ));
    }
    Ok(())
}

fn create(table: &NetworkTable, record: &mut Record) -> Result<()> {
    if !record.config_only {
        Schedule::parse(&record.options).map_err(Error::invalid)?;
        check_pools(record)?;
    }
    if record.driver == Driver::Bridge && !record.config_only {
        let options = BridgeOptions::parse(&record.options, record.internal).map_err(Error::invalid)?;
        let own = || format!("br-{}", short_id(&record.id));
        record.link = options.name.unwrap_or_else(own);
        let there = table.inner.links.get(&record.link).map_err(Error::internal)?;
        record.link_of_user = there.is_some_and(|shown| !shown.is_made_here());
        check_bridge_subnets(record)?;
    }
    if sub::is_sub(record) {
        sub::choose_parent(table, record)?;
        sub::check(table, record)?;
    }
    if record.uses_plugins() {
        table.prepare_plugin_network(record)?;
        if record.driver == Driver::Bridge {
            check_bridge_subnets(record)?;
        }
    }
    allocate_subnets(table, record)?;
    // The file comes first and goes last, so a daemon that is killed leaves no interface without a network.
    let created = table
        .create_plugin_network(record)
        .and_then(|()| store::save(&table.inner.dir, record));
    let created = created.and_then(|()| {
        table.ensure_link(record)?;
        if sub::is_sub(record) {
            sub::check_kernel(table, record)?;
        } else if record.plan().is_some() {
            table.converge(false)?;
            table.add_to_firewall(record);
        }
        Ok(())
    });
    if let Err(error) = created {
        table.inner.state.lock().networks.remove(&record.id);
        if let Err(error) = table.destroy(record) {
            tracing::warn!(network = record.name, %error, "could not remove a partly created network");
        }
        return Err(error);
    }
    Ok(())
}

/// Builds the record from the request and its configuration-only network.
fn read(table: &NetworkTable, request: NetworkCreateRequest) -> Result<Record> {
    let has_operator_field =
        request.ingress || request.internal || request.attachable || !request.scope.is_empty();
    if request.config_only && has_operator_field {
        return Err(Error::forbidden(
            "configuration network can only contain network specific fields. \
             Network operator fields like [ ingress | internal | attachable | scope ] are not supported.",
        ));
    }
    let mut options = request.options.into_map();
    let kind = Driver::from(request.driver);
    if let Some(default) = table.inner.config.network_options.get(kind.as_str())
        && request.config_from.is_none()
        && !request.config_only
    {
        for (key, value) in default {
            options.entry(key.clone()).or_insert_with(|| value.clone());
        }
    }
    let ipam = request.ipam.unwrap_or_default();
    let from = request.config_from.map(|c| c.network).unwrap_or_default();
    let (enable_ipv4, enable_ipv6) =
        bridgeopts::families(request.enable_ipv4, request.enable_ipv6, &mut options)
            .map_err(Error::invalid)?;
    let mut record = Record {
        id: new_id(),
        name: request.name.trim().to_owned(),
        created: now(),
        driver: if request.config_only { Driver::Null } else { kind },
        internal: request.internal,
        attachable: request.attachable,
        enable_ipv4,
        enable_ipv6,
        config_only: request.config_only,
        config_from: from.clone(),
        labels: request.labels.into_map(),
        ipam_driver: if ipam.driver.is_empty() {
            "default".into()
        } else {
            ipam.driver.clone()
        },
        ipam_options: ipam.options.clone().into_map(),
        ipam_options_null: ipam.options.0.is_none(),
        subnets: subnets(&ipam.config)?,
        options,
        ..Record::default()
    };
    if !from.is_empty() {
        if record.config_only {
            return Err(Error::forbidden(
                "a configuration network cannot depend on another configuration network",
            ));
        }
        let given = !record.subnets.is_empty()
            || !record.labels.is_empty()
            || !record.ipam_options.is_empty()
            || record.ipam_driver != "default"
            || !record.enable_ipv4
            || record.enable_ipv6;
        if given {
            return Err(Error::forbidden(
                "user specified configurations are not supported if the network depends on a configuration network",
            ));
        }
        if !record.options.is_empty() {
            return Err(Error::forbidden(
                "network driver options are not supported if the network depends on a configuration network",
            ));
        }
        let source = table.find(&from).ok().filter(|r| r.config_only);
        let source = source
            .ok_or_else(|| Error::not_found(format!("configuration network {from:?} does not exist")))?;
        record.options = source.options;
        record.labels = source.labels;
        record.subnets = source.subnets;
        record.ipam_driver = source.ipam_driver;
        record.ipam_options = source.ipam_options;
        record.internal |= source.internal;
        record.enable_ipv4 = source.enable_ipv4;
        record.enable_ipv6 = source.enable_ipv6;
    }
    if !record.enable_ipv4 && !record.enable_ipv6 {
        return Err(Error::invalid("IPv4 or IPv6 must be enabled"));
    }
    Ok(record)
}

/// Parses the subnets and reports all their errors together.
fn subnets(config: &[IpamConfig]) -> Result<Vec<Subnet>> {
    let mut errors = Vec::new();
    let mut out = Vec::new();
    let empty = |one: &&IpamConfig| {
        let all = [&one.subnet, &one.gateway, &one.ip_range];
        all.iter().all(|text| text.is_empty()) && one.auxiliary_addresses.is_empty()
    };
    for one in config.iter().filter(|one| !empty(one)) {
        let text = &one.subnet;
        let Ok(net) = text.parse::<IpNet>() else {
            errors.push(format!("invalid subnet {text}: invalid CIDR block notation"));
            continue;
        };
        if net.trunc() != net {
            errors.push(format!("invalid subnet {net}: it should be {}", net.trunc()));
        }
        let mut faults = Vec::new();
        let mut subnet = Subnet {
            given: true,
            ..Subnet::new(net)
        };
        if !one.ip_range.is_empty() {
            subnet.range = range_of(net, &one.ip_range, &mut faults);
        }
        if !one.gateway.is_empty() {
            let gateway = address_of(net, &one.gateway);
            subnet.gateway = gateway
                .map_err(|fault| faults.push(format!("invalid gateway {}: {fault}", one.gateway)))
                .ok();
        }
        for (name, text) in one.auxiliary_addresses.iter() {
            match address_of(net, text) {
                Ok(address) => drop(subnet.aux.insert(name.clone(), address)),
                Err(fault) => faults.push(format!("invalid auxiliary address {name}: {fault}")),
            }
        }
        // Only the subnet itself can still be invalid.
        if faults.is_empty()
            && let Err(e) = Pool::new(subnet.net, subnet.range, subnet.gateway)
        {
            faults.push(e.to_string());
        }
        errors.extend(faults);
        out.push(subnet);
    }
    join_errors("invalid network config", &errors)?;
    Ok(out)
}

/// Parses a range within its subnet, or adds its errors to `faults`.
fn range_of(net: IpNet, text: &str, faults: &mut Vec<String>) -> Option<IpNet> {
    let before = faults.len();
    let mut fault = |what: String| faults.push(format!("invalid ip-range {text}: {what}"));
    let Ok(range) = text.parse::<IpNet>() else {
        fault("invalid CIDR block notation".into());
        return None;
    };
    if ipam::is_v6(range) != ipam::is_v6(net) {
        fault(format!("parent subnet is an {} block", family(net)));
        return None;
    }
    if range.prefix_len() < net.prefix_len() {
        fault(format!("CIDR block is bigger than its parent subnet {net}"));
    }
    if range.trunc() != range {
        fault(format!("it should be {}", range.trunc()));
    }
    if !ipam::overlaps(net, range) {
        fault(format!("parent subnet {net} doesn't contain ip-range"));
    }
    (faults.len() == before).then_some(range)
}

fn address_of(net: IpNet, text: &str) -> std::result::Result<IpAddr, String> {
    let address: IpAddr = text.parse().map_err(|_| "invalid address".to_owned())?;
    if address.is_ipv6() != ipam::is_v6(net) {
        return Err(format!("parent subnet is an {} block", family(net)));
    }
    match net.contains(&address) {
        true => Ok(address),
        false => Err(format!("parent subnet {net} doesn't contain this address")),
    }
}

fn family(net: IpNet) -> &'static str {
    match ipam::is_v6(net) {
        true => "IPv6",
        false => "IPv4",
    }
}

/// Checks what applies to the subnets of every driver.
fn check_pools(record: &Record) -> Result<()> {
    if record.ipam_driver == "null" {
        if !record.subnets.is_empty() {
            return Err(Error::invalid(
                "null ipam driver does not handle specific address pool requests",
            ));
        }
        if record.network_plugin().is_some() {
            return Ok(());
        }
        let family = if record.enable_ipv4 { 4 } else { 6 };
        return Err(Error::invalid(format!("ipv{family} pool is empty")));
    }
    for (at, subnet) in record.subnets.iter().enumerate() {
        if record.subnets[..at]
            .iter()
            .any(|other| ipam::overlaps(subnet.net, other.net))
        {
            return Err(Error::forbidden(OVERLAPS));
        }
        if let Some(gateway) = subnet
            .gateway
            .filter(|g| g.is_ipv4() && ipam::is_reserved(subnet.net, *g))
        {
            let why = ipam::Error::InUse;
            return Err(Error::invalid(format!(
                "failed to allocate gateway ({gateway}): {why}"
            )));
        }
    }
    Ok(())
}

fn check_bridge_subnets(record: &Record) -> Result<()> {
    for v6 in [false, true] {
        if record.subnets.iter().filter(|s| ipam::is_v6(s.net) == v6).count() > 1 {
            return Err(Error::forbidden("bridge driver doesn't support multiple subnets"));
        }
    }
    let mut subnets = record.used_subnets();
    subnets.try_for_each(|subnet| ipam::check_bridge_subnet(subnet.net).map_err(Error::invalid))
}

/// Chooses the missing subnets and inserts the network into the table, so that the next create sees them.
fn allocate_subnets(table: &NetworkTable, record: &mut Record) -> Result<()> {
    let inner = &table.inner;
    let _turn = inner.choosing.lock();
    let others = table.all();
    if others.iter().any(|r| r.name == record.name) {
        return Err(Error::conflict(format!(
            "network with name {} already exists",
            record.name
        )));
    }
    if record.config_only {
        return insert(table, record.clone());
    }
    // Two networks on one bridge would mix their containers, and removing one would delete the bridge of both.
    if let Some(other) = others
        .iter()
        .find(|r| record.driver == Driver::Bridge && r.link == record.link)
    {
        return Err(Error::forbidden(format!(
            "cannot create network {} ({link}): conflicts with network {} ({link}): networks have same bridge name",
            record.id,
            other.id,
            link = record.link
        )));
    }
    let theirs: Vec<IpNet> = others
        .iter()
        .filter(|r| !r.config_only && r.ipam_plugin().is_none())
        .flat_map(|r| r.used_subnets().map(|s| s.net))
        .collect();
    // An IPAM plugin has an address space of its own.
    for subnet in record.used_subnets().filter(|subnet| subnet.assigned.is_none()) {
        if theirs.iter().any(|other| ipam::overlaps(*other, subnet.net)) {
            return Err(Error::forbidden(OVERLAPS));
        }
    }
    if record.driver == Driver::Bridge {
        table.check_unshared(record)?;
    }
    for v6 in [false, true] {
        let wanted = if v6 {
            record.enable_ipv6
        } else {
            record.enable_ipv4
        };
        if !wanted || record.subnets.iter().any(|s| ipam::is_v6(s.net) == v6) {
            continue;
        }
        let mut used = inner.links.used_subnets(None).map_err(Error::internal)?;
        used.extend(&theirs);
        let nodes = inner.overlay.node_addresses.lock().clone();
        used.extend(nodes.into_iter().map(|address| IpNet::V4(address.into())));
        let net = ipam::pick_subnet(&inner.pools, &used, v6).map_err(Error::internal)?;
        record.subnets.push(Subnet::new(net));
    }
    // A pool without a gateway reserves no address for it.
    let pools = record
        .pools()
        .map_err(|e| Error::from_source(Class::InvalidParameter, e))?;
    for subnet in record
        .subnets
        .iter_mut()
        .filter(|s| !s.given && s.assigned.is_none())
    {
        let pool = pools.iter().find(|p| p.subnet() == subnet.net);
        subnet.gateway = pool.and_then(Pool::gateway);
    }
    insert(table, record.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_subnet_errors_are_reported_together() {
        let one = |subnet: &str, gateway: &str, range: &str| IpamConfig {
            subnet: subnet.into(),
            gateway: gateway.into(),
            ip_range: range.into(),
            ..IpamConfig::default()
        };
        let join_errors = |config: &[IpamConfig]| subnets(config).map_err(|e| e.message);
        assert_eq!(
            join_errors(&[one("10.0.0.0/24", "10.0.0.9", "10.0.0.0/25")])
                .unwrap()
                .len(),
            1
        );
        assert_eq!(
            join_errors(&[one("10.99.3.0/24", "10.99.4.1", "")]).unwrap_err(),
            "invalid network config:\ninvalid gateway 10.99.4.1: parent subnet 10.99.3.0/24 doesn't contain this address"
        );
        assert_eq!(
            join_errors(&[
                one("10.99.1.0/33", "", ""),
                one("10.99.3.0/24", "", "10.99.4.0/25")
            ])
            .unwrap_err(),
            "invalid network config:\n* invalid subnet 10.99.1.0/33: invalid CIDR block notation\n\
             * invalid ip-range 10.99.4.0/25: parent subnet 10.99.3.0/24 doesn't contain ip-range"
        );
        assert_eq!(
            join_errors(&[one("10.99.3.7/24", "fd00::1", "10.99.0.0/8")]).unwrap_err(),
            "invalid network config:\n* invalid subnet 10.99.3.7/24: it should be 10.99.3.0/24\n\
             * invalid ip-range 10.99.0.0/8: CIDR block is bigger than its parent subnet 10.99.3.7/24\n\
             * invalid ip-range 10.99.0.0/8: it should be 10.0.0.0/8\n\
             * invalid gateway fd00::1: parent subnet is an IPv4 block"
        );
        assert_eq!(
            join_errors(&[one("", "10.0.0.1", "")]).unwrap_err(),
            "invalid network config:\ninvalid subnet : invalid CIDR block notation"
        );
        assert!(join_errors(&[one("0.0.0.0/0", "", "")]).is_err());
    }
}
