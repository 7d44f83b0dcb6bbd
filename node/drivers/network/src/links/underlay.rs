//! The host's own network, which is outside the engine's namespace for a rootless daemon.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use shoal_node_core_network::underlay::Interface;

use super::{CONTAINERS_GROUP, FILTER_SKIP_STATS, LINK_HEAD_BYTES, Links, used};
use crate::error::Result;
use crate::netlink::{Family, Request, Socket};

const IFLA_PERM_ADDRESS: u16 = 54;

/// Lists the interfaces that have an address or a route. Routes over several interfaces belong to one without a name.
pub fn host_interfaces() -> Result<Vec<Interface>> {
    let mut socket = Socket::open_here(Family::Route)?;
    let mut found: BTreeMap<u32, Interface> = BTreeMap::new();
    for (index, address) in used::addresses(&mut socket)? {
        found.entry(index).or_default().addresses.push(address);
    }
    // VPNs keep their routes in tables of their own.
    for (index, route) in used::routes_in(&mut socket, |table| table != libc::RT_TABLE_LOCAL)? {
        found.entry(index).or_default().routes.push(route);
    }
    let links = Links {
        socket: Mutex::new(socket),
    };
    let mut interfaces = Vec::from_iter(found.remove(&0));
    interfaces.extend(links.list()?.0.into_values().filter_map(|(link, _)| {
        Some(Interface {
            name: link.name,
            mtu: link.mtu,
            for_containers: link.group == CONTAINERS_GROUP,
            ..found.remove(&link.index)?
        })
    }));
    Ok(interfaces)
}

/// Lists the addresses that the host's network cards came with. Virtual interfaces have none.
pub fn permanent_macs() -> Result<Vec<[u8; 6]>> {
    let list = |request: &mut Request| {
        request.begin(libc::RTM_GETLINK, 0, &[0; LINK_HEAD_BYTES]);
        request.put_u32(libc::IFLA_EXT_MASK, FILTER_SKIP_STATS);
    };
    let links = Socket::open_here(Family::Route)?.dump(list, "list interfaces")?;
    let mut macs: Vec<[u8; 6]> = links
        .iter()
        .filter_map(|link| {
            link.attributes(LINK_HEAD_BYTES)
                .get(IFLA_PERM_ADDRESS)?
                .try_into()
                .ok()
        })
        .collect();
    macs.sort_unstable();
    Ok(macs)
}
