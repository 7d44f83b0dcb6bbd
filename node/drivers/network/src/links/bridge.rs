use shoal_node_core_network::netplan::{Bridge, mac_of};

use shoal_node_os::netns::in_engine;

use super::{CONTAINERS_GROUP, Links, Shown, UP, check_name, link, link_head, parse, used};
use crate::error::{Error, Result};
use crate::forwarding::leads_out;
use crate::netlink::{Request, Socket};

const CREATE: u16 = libc::NLM_F_CREATE as u16 | libc::NLM_F_EXCL as u16;

impl Links {
    /// Makes the bridge as the plan wants it: there, up, with its addresses. Other addresses that it has are left alone.
    pub fn ensure_bridge(&self, bridge: &Bridge) -> Result<Shown> {
        check_name(&bridge.name)?;
        let mut socket = self.socket.lock();
        let name = &bridge.name;
        let shown = match link(&mut socket, name)? {
            Some(message) => parse(&message),
            None => {
                match create(&mut socket, bridge) {
                    // Somebody made it between our question and our request.
                    Err(e) if e.is_exists() => {}
                    other => other?,
                }
                link(&mut socket, name)?.as_ref().and_then(parse)
            }
        };
        let mut shown = shown.ok_or_else(|| Error::Malformed {
            what: format!("look up bridge {name}"),
        })?;
        if shown.kind != "bridge" {
            return Err(Error::Invalid(format!(
                "interface {name} exists and is not a bridge"
            )));
        }
        shown.addresses = used::addresses_of(&mut socket, shown.index)?;
        let mut request = Request::new();
        if !shown.up || shown.mtu != bridge.mtu {
            request.begin(libc::RTM_NEWLINK, 0, &link_head(shown.index, UP, UP));
            request.put_u32(libc::IFLA_MTU, bridge.mtu);
        }
        let v6 = bridge.addresses.iter().any(|a| a.addr().is_ipv6());
        if v6 {
            sysctl(name, "ipv6", "disable_ipv6", "0")?;
        }
        for address in &bridge.addresses {
            if !shown.addresses.contains(address) {
                // The kernel takes an IPv6 address once, whatever the length of its prefix.
                let before = shown.addresses.iter().position(|a| a.addr() == address.addr());
                if let Some(at) = before {
                    used::remove_address(&mut request, shown.index, shown.addresses.remove(at));
                }
                used::add_address(&mut request, shown.index, *address, true);
                shown.addresses.push(*address);
            }
        }
        if request.len() > 0 {
            socket.exchange(&mut request, |_| {
                format!("set up bridge {name} with {:?}", bridge.addresses)
            })?;
        }
        drop(socket);
        shown.addresses.retain(|a| !used::is_link_local(a.addr()));
        // No container is this host's router. A bridge of the user's own may have the router on it.
        if !leads_out(name) {
            sysctl(name, "ipv6", "accept_ra", "0")?;
        }
        // Lets a connection to a published port on 127.0.0.1 leave over the bridge. The table's first chain drops what
        // would misuse it from outside.
        sysctl(name, "ipv4", "route_localnet", "1")?;
        Ok(Shown {
            up: true,
            mtu: bridge.mtu,
            ..shown
        })
    }

    /// On a bridge whose containers do not see each other: what they send each other comes to the host from now on, and its
    /// rules say who may.
    pub fn route_through_host(&self, bridge: &str) -> Result<()> {
        sysctl(bridge, "ipv4", "proxy_arp_pvlan", "1")?;
        set(&format!("/proc/sys/net/ipv4/neigh/{bridge}/proxy_delay"), "0")
    }
}

fn create(socket: &mut Socket, bridge: &Bridge) -> Result<()> {
    // Of the first address or subnet: the same one when it is made anew.
    let subnet = bridge.rules.subnets.first().map(|s| &s.net);
    let mut mac = match bridge.addresses.first().or(subnet) {
        Some(net) => mac_of(net.addr()),
        None => mac_of(std::net::Ipv4Addr::LOCALHOST.into()),
    };
    if bridge.addresses.is_empty() {
        // In a /31 a container gets the subnet's first address, and the MAC address that goes with it.
        mac[1] ^= 1;
    }
    let mut request = Request::new();
    request.begin(libc::RTM_NEWLINK, CREATE, &link_head(0, UP, UP));
    // Without a MAC address of its own a bridge takes over one of its ports', and changes it as containers
    // come and go: their neighbours would send to an address that nobody has any more.
    request
        .put_text(libc::IFLA_IFNAME, &bridge.name)
        .put_u32(libc::IFLA_MTU, bridge.mtu)
        .put_u32(libc::IFLA_GROUP, CONTAINERS_GROUP)
        .put(libc::IFLA_ADDRESS, &mac)
        .nest(libc::IFLA_LINKINFO, |info| {
            info.put_text(libc::IFLA_INFO_KIND, "bridge");
        });
    socket
        .exchange(&mut request, |_| format!("create bridge {}", bridge.name))
        .map(drop)
}

/// Sets a sysctl of an interface of the host where it is not set yet.
fn sysctl(link: &str, family: &str, key: &str, value: &str) -> Result<()> {
    set(&format!("/proc/sys/net/{family}/conf/{link}/{key}"), value)
}

fn set(file: &str, value: &str) -> Result<()> {
    if in_engine(|| std::fs::read_to_string(file)).is_ok_and(|now| now.trim() != value) {
        in_engine(|| std::fs::write(file, value)).map_err(|e| Error::io(format!("write {file}"), e))?;
    }
    Ok(())
}
