//! Startup: loads the networks, creates the three predefined ones if missing, and converges the kernel.

use crate::attached::Cluster;
use crate::config::Bridge;
use crate::driver::Driver;
use crate::plugin::PluginDrivers;
use crate::record::{Record, new_id, now};
use crate::request::Containers;
use crate::resolver_recovery::LoadedNames;
use crate::table::{Net, NetworkTable};
use crate::{default_bridge, store};
use parking_lot::RwLock;
use shoal_api_backend::{Class, Error, Result};
use shoal_node_core_network::dns::Zone;
use shoal_node_core_network::ipam;
use shoal_node_core_network::netplan;
use shoal_node_drivers_network::{Links, Nft, delete_orphans, rootless, table_name};
use shoal_node_drivers_plugins::Plugins;
use std::path::Path;
use std::sync::Arc;

/// Blocks.
pub fn open(
    sid: &str,
    data_root: &Path,
    exec_root: &Path,
    plugins: Plugins,
    config: &Bridge,
    containers: impl Containers,
    cluster: Option<Cluster>,
) -> Result<NetworkTable> {
    let dir = data_root.join("networks");
    let stored = store::load(&dir)?;
    let drivers = PluginDrivers::open(plugins, &dir, exec_root, &stored)?;
    let links = Links::open().map_err(Error::internal)?;
    match delete_orphans(sid, &links) {
        Ok(gone) if gone.is_empty() => {}
        Ok(gone) => tracing::info!(tables = ?gone, "deleted nftables rules of daemons that no longer run"),
        Err(error) => tracing::warn!(%error, "could not delete nftables rules of daemons that no longer run"),
    }
    if !config.iptables {
        tracing::warn!(
            "--iptables=false leaves the host's firewall unchanged, but the daemon still writes its own nftables rules, \
             and requests for published ports bypass the host's input rules"
        );
    }
    let nft = Nft::open(table_name(sid)).map_err(Error::internal)?;
    let mut pools = match config.pools.as_slice() {
        [] => ipam::default_pools(),
        given => given
            .iter()
            .map(|(base, size)| ipam::AddressPool {
                base: *base,
                size: *size,
            })
            .collect(),
    };
    if !pools.iter().any(|pool| ipam::is_v6(pool.base)) {
        pools.push(ipam::local_pool(sid));
    }
    let table = NetworkTable::new(
        sid,
        links,
        nft,
        dir,
        pools,
        config,
        Box::new(containers),
        cluster,
        drivers,
    )?;
    for record in stored {
        insert(&table, record)?;
    }
    for (name, kind) in [("host", Driver::Host), ("none", Driver::Null)] {
        if table.find(name).is_err() {
            let record = Record {
                id: new_id(),
                name: name.into(),
                created: now(),
                driver: kind,
                ..Record::default()
            };
            store::save(&table.inner.dir, &record)?;
            insert(&table, record)?;
        }
    }
    default_bridge::make(&table, config)?;
    // Only a failure of the default bridge prevents the daemon from starting.
    if let Ok(bridge) = table.find("bridge") {
        table.ensure_link(&bridge)?;
    }
    table.ensure_all();
    user_chains();
    Ok(table)
}

/// Creates the chains for the administrator's rules, also after a flush.
pub(crate) fn user_chains() {
    if let Err(error) = shoal_node_drivers_network::ensure_user_chains() {
        tracing::warn!(%error, "could not create the nftables chains for user rules");
    }
}

pub(crate) fn insert(table: &NetworkTable, record: Record) -> Result<()> {
    let pools = record
        .pools()
        .map_err(|e| Error::from_source(Class::InvalidParameter, e))?;
    let zone = Arc::new(RwLock::new(Zone::new(&record.name)));
    let bridge = record.plan();
    let mut net = Net {
        _plugins: table.inner.drivers.hold(&record),
        record,
        bridge,
        pools,
        zone,
    };
    let mut state = table.inner.state.lock();
    // A cluster network changes under its containers, whose resolvers hold its zone.
    if let Some(old) = state
        .networks
        .get(&net.record.id)
        .filter(|old| old.record.driver == Driver::Overlay)
    {
        net.zone = old.zone.clone();
        for pool in &mut net.pools {
            if let Some(used) = old.pools.iter().find(|used| used.subnet() == pool.subnet()) {
                pool.clone_from(used);
            }
        }
    }
    state.networks.insert(net.record.id.clone(), net);
    Ok(())
}

/// Converges the rules and deletes unused veths, after all containers are recovered.
pub fn finish_recovery(table: &NetworkTable) -> Result<()> {
    table.resume_resolvers(LoadedNames::Containers);
    rootless::close_unclaimed(rootless::Owner::Container);
    table.recover_plugins();
    table.inspect_other_engines(None)?;
    table.repair()?;
    // Before containers start. If it fails, `watch` reports it and retries.
    let _ = table.configure_firewall();
    let plan = table.plan()?;
    let shown = table
        .inner
        .links
        .list_ours(&netplan::link_prefix(&table.inner.sid))
        .map_err(Error::internal)?;
    for link in netplan::stale_links(shown.iter().map(String::as_str), &plan) {
        // The plan does not include veths on cluster networks.
        if table.is_veth_in_use(&link) {
            continue;
        }
        if let Err(error) = table.inner.links.delete_veth(&link) {
            tracing::warn!(link, %error, "could not delete stale veth");
        }
    }
    Ok(())
}
