//! Interfaces of the host: bridges, and the veths that lead from them into containers.

mod announce;
mod bridge;
mod gone;
mod inside;
mod interfaces;
mod moved;
mod other_engines;
mod reattach;
mod sub;
mod traffic;
mod underlay;
pub(crate) mod used;
mod veth;
mod watch;

use std::net::IpAddr;

use ipnet::IpNet;
use parking_lot::Mutex;
use shoal_node_core_network::netplan;
use shoal_node_core_network::underlay::is_default_route;

use crate::error::{Error, Result};
use crate::netlink::{Family, Message, Request, Socket};

pub use gone::Until;
pub use inside::{DefaultRoute, Inside};
pub use interfaces::Interfaces;
pub use moved::Route;
pub use other_engines::dockerd_runs;
pub use reattach::BridgePort;
pub use sub::{Sub, SubKind};
pub use traffic::Traffic;
pub use underlay::{host_interfaces, permanent_macs};
pub use veth::Veth;
pub use watch::LinkWatch;

/// Length of `struct ifinfomsg`, which stands before a link's attributes.
pub(crate) const LINK_HEAD_BYTES: usize = 16;
pub(crate) const UP: u32 = libc::IFF_UP as u32;
/// Leaves the counters out of a link's description: they are most of it.
pub(crate) const FILTER_SKIP_STATS: u32 = 8;

/// The group of every bridge that is made for containers, by any engine of ours: what nftables rules know them by, whatever they
/// are called.
pub(crate) const CONTAINERS_GROUP: u32 = 0x5a5a;

/// The interfaces of the namespace that opened this (the daemon's).
#[derive(Debug)]
pub struct Links {
    socket: Mutex<Socket>,
}

/// An interface as the kernel shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    pub index: u32,
    pub name: String,
    /// `bridge`, `veth`, … ; empty for a hardware interface.
    pub kind: String,
    pub up: bool,
    pub mtu: u32,
    pub group: u32,
    pub mac: Vec<u8>,
    pub addresses: Vec<IpNet>,
}

impl Shown {
    /// Whether it is a bridge that was made here: those have the MAC that goes with their address.
    pub fn is_made_here(&self) -> bool {
        let fits = |address: &IpNet| netplan::mac_of(address.addr())[..] == self.mac[..];
        self.kind == "bridge" && self.addresses.iter().any(fits)
    }
}

/// Traffic of a container's end of a veth since it was attached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    pub rx_bytes: u64,
    pub rx_packets: u64,
    pub rx_errors: u64,
    pub rx_dropped: u64,
    pub tx_bytes: u64,
    pub tx_packets: u64,
    pub tx_errors: u64,
    pub tx_dropped: u64,
}

impl Links {
    /// Of the calling thread's network namespace.
    pub fn open() -> Result<Links> {
        Ok(Links {
            socket: Mutex::new(Socket::open(Family::Route)?),
        })
    }

    /// The interface of this name, with its addresses.
    pub fn get(&self, name: &str) -> Result<Option<Shown>> {
        let mut socket = self.socket.lock();
        let Some(mut shown) = link(&mut socket, name)?.as_ref().and_then(parse) else {
            return Ok(None);
        };
        shown.addresses = used::addresses(&mut socket)?
            .into_iter()
            .filter(|(index, _)| *index == shown.index)
            .map(|(_, address)| address)
            .collect();
        Ok(Some(shown))
    }

    /// Every address of the host, but those of a link alone.
    pub fn addresses(&self) -> Result<Vec<IpAddr>> {
        let all = used::addresses(&mut self.socket.lock())?;
        Ok(all.into_iter().map(|(_, net)| net.addr()).collect())
    }

    /// Subnets that the host's routes and addresses use: a new network keeps clear of them. Default routes and those of
    /// the interface `except` (a bridge that is about to be taken over) are left out.
    pub fn used_subnets(&self, except: Option<&str>) -> Result<Vec<IpNet>> {
        let mut socket = self.socket.lock();
        let except = match except {
            Some(name) => link(&mut socket, name)?
                .as_ref()
                .and_then(parse)
                .map(|shown| shown.index),
            None => None,
        };
        let mut all: Vec<(u32, IpNet)> = used::addresses(&mut socket)?;
        all.extend(used::routes(&mut socket)?);
        let mut nets: Vec<IpNet> = all
            .into_iter()
            .filter(|(index, _)| Some(*index) != except)
            .map(|(_, net)| net.trunc())
            .collect();
        if shoal_node_os::netns::is_detached() {
            let mut host = Socket::open_here(Family::Route)?;
            let all = [used::addresses(&mut host)?, used::routes(&mut host)?].concat();
            nets.extend(all.into_iter().map(|(_, net)| net.trunc()));
        }
        nets.retain(|net| !is_default_route(net));
        nets.sort();
        nets.dedup();
        Ok(nets)
    }

