//! A node's listen and advertise addresses, with Docker's syntax and error texts.

use shoal_api_backend::{Error, Result};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

pub const PORT: u16 = 2377;
const BAD_ADVERTISE: &str =
    "advertise address must be a non-zero IP address or network interface (with optional port number)";

/// `interface:port`, `ip:port`, either alone, or nothing at all, as `--listen-addr` takes it.
pub fn listen(given: &str) -> Result<SocketAddr> {
    let (host, port) = split(given, "listen address")?;
    if host.is_empty() {
        return Ok(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port));
    }
    Ok(SocketAddr::new(
        resolve(
            &host,
            "listen address must be an IP address or network interface (with optional port number)",
        )?,
        port,
    ))
}

/// `--advertise-addr`. Without one: the daemon's default, else the address listened on, else the one that this host reaches
/// `towards` from, else its only address.
pub fn advertise(
    given: &str,
    default: &str,
    listen: SocketAddr,
    towards: Option<&str>,
) -> Result<SocketAddr> {
    if !given.is_empty() {
        let (host, port) = split_with(given, listen.port(), "advertise address")?;
        let ip = resolve(&host, BAD_ADVERTISE)?;
        if ip.is_unspecified() {
            return Err(Error::invalid(BAD_ADVERTISE));
        }
        return Ok(SocketAddr::new(ip, port));
    }
    if !default.is_empty() {
        return match resolve(default, "could not find the default advertise address")? {
            ip if ip.is_unspecified() => Err(Error::invalid(
                "default advertise address must be a non-zero IP address or network interface (without port number)",
            )),
            ip => Ok(SocketAddr::new(ip, listen.port())),
        };
    }
    if !listen.ip().is_unspecified() {
        return Ok(listen);
    }
    if let Some(ip) = towards.and_then(source_towards) {
        return Ok(SocketAddr::new(ip, listen.port()));
    }
    system().map(|ip| SocketAddr::new(ip, listen.port()))
}

/// The address to advertise instead of `current`, where this host does not have that one any more and would choose another today.
/// The arguments are those of [`advertise`] when `current` was chosen. The result is always an address that this host has.
pub fn moved(
    current: &str,
    given: &str,
    default: &str,
    listen: &str,
    towards: Option<&str>,
) -> Option<String> {
    let (current, listen): (SocketAddr, SocketAddr) = (current.parse().ok()?, listen.parse().ok()?);
    let own = interfaces().ok()?;
    let is_own = |addr: SocketAddr| own.iter().any(|(_, ip)| *ip == addr.ip());
    if is_own(current) {
        return None;
    }
    let chosen = advertise(given, default, listen, towards).ok()?;
    is_own(chosen).then(|| chosen.to_string())
}

