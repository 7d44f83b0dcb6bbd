//! The networks of a starting daemon: read from disk, the three that are always there made when missing, the kernel
//! brought in line.

use super::attached::Cluster;
use super::default_bridge;
use super::record::Record;
use super::table::{Net, NetworkTable, driver};
use crate::clock;
use crate::config::Bridge;
use crate::containers::Registry;
use crate::error::{Result, invalid, io};
use crate::events::Events;
use crate::{files, ids};
use parking_lot::RwLock;
use shoal_node_core_host::dns::Zone;
use shoal_node_core_host::ipam;
use shoal_node_core_host::netplan;
use shoal_node_drivers_network::{Links, Nft, delete_orphans, table_name};
use std::path::Path;
use std::sync::Arc;

/// Reads and makes; blocks.
pub fn open(
    sid: &str,
    data_root: &Path,
    config: &Bridge,
    events: Events,
    registry: Registry,
    cluster: Option<Cluster>,
) -> Result<NetworkTable> {
    let dir = data_root.join("networks");
    files::make_dir(&dir, 0o700).map_err(io("create", dir.display()))?;
    let links = Links::open().map_err(driver)?;
    match delete_orphans(sid, &links) {
        Ok(gone) if gone.is_empty() => {}
        Ok(gone) => tracing::info!(tables = ?gone, "deleted nftables rules of daemons that no longer run"),
        Err(error) => tracing::warn!(%error, "could not delete nftables rules of daemons that no longer run"),
    }
    if !config.iptables {
        tracing::warn!(
            "iptables is false: the host's firewall is not changed, but the daemon's own nftables rules are still written, \
             and requests for published ports bypass the host's input rules"
        );
    }
    let nft = Nft::open(table_name(sid)).map_err(driver)?;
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
        dir.clone(),
        events,
        pools,
        config,
        registry,
        cluster,
    )?;
    for record in read(&dir)? {
        insert(&table, record)?;
    }
    for (name, kind) in [("host", "host"), ("none", "null")] {
        if table.find(name).is_err() {
            let record = Record {
                id: ids::new(),
                name: name.into(),
                created: clock::now(),
                driver: kind.into(),
                ..Record::default()
            };
            table.save(&record)?;
            insert(&table, record)?;
        }
    }
    default_bridge::make(&table, config)?;
    // Without its default bridge a daemon does not start; one network of a user's that cannot be does not keep it from it.
    if let Ok(bridge) = table.find("bridge") {
        table.ensure_link(&bridge)?;
    }
    table.ensure_all();
    user_chains();
    Ok(table)
}

/// There for the rules of whoever runs the host, also after a flush.
pub(super) fn user_chains() {
    if let Err(error) = shoal_node_drivers_network::ensure_user_chains() {
        tracing::warn!(%error, "could not create the nftables chains for user rules");
    }
}

fn read(dir: &Path) -> Result<Vec<Record>> {
    let mut out = Vec::new();
    for entry in std::fs::read_dir(dir)
        .map_err(io("list", dir.display()))?
        .flatten()
    {
        let path = entry.path();
        if path.extension().is_none_or(|e| e != "json") {
            continue;
        }
        match files::read_json::<Record>(&path) {
            Ok(Some(record)) => out.push(record),
            Ok(None) => {}
            Err(error) => {
                tracing::error!(path = %path.display(), %error, "could not read a network's configuration")
            }
        }
    }
    Ok(out)
}

pub(super) fn insert(table: &NetworkTable, record: Record) -> Result<()> {
    let pools = record.pools().map_err(|e| invalid(e.to_string()))?;
    let zone = Arc::new(RwLock::new(Zone::new(&record.name)));
    let bridge = record.plan();
    let net = Net {
        record,
        bridge,
        pools,
        zone,
    };
    let mut state = table.inner.state.lock();
    state.networks.insert(net.record.id.clone(), net);
    Ok(())
}

/// After all containers were found again: rules as they should be, and no veth that nobody holds.
pub fn finish_recovery(table: &NetworkTable) -> Result<()> {
    table.inspect_other_engines()?;
    table.mend()?;
    // Before containers start. If it fails, `tend` reports it and retries.
    let _ = table.configure_firewall();
    let plan = table.plan()?;
    let shown = table
        .inner
        .links
        .list_ours(&netplan::link_prefix(&table.inner.sid))
        .map_err(driver)?;
    for link in netplan::stale_links(shown.iter().map(String::as_str), &plan) {
        // A veth on a network of the cluster is in no plan of this host's own networks.
        if table.is_held(&link) {
            continue;
        }
        if let Err(error) = table.inner.links.delete_veth(&link) {
            tracing::warn!(link, %error, "could not delete stale veth");
        }
    }
    Ok(())
}