    /// Takes addresses from an interface; those that it does not have are no error, nor is an interface that is not there.
    pub fn drop_addresses(&self, name: &str, addresses: &[IpNet]) -> Result<()> {
        let mut socket = self.socket.lock();
        let Some(shown) = link(&mut socket, name)?.as_ref().and_then(parse) else {
            return Ok(());
        };
        let present = used::addresses_of(&mut socket, shown.index)?;
        let mut request = Request::new();
        for address in addresses.iter().filter(|a| present.contains(a)) {
            used::remove_address(&mut request, shown.index, *address);
        }
        if request.len() == 0 {
            return Ok(());
        }
        let what = |_| format!("remove {addresses:?} from interface {name}");
        socket.exchange(&mut request, what).map(drop)
    }

    /// Traffic over a veth, seen from its container.
    pub fn counters(&self, host_link: &str) -> Result<Counters> {
        // What the host's end sends is what the container receives.
        let seen = counters(&mut self.socket.lock(), host_link)?;
        Ok(Counters {
            rx_bytes: seen.tx_bytes,
            rx_packets: seen.tx_packets,
            rx_errors: seen.tx_errors,
            rx_dropped: seen.tx_dropped,
            tx_bytes: seen.rx_bytes,
            tx_packets: seen.rx_packets,
            tx_errors: seen.rx_errors,
            tx_dropped: seen.rx_dropped,
        })
    }
}

/// Of the namespace that the socket belongs to.
fn counters(socket: &mut Socket, name: &str) -> Result<Counters> {
    let message = link_with(socket, name, 0)?.ok_or_else(|| missing(name))?;
    let stats = message
        .attributes(LINK_HEAD_BYTES)
        .get(libc::IFLA_STATS64)
        .unwrap_or_default();
    let at = |field: usize| {
        stats
            .get(field * 8..field * 8 + 8)
            .and_then(|b| b.try_into().ok())
            .map_or(0, u64::from_ne_bytes)
    };
    Ok(Counters {
        rx_packets: at(0),
        tx_packets: at(1),
        rx_bytes: at(2),
        tx_bytes: at(3),
        rx_errors: at(4),
        tx_errors: at(5),
        rx_dropped: at(6),
        tx_dropped: at(7),
    })
}

/// `struct ifinfomsg`: `change` says which of `flags` count.
pub(crate) fn link_head(index: u32, flags: u32, change: u32) -> [u8; LINK_HEAD_BYTES] {
    let mut head = [0; LINK_HEAD_BYTES];
    head[4..8].copy_from_slice(&index.to_ne_bytes());
    head[8..12].copy_from_slice(&flags.to_ne_bytes());
    head[12..16].copy_from_slice(&change.to_ne_bytes());
    head
}

/// Asks for the interface of this name.
pub(crate) fn ask_link(request: &mut Request, name: &str, filter: u32) -> usize {
    let at = request.begin(libc::RTM_GETLINK, 0, &link_head(0, 0, 0));
    request
        .put_text(libc::IFLA_IFNAME, name)
        .put_u32(libc::IFLA_EXT_MASK, filter);
    at
}

pub(crate) fn link(socket: &mut Socket, name: &str) -> Result<Option<Message>> {
    link_with(socket, name, FILTER_SKIP_STATS)
}

fn link_with(socket: &mut Socket, name: &str, filter: u32) -> Result<Option<Message>> {
    check_name(name)?;
    let mut request = Request::new();
    ask_link(&mut request, name, filter);
    match socket.exchange(&mut request, |_| format!("look up interface {name}")) {
        Ok(answers) => Ok(answers
            .into_iter()
            .map(|(_, message)| message)
            .find(|m| m.kind == libc::RTM_NEWLINK)),
        Err(e) if e.is_not_found() => Ok(None),
        Err(e) => Err(e),
    }
}

pub(crate) fn parse(message: &Message) -> Option<Shown> {
    let attributes = message.attributes(LINK_HEAD_BYTES);
    let kind = attributes
        .nested(libc::IFLA_LINKINFO)
        .and_then(|info| info.text(libc::IFLA_INFO_KIND));
    Some(Shown {
        index: message.u32(4)?,
        name: attributes.text(libc::IFLA_IFNAME)?.to_owned(),
        kind: kind.unwrap_or_default().to_owned(),
        up: message.u32(8)? & UP != 0,
        mtu: attributes.u32(libc::IFLA_MTU).unwrap_or(0),
        group: attributes.u32(libc::IFLA_GROUP).unwrap_or(0),
        mac: attributes.get(libc::IFLA_ADDRESS).unwrap_or_default().to_vec(),
        addresses: Vec::new(),
    })
}

fn missing(name: &str) -> Error {
    Error::Refused {
        what: format!("look up interface {name}"),
        source: std::io::Error::from_raw_os_error(libc::ENODEV),
        said: None,
    }
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    let fits = !name.is_empty() && name.len() <= shoal_node_core_network::netplan::LINK_NAME_BYTES_MAX;
    if fits
        && !name
            .bytes()
            .any(|b| b == b'/' || b == 0 || b.is_ascii_whitespace())
        && name != "."
        && name != ".."
    {
        return Ok(());
    }
    Err(Error::Invalid(format!(
        "invalid interface name {name:?}: it must have 1 to 15 bytes and no slash or space"
    )))
}
