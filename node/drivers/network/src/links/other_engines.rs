//! Finds the bridges and the daemon of another container engine on this host.

use std::collections::BTreeMap;
use std::fs;

use ipnet::IpNet;
use shoal_node_core_network::ipam::overlaps;
use shoal_node_core_network::netplan::other_engines::HostBridge;
use shoal_node_os::netns::in_engine;

use super::{CONTAINERS_GROUP, Interfaces, Links, Shown, link_head, parse, used};
use crate::error::Result;
use crate::netlink::Request;

impl Links {
    /// Lists all bridges of the host.
    pub fn bridges(&self) -> Result<Vec<HostBridge>> {
        self.bridges_among(self.list()?)
    }

    pub fn bridges_among(&self, interfaces: Interfaces) -> Result<Vec<HostBridge>> {
        let mut socket = self.socket.lock();
        let (mut bridges, mut veths) = (BTreeMap::new(), BTreeMap::<u32, Vec<String>>::new());
        for interface in interfaces.0.into_values() {
            match interface {
                (link, _) if link.kind == "bridge" => drop(bridges.insert(link.index, link)),
                (link, Some(master)) if link.kind == "veth" => {
                    veths.entry(master).or_default().push(link.name)
                }
                _ => {}
            }
        }
        for (index, address) in used::addresses(&mut socket)? {
            bridges
                .entry(index)
                .and_modify(|bridge| bridge.addresses.push(address));
        }
        let describe = |(index, link)| host_bridge(link, veths.remove(&index).unwrap_or_default());
        Ok(bridges.into_iter().map(describe).collect())
    }

    /// Returns the name of a bridge other than `except` that has a route which competes with this subnet.
    pub fn colliding_bridge(&self, subnet: IpNet, except: &str) -> Result<Option<String>> {
        let mut socket = self.socket.lock();
        let mut addresses = used::addresses(&mut socket)?;
        addresses.retain(|(_, address)| overlaps(*address, subnet));
        for (index, address) in addresses {
            let mut request = Request::new();
            request.begin(libc::RTM_GETLINK, 0, &link_head(index, 0, 0));
            let answers =
                match socket.exchange(&mut request, |_| format!("look up the interface with {address}")) {
                    Err(e) if e.is_not_found() => continue,
                    answers => answers?,
                };
            let link = answers.first().and_then(|(_, message)| parse(message));
            if let Some(mut link) = link.filter(|link| link.kind == "bridge" && link.name != except) {
                link.addresses.push(address);
                let bridge = host_bridge(link, Vec::new());
                if bridge.collides_with(subnet) {
                    return Ok(Some(bridge.name));
                }
            }
        }
        Ok(None)
    }

    /// Puts a bridge that Docker or an older version created into the group by which firewall rules know ours.
    pub fn adopt_bridge(&self, bridge: &Shown) -> Result<()> {
        if bridge.group == CONTAINERS_GROUP {
            return Ok(());
        }
        let mut request = Request::new();
        request.begin(libc::RTM_NEWLINK, 0, &link_head(bridge.index, 0, 0));
        request.put_u32(libc::IFLA_GROUP, CONTAINERS_GROUP);
        let what = |_| format!("set the group of bridge {}", bridge.name);
        self.socket.lock().exchange(&mut request, what).map(drop)
    }
}

impl Shown {
    /// Whether some version of Shoal created or adopted this bridge.
    pub fn is_of_shoal(&self) -> bool {
        self.group == CONTAINERS_GROUP || self.is_made_here()
    }
}

fn host_bridge(link: Shown, veths: Vec<String>) -> HostBridge {
    HostBridge {
        of_shoal: link.is_of_shoal(),
        name: link.name,
        addresses: link.addresses,
        veths,
    }
}

/// Whether a process named `dockerd` runs in the calling thread's network namespace. Reads a file of every process.
pub fn dockerd_runs() -> bool {
    let own = in_engine(|| fs::read_link("/proc/thread-self/ns/net")).ok();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut processes = entries.filter(|entry| entry.file_name().as_encoded_bytes()[0].is_ascii_digit());
    processes.any(|process| {
        let path = process.path();
        fs::read(path.join("comm")).is_ok_and(|name| name == b"dockerd\n")
            && fs::read_link(path.join("ns/net")).ok() == own
    })
}