/// How this host reaches itself where it listens on `listen`. Its advertised address may belong to a NAT
/// gateway, and be unreachable from here.
pub fn own(listen: &str) -> Option<String> {
    let mut addr: SocketAddr = listen.parse().ok()?;
    if addr.ip().is_unspecified() {
        addr.set_ip(match addr.ip() {
            IpAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    Some(addr.to_string())
}

/// `--data-path-addr`: an address or an interface's name, which is looked up once, as Docker does. Empty stays empty.
pub fn data_path(given: &str) -> Result<String> {
    if given.is_empty() {
        return Ok(String::new());
    }
    let bad = || {
        Error::invalid(
            "data path address must be a non-zero IP address or network interface (without a port number)",
        )
    };
    match resolve(given, "") {
        Ok(ip) if !ip.is_unspecified() => Ok(ip.to_string()),
        _ => Err(bad()),
    }
}

/// `host:port` of a manager to join; the port may be left out.
pub fn remote(given: &str) -> Result<String> {
    let (host, port) = split(given, "remote address")?;
    if host.is_empty() {
        return Err(Error::invalid("at least 1 RemoteAddr is required to join"));
    }
    Ok(match host.parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    })
}

fn split(given: &str, what: &str) -> Result<(String, u16)> {
    let given = given.strip_prefix("tcp://").unwrap_or(given);
    split_with(given, PORT, what)
}

fn split_with(given: &str, port: u16, what: &str) -> Result<(String, u16)> {
    let bad = || Error::invalid(format!("invalid {what} {given:?}: expected host:port"));
    if let Ok(addr) = given.parse::<SocketAddr>() {
        return Ok((addr.ip().to_string(), addr.port()));
    }
    if let Ok(ip) = given.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok((ip.to_string(), port));
    }
    match given.rsplit_once(':') {
        None => Ok((given.to_owned(), port)),
        Some((host, text)) => match text.parse::<u16>() {
            Ok(port) if port != 0 && !host.contains(':') => Ok((host.to_owned(), port)),
            _ => Err(bad()),
        },
    }
}

/// An address, or that of the interface named so.
fn resolve(host: &str, missing: &str) -> Result<IpAddr> {
    if let Ok(ip) = host.parse() {
        return Ok(ip);
    }
    let found = interfaces()?.into_iter().find(|(name, _)| name == host);
    found
        .map(|(_, ip)| ip)
        .ok_or_else(|| Error::invalid(format!("{missing}: {host}")))
}

/// Clients append the option that helps to these error texts.
fn system() -> Result<IpAddr> {
    let mut found: Vec<(String, IpAddr)> = interfaces()?
        .into_iter()
        .filter(|(name, ip)| !ip.is_loopback() && !is_bridge(name))
        .collect();
    found.sort_by_key(|(_, ip)| ip.is_ipv6());
    match found.as_slice() {
        [] => Err(Error::invalid("could not find the system's IP address")),
        [(_, only)] => Ok(*only),
        [(first_name, first), rest @ ..] => match rest.iter().find(|(_, ip)| ip.is_ipv4() == first.is_ipv4())
        {
            None => Ok(*first),
            Some((name, second)) if name == first_name => Err(Error::invalid(format!(
                "could not choose an IP address to advertise since this system has multiple addresses on interface {name} ({first} and {second})"
            ))),
            Some((name, second)) => Err(Error::invalid(format!(
                "could not choose an IP address to advertise since this system has multiple addresses on different interfaces ({first} on {first_name} and {second} on {name})"
            ))),
        },
    }
}

/// An engine made it for its containers, or a daemon like this one for a network of its cluster
/// (`shoal_node_core_network::overlay::link_names`).
fn is_bridge(name: &str) -> bool {
    let of_cluster = |rest: &str| rest.len() > 6 && rest.bytes().all(|b| b.is_ascii_hexdigit());
    name.starts_with("docker") || name.starts_with("br-") || name.strip_prefix("ob").is_some_and(of_cluster)
}

/// An address of this host.
pub struct HostAddress {
    pub interface: String,
    /// With the length of its subnet.
    pub net: ipnet::IpNet,
}

/// The first address of each interface comes first, IPv4 before IPv6; link-local ones are of no use to others.
pub fn of_host() -> Result<Vec<HostAddress>> {
    let all = nix::ifaddrs::getifaddrs()
        .map_err(|e| Error::system(format!("cannot list this host's addresses: {e}")))?;
    let ip = |address: nix::sys::socket::SockaddrStorage| match address.as_sockaddr_in6() {
        Some(v6) => (!v6.ip().is_unicast_link_local()).then(|| IpAddr::V6(v6.ip())),
        None => address.as_sockaddr_in().map(|v4| IpAddr::V4(v4.ip())),
    };
    let found = all.filter_map(|interface| {
        Some(HostAddress {
            net: ipnet::IpNet::with_netmask(ip(interface.address?)?, ip(interface.netmask?)?).ok()?,
            interface: interface.interface_name,
        })
    });
    let mut found: Vec<_> = found.collect();
    found.sort_by_key(|address| address.net.addr().is_ipv6());
    Ok(found)
}

fn interfaces() -> Result<Vec<(String, IpAddr)>> {
    let all = of_host()?.into_iter();
    Ok(all
        .map(|address| (address.interface, address.net.addr()))
        .collect())
}

/// The addresses at which other hosts may reach this one, IPv4 first.
pub fn external() -> Vec<IpAddr> {
    let all = interfaces().unwrap_or_default().into_iter();
    let external = all.filter(|(name, ip)| !ip.is_loopback() && !is_bridge(name));
    external.map(|(_, ip)| ip).collect()
}

/// The address that packets to `host:port` leave from. Connecting a datagram socket sends nothing.
fn source_towards(addr: &str) -> Option<IpAddr> {
    let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
    socket.connect(addr).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    (!ip.is_unspecified()).then_some(ip)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_bridges_are_not_advertised() {
        let (own, _) = shoal_node_core_network::overlay::link_names("abcdef0123", 0x1000);
        for bridge in ["docker0", "docker_gwbridge", "br-0123456789ab", &own] {
            assert!(is_bridge(bridge), "{bridge}");
        }
        for other in ["eth0", "enp3s0", "obs0", "bond0"] {
            assert!(!is_bridge(other), "{other}");
        }
    }

    #[test]
    fn dockers_forms() {
        assert_eq!(listen("").unwrap().to_string(), "0.0.0.0:2377");
        assert_eq!(listen("127.0.0.1").unwrap().to_string(), "127.0.0.1:2377");
        assert_eq!(listen("127.0.0.1:99").unwrap().to_string(), "127.0.0.1:99");
        assert_eq!(remote("tcp://127.0.0.1:99").unwrap(), "127.0.0.1:99");
        assert_eq!(listen("lo:99").unwrap().to_string(), "127.0.0.1:99");
        assert_eq!(listen("[::1]:99").unwrap().to_string(), "[::1]:99");
        for bad in ["lo:0", "lo:x", "nothere0:1", "1.2.3.4:99999"] {
            assert!(listen(bad).is_err(), "{bad}");
        }
        let listen = SocketAddr::from(([0, 0, 0, 0], 99));
        assert_eq!(
            advertise("127.0.0.1", "lo:7", listen, None).unwrap().to_string(),
            "127.0.0.1:99"
        );
        assert_eq!(
            advertise("lo:5", "", listen, None).unwrap().to_string(),
            "127.0.0.1:5"
        );
        assert_eq!(
            advertise("", "", listen, Some("127.0.0.1:1"))
                .unwrap()
                .to_string(),
            "127.0.0.1:99"
        );
        assert!(advertise("0.0.0.0", "", listen, None).is_err());
        // The daemon's default goes before what the host would choose, in either form.
        let moved = |current: &str, given: &str| super::moved(current, given, "", "127.0.0.1:99", None);
        assert_eq!(moved("192.0.2.1:99", "").as_deref(), Some("127.0.0.1:99"));
        assert_eq!(moved("192.0.2.1:99", "lo").as_deref(), Some("127.0.0.1:99"));
        assert_eq!(moved("192.0.2.1:99", "192.0.2.1"), None, "a user gave it");
        assert_eq!(moved("192.0.2.2:99", "192.0.2.1"), None, "it is gone too");
        assert_eq!(moved("127.0.0.1:99", ""), None, "it is there");
        for default in ["lo", "127.0.0.1"] {
            let chosen = advertise("", default, SocketAddr::from(([10, 0, 0, 9], 99)), None);
            assert_eq!(chosen.unwrap().to_string(), "127.0.0.1:99");
        }
        assert!(advertise("", "nothere0", listen, None).is_err());
        assert_eq!(remote("10.0.0.1").unwrap(), "10.0.0.1:2377");
        assert_eq!(remote("manager:1").unwrap(), "manager:1");
        assert!(remote("").is_err());
        assert_eq!(data_path("").unwrap(), "");
        assert_eq!(data_path("lo").unwrap(), "127.0.0.1");
        assert_eq!(data_path("10.0.0.1").unwrap(), "10.0.0.1");
        for bad in ["nothere0", "0.0.0.0", "1.2.3.4:77", "300.1.1.1"] {
            let refusal = data_path(bad).unwrap_err().to_string();
            assert!(
                refusal.contains("data path address must be a non-zero"),
                "{refusal}"
            );
        }
    }
}
