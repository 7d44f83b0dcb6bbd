//! The ports that a host keeps although a service publishes them. A service takes its port from any other program, but
//! without these nobody could log in, remove the service or pull its image.

use super::{OverlayPlan, Vip};
use crate::netplan::{Protocol, any_address};
use ipnet::IpNet;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

pub const SSH_PORT: u16 = 22;
const DNS_PORT: u16 = 53;
/// The daemon's listeners for users and for nodes.
const DAEMON_PORTS: [u16; 2] = [2376, 2377];

pub type Port = (Protocol, u16);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Keeper {
    Ssh,
    Daemon,
    DataPath,
    Resolver,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kept {
    pub port: Port,
    pub addresses: IpNet,
    pub keeper: Keeper,
}

/// The ports that the host may need. `ssh_config` is the text of sshd's configuration and of its socket unit.
pub fn guarded(plan: &OverlayPlan, ssh_config: &str) -> BTreeMap<Port, Keeper> {
    let ssh = ssh_config.lines().filter_map(ssh_port).chain([SSH_PORT]);
    let plain = plan.segments.values().next().map(|segment| segment.port);
    let data_path = plain
        .into_iter()
        .chain(plan.tunnel.as_ref().map(|tunnel| tunnel.port));
    [Protocol::Tcp, Protocol::Udp]
        .map(|protocol| ((protocol, DNS_PORT), Keeper::Resolver))
        .into_iter()
        .chain(ssh.map(|port| ((Protocol::Tcp, port), Keeper::Ssh)))
        .chain(DAEMON_PORTS.map(|port| ((Protocol::Tcp, port), Keeper::Daemon)))
        .chain(data_path.map(|port| ((Protocol::Udp, port), Keeper::DataPath)))
        .collect()
}

fn ssh_port(line: &str) -> Option<u16> {
    let mut words = line.split([' ', '\t', '=', '"']).filter(|word| !word.is_empty());
    let (key, value) = (words.next()?.to_ascii_lowercase(), words.next()?);
    let with_address = value.parse::<SocketAddr>().map(|address| address.port());
    let port = with_address.or_else(|_| value.parse::<u16>()).ok();
    port.filter(|_| matches!(key.as_str(), "port" | "listenaddress" | "listenstream"))
}

pub fn vip((protocol, port): Port, v6: bool) -> Vip {
    match v6 {
        true => Vip::Port6(protocol.number(), port),
        false => Vip::Port(protocol.number(), port),
    }
}

/// `listeners` returns the addresses on which other programs have a port.
pub fn kept(
    guarded: &BTreeMap<Port, Keeper>,
    is_published: impl Fn(Port) -> bool,
    listeners: impl Fn(Port) -> Vec<IpAddr>,
) -> BTreeSet<Kept> {
    // A second port of sshd is a way to free the first for a service.
    let has_other_ssh_port = |address: &IpAddr| {
        guarded.iter().any(|(&port, &keeper)| {
            keeper == Keeper::Ssh && !is_published(port) && listeners(port).contains(address)
        })
    };
    let mut all = BTreeSet::new();
    for (&port, &keeper) in guarded.iter().filter(|(port, _)| is_published(**port)) {
        let bound = match keeper {
            Keeper::DataPath => vec![any_address(false)],
            _ => listeners(port),
        };
        for address in bound {
            // A socket on `::` may serve both families.
            let nets = match (keeper, address.is_unspecified()) {
                (Keeper::Ssh, _) if has_other_ssh_port(&address) => continue,
                (Keeper::Resolver, false) if !address.is_loopback() => continue,
                (_, false) => vec![IpNet::from(address)],
                (Keeper::Resolver, true) => vec![
                    IpNet::new_assert(Ipv4Addr::LOCALHOST.into(), 8),
                    IpNet::new_assert(Ipv6Addr::LOCALHOST.into(), 128),
                ],
                (_, true) => [false, true]
                    .map(|v6| IpNet::new_assert(any_address(v6), 0))
                    .to_vec(),
            };
            all.extend(nets.into_iter().map(|addresses| Kept {
                port,
                addresses,
                keeper,
            }));
        }
    }
    all
}

/// Describes a published port that the host also uses.
pub fn conflict((protocol, port): Port, kept: Option<&Kept>) -> String {
    let user = match kept.map(|kept| (kept.keeper, kept.addresses)) {
        None => "a container or program on this host, which no longer receives traffic on that port".into(),
        Some((Keeper::Resolver, _)) => "this host's DNS resolver, which keeps it on loopback".into(),
        Some((keeper, addresses)) => {
            let name = if keeper == Keeper::Ssh {
                "ssh server"
            } else {
                "daemon"
            };
            match addresses.prefix_len() {
                0 => format!("this host's {name}, which keeps it: publish another port"),
                _ => format!("this host's {name}, which keeps it on {}", addresses.addr()),
            }
        }
    };
    format!("port {port}/{protocol} is published by a service and also in use by {user}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_keeps_only_what_it_needs() {
        let config = "#Port 80\nport 2222\nListenAddress 10.0.0.1:2200\nListenStream=[::]:2201";
        let guarded = guarded(&OverlayPlan::default(), config);
        let all = "0.0.0.0/0 ::/0";
        for (published, sockets, expected) in [
            (&[22u16][..], "0.0.0.0:22", all),
            (&[2201], "[::]:2201", all),
            (&[2200], "10.0.0.1:2200", "10.0.0.1/32"),
            (&[22], "0.0.0.0:2222", ""),
            (&[22], "0.0.0.0:22 0.0.0.0:2222", ""),
            (&[22], "0.0.0.0:22 127.0.0.1:2222", all),
            (
                &[22, 2222],
                "10.0.0.1:22 10.0.0.1:2222",
                "10.0.0.1/32 10.0.0.1/32",
            ),
            (&[2377], "0.0.0.0:2377", all),
            (&[53], "127.0.0.53:53 10.0.0.1:53", "127.0.0.53/32"),
            (&[53], "0.0.0.0:53", "127.0.0.1/8 ::1/128"),
            (&[80], "0.0.0.0:80 0.0.0.0:22", ""),
        ] {
            let listeners = |(_, port): Port| {
                let all = sockets.split(' ').map(|text| text.parse::<SocketAddr>().unwrap());
                Vec::from_iter(all.filter(|one| one.port() == port).map(|one| one.ip()))
            };
            let is_published =
                |(protocol, port): Port| protocol == Protocol::Tcp && published.contains(&port);
            let found = kept(&guarded, is_published, listeners);
            let found = Vec::from_iter(found.iter().map(|kept| kept.addresses.to_string()));
            assert_eq!(found.join(" "), expected, "{published:?} beside {sockets}");
        }
    }
}
