//! The networks of a starting daemon: read from disk, the three that are always there made when missing, the kernel
//! brought in line. And the thread that keeps it in line.

use super::attached::Cluster;
use super::default_bridge;
use super::record::Record;
use super::table::{Net, NetworkTable, driver};
use crate::clock;
use crate::config::Bridge;
use crate::containers::Registry;
use crate::error::{Result, invalid, io, system};
use crate::events::Events;
use crate::{files, ids};
use parking_lot::RwLock;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shoal_node_core_host::dns::Zone;
use shoal_node_core_host::ipam;
use shoal_node_core_host::netplan;
use shoal_node_drivers_network::{LinkWatch, Links, Nft, delete_orphans, table_name};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How often the kernel is looked at although nothing was heard: for what it gives no clear notice of, such as a veth that
/// was taken off its bridge or a sysctl under /proc/sys.
const LOOK_SECONDS: i64 = 60;
/// Whoever deletes again and again is answered no more often than this.
const REST: Duration = Duration::from_millis(100);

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
        Ok(gone) => tracing::info!(tables = ?gone, "nftables rules of engines that are gone were deleted"),
        Err(error) => tracing::warn!(%error, "nftables rules of engines that are gone could not be deleted"),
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
fn user_chains() {
    if let Err(error) = shoal_node_drivers_network::ensure_user_chains() {
        tracing::warn!(%error, "the chains for the host's own rules could not be made");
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
            Err(error) => tracing::error!(path = %path.display(), %error, "a network's file cannot be read"),
        }
    }
    Ok(out)
}

pub(super) fn insert(table: &NetworkTable, record: Record) -> Result<()> {
    let pools = record.pools().map_err(|e| invalid(e.to_string()))?;
    let zone = Arc::new(RwLock::new(Zone::new(&record.name)));
    let net = Net { record, pools, zone };
    let mut state = table.inner.state.lock();
    state.networks.insert(net.record.id.clone(), net);
    Ok(())
}

/// After all containers were found again: rules as they should be, and no veth that nobody holds.
pub fn finish_recovery(table: &NetworkTable) -> Result<()> {
    table.mend()?;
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
            tracing::warn!(link, %error, "a stale veth could not be pulled");
        }
    }
    Ok(())
}

/// Keeps bridges and rules there, whoever deletes them. Ends with the table.
pub fn tend(table: &NetworkTable) -> Result<()> {
    let mut rules = table.inner.nft.watch().map_err(driver)?;
    rules.also_own(table.overlay_ports());
    let mut links = LinkWatch::open().map_err(driver)?;
    let weak = Arc::downgrade(&table.inner);
    let work = move || {
        let timeout = Timespec {
            tv_sec: LOOK_SECONDS,
            tv_nsec: 0,
        };
        loop {
            let mut fds = [
                PollFd::new(&rules, PollFlags::IN),
                PollFd::new(&links, PollFlags::IN),
            ];
            let heard = !matches!(poll(&mut fds, Some(&timeout)), Ok(0) | Err(_));
            let Some(inner) = weak.upgrade() else { return };
            let table = NetworkTable { inner };
            // Both, so that what was heard of is taken off both.
            let touched = [
                rules.touched().unwrap_or(true),
                links.touched(&table.watched()).unwrap_or(true),
            ];
            if heard && !touched.contains(&true) {
                continue;
            }
            user_chains();
            if let Err(error) = table.mend_overlays() {
                tracing::warn!(%error, "the cluster's networks could not be put right on this host");
            }
            if let Err(error) = table.mend() {
                tracing::warn!(%error, "the host's network could not be put right");
            }
            drop(table);
            std::thread::sleep(REST);
        }
    };
    let thread = std::thread::Builder::new()
        .name("networks".into())
        .stack_size(512 << 10)
        .spawn(work);
    thread
        .map(drop)
        .map_err(|e| system(format!("start the thread that tends the networks: {e}")))
}
