//! Chooses a node's addresses after its host's have changed. Pure: the host's addresses are an argument.
//!
//! An address that was seen on an interface follows that interface. One that never was on this host belongs to something that
//! forwards connections, such as a NAT gateway, and stays unless [`translated`] replaces it.

use crate::address::HostAddress;
use crate::state_file::Saved;
use shoal_node_core_network::underlay::is_private;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// `saved` with each address that the host has lost replaced by the one that its interface has now.
pub(crate) fn relocated(saved: &Saved, host: &[HostAddress]) -> Saved {
    let mut interfaces = BTreeMap::new();
    let mut follow = |text: &str, asked: Option<IpAddr>| {
        let Some(old) = ip_of(text) else {
            return text.to_owned();
        };
        let present = |ip: IpAddr| host.iter().find(|address| address.net.addr() == ip);
        let interface = interface_of(old, saved, host);
        // The address that the user gave is taken again when it is back.
        let found = asked.and_then(present).or_else(|| present(old));
        match found.or_else(|| successor(old, interface?, host)) {
            Some(new) => {
                interfaces.insert(new.net.addr(), new.interface.clone());
                with_ip(text, new.net.addr())
            }
            None => {
                interfaces.extend(interface.map(|name| (old, name.to_owned())));
                text.to_owned()
            }
        }
    };
    let asked = saved.advertise_asked.as_deref().and_then(ip_of);
    let listens_there = ip_of(&saved.listen_addr) == ip_of(&saved.advertise_addr);
    Saved {
        advertise_addr: follow(&saved.advertise_addr, asked),
        listen_addr: follow(&saved.listen_addr, asked.filter(|_| listens_there)),
        data_path_addr: follow(&saved.data_path_addr, None),
        interfaces,
        ..saved.clone()
    }
}

/// The address to advertise after a provider has replaced the public address of a one-to-one NAT, as EC2 does at each stop.
/// `observed` is the source that another manager sees.
pub(crate) fn translated(saved: &Saved, observed: Ipv4Addr) -> Option<String> {
    let IpAddr::V4(old) = ip_of(&saved.advertise_addr)? else {
        return None;
    };
    let is_public = |ip: Ipv4Addr| !is_private(ip) && !ip.is_unspecified();
    let is_translated = is_public(old) && !saved.interfaces.contains_key(&old.into());
    (is_translated && is_public(observed) && observed != old && saved.data_path_addr.is_empty())
        .then(|| with_ip(&saved.advertise_addr, observed.into()))
}

/// Of `ip` or `ip:port`.
pub(crate) fn ip_of(text: &str) -> Option<IpAddr> {
    let with_port = text.parse::<SocketAddr>().map(|addr| addr.ip());
    with_port.or_else(|_| text.parse()).ok()
}

fn with_ip(text: &str, ip: IpAddr) -> String {
    match text.parse::<SocketAddr>() {
        Ok(addr) if addr.ip() == ip => text.to_owned(),
        Ok(addr) => SocketAddr::new(ip, addr.port()).to_string(),
        Err(_) => ip.to_string(),
    }
}

/// The interface that had `ip`. A state file of 0.1.0 does not record it, so the subnet decides.
fn interface_of<'a>(ip: IpAddr, saved: &'a Saved, host: &'a [HostAddress]) -> Option<&'a str> {
    let guess = saved.advertise_asked.is_none() && !ip.is_loopback();
    let in_subnet = host.iter().find(|address| guess && address.net.contains(&ip));
    let name = saved.interfaces.get(&ip);
    name.or(in_subnet.map(|address| &address.interface))
        .map(String::as_str)
}

/// The interface's address of the same family, one in the old subnet first. A loopback address is of no use to other nodes, and
/// a link-local one only says that DHCP has not answered yet.
fn successor<'a>(old: IpAddr, interface: &str, host: &'a [HostAddress]) -> Option<&'a HostAddress> {
    let usable = |ip: IpAddr| {
        ip.is_ipv4() == old.is_ipv4()
            && !ip.is_loopback()
            && !matches!(ip, IpAddr::V4(ip) if ip.is_link_local())
    };
    host.iter()
        .filter(|address| address.interface == interface && usable(address.net.addr()))
        .min_by_key(|address| !address.net.contains(&old))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The advertised address after the host has had each list of addresses in turn.
    fn advertised(first: &str, asked: Option<&str>, hosts: &[&str]) -> String {
        let mut saved = Saved {
            listen_addr: format!("{first}:7"),
            advertise_addr: format!("{first}:7"),
            advertise_asked: asked.map(str::to_owned),
            ..Default::default()
        };
        for host in hosts {
            let addresses = host.split_whitespace().map(|text| {
                let (interface, net) = text.split_once('=').unwrap();
                HostAddress {
                    interface: interface.into(),
                    net: net.parse().unwrap(),
                }
            });
            saved = relocated(&saved, &addresses.collect::<Vec<_>>());
        }
        assert_eq!(saved.listen_addr, saved.advertise_addr);
        saved.advertise_addr
    }

    #[test]
    fn an_address_follows_its_interface() {
        let after = |hosts: &[&str]| {
            advertised(
                "10.0.0.1",
                Some("10.0.0.1"),
                &[&["a=10.0.0.1/24"], hosts].concat(),
            )
        };
        assert_eq!(after(&["b=10.0.0.2/24 a=10.9.0.5/24"]), "10.9.0.5:7");
        assert_eq!(after(&["a=10.9.0.5/24 a=10.0.0.6/24"]), "10.0.0.6:7");
        assert_eq!(
            after(&["a=169.254.3.3/16 a=fd00::1/64 b=10.1.0.1/24"]),
            "10.0.0.1:7"
        );
        assert_eq!(after(&["", "a=10.9.0.5/24"]), "10.9.0.5:7", "DHCP was late");
        assert_eq!(
            after(&["a=10.9.0.5/24", "a=10.9.0.5/24 a=10.0.0.1/24"]),
            "10.0.0.1:7"
        );
    }

    #[test]
    fn an_address_of_a_gateway_stays() {
        let hosts = ["a=10.0.0.1/24", "a=10.0.0.2/24"];
        assert_eq!(advertised("10.0.0.9", Some("10.0.0.9"), &hosts), "10.0.0.9:7");
        assert_eq!(advertised("192.0.2.1", None, &hosts), "192.0.2.1:7");
    }

    #[test]
    fn an_address_saved_by_an_older_version_follows_too() {
        assert_eq!(advertised("10.0.0.1", None, &["a=10.0.0.2/24"]), "10.0.0.2:7");
        assert_eq!(
            advertised("10.0.0.1", None, &["a=10.0.0.1/24", "a=10.9.0.2/24"]),
            "10.9.0.2:7"
        );
    }
}
