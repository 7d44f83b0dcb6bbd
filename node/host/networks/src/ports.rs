//! The host ports that a container requests.

use crate::request::EndpointRequest;
use crate::table::NetworkTable;
use shoal_api_backend::{Error, Result};
use shoal_api_types::labels::PRIVATE_PORTS;
use shoal_node_core_host::ports;
use shoal_node_core_host::task::TASK_ID;
use shoal_node_core_network::netplan::{Mode, Protocol};
use shoal_node_core_network::private;
use shoal_node_drivers_network::{HostPort, Ports};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

pub(crate) type Wanted = (u16, String, String, u16, u16);

impl NetworkTable {
    /// Fails if a fixed IPv4 host port of a container on `networks` is taken, unless it is one of `except`. Reserves nothing.
    pub fn check_ports(
        &self,
        c: EndpointRequest<'_>,
        networks: &[&str],
        except: &[(String, u16)],
    ) -> Result<()> {
        // Which bridge will publish the ports is not known yet.
        let bridges = networks.iter().copied().chain(["docker_gwbridge"]);
        for network in bridges.filter_map(|name| self.find(name).ok()) {
            let options = network.bridge_options();
            if options.mode(false) == Mode::Routed
                || options.host_binding.is_some_and(|ip| !ip.is_unspecified())
            {
                return Ok(());
            }
        }
        for (_, name, host_ip, first, last) in wanted_ports(c)? {
            let is_judged = first != 0 && first == last && !except.contains(&(name.clone(), first));
            if let Some(protocol) = Protocol::parse(&name).filter(|_| is_judged) {
                let ips = host_addresses(&host_ip, None, true, false);
                let wanted = HostPort {
                    ips,
                    first,
                    last,
                    protocol,
                };
                self.inner.ports.reserve(&wanted).map_err(Error::internal)?;
            }
        }
        Ok(())
    }

    /// Whether a program that is no container of this daemon has bound the port. Blocks.
    pub fn is_held_by_program(&self, protocol: &str, address: SocketAddr) -> bool {
        Protocol::parse(protocol).is_some_and(|protocol| {
            self.inner.ports.is_held_by_program(&HostPort {
                ips: vec![address.ip()],
                first: address.port(),
                last: address.port(),
                protocol,
            })
        })
    }
}

/// (container port, protocol, host address, first and last host port)
pub(crate) fn wanted_ports(c: EndpointRequest<'_>) -> Result<Vec<Wanted>> {
    let mut out = Vec::new();
    for (port, bindings) in c.host.port_bindings.iter() {
        let (number, protocol) = ports::parse(port).map_err(Error::invalid)?;
        let any = [shoal_api_types::container::PortBinding::default()];
        let bindings = if bindings.is_empty() {
            &any[..]
        } else {
            &bindings[..]
        };
        for binding in bindings {
            let (first, last) = ports::parse_host(&binding.host_port).map_err(Error::invalid)?;
            out.push((number, protocol.to_string(), binding.host_ip.clone(), first, last));
        }
    }
    if c.host.publish_all_ports {
        for port in c
            .config
            .exposed_ports
            .keys()
            .filter(|p| !c.host.port_bindings.contains_key(p))
        {
            let (number, protocol) = ports::parse(port).map_err(Error::invalid)?;
            out.push((number, protocol.to_string(), String::new(), 0, 0));
        }
    }
    Ok(out)
}

/// The container's ports that only private addresses may reach.
pub(crate) fn private_targets(c: EndpointRequest<'_>) -> Result<BTreeSet<u16>> {
    let targets = private::targets(c.config.labels.get(PRIVATE_PORTS)).map_err(Error::invalid)?;
    // A task's container has only those of its service's ports that are in host mode.
    if !targets.is_empty() && !c.config.labels.contains_key(TASK_ID) {
        let ports = wanted_ports(c)?.into_iter();
        let ports = Vec::from_iter(ports.map(|(target, _, _, published, _)| (published, target)));
        private::check(&targets, &ports).map_err(Error::invalid)?;
    }
    Ok(targets)
}

/// Refuses ports whose `sockets` would leave the daemon without file descriptors, before any is opened.
pub(crate) fn check_descriptors(wanted: &[Wanted], sockets: usize) -> Result<()> {
    let room = Ports::room_for(sockets);
    if sockets <= room {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "cannot publish {} ports ({}): they need {sockets} file descriptors and the daemon can spare {room}; \
         publish fewer ports, use the host's network, or raise the daemon's limit of open files",
        wanted.len(),
        port_ranges(wanted)
    )))
}

/// Lists the first few ranges of container ports, as `1-100/tcp, 53/udp`.
fn port_ranges(wanted: &[Wanted]) -> String {
    const SHOWN_MAX: usize = 5;
    let ports: BTreeSet<(&str, u16)> = wanted
        .iter()
        .map(|(port, protocol, ..)| (protocol.as_str(), *port))
        .collect();
    let ports: Vec<_> = ports.into_iter().collect();
    let runs = ports.chunk_by(|a, b| a.0 == b.0 && a.1 + 1 == b.1);
    let shown = runs.take(SHOWN_MAX + 1).enumerate().map(|(at, run)| match run {
        [(protocol, first), .., (_, last)] if at < SHOWN_MAX => format!("{first}-{last}/{protocol}"),
        [(protocol, port)] if at < SHOWN_MAX => format!("{port}/{protocol}"),
        _ => "...".to_owned(),
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// Returns the host addresses of a port: the requested one, or the network's default for each family.
pub(crate) fn host_addresses(
    settings: &str,
    default_v4: Option<IpAddr>,
    has_v4: bool,
    has_v6: bool,
) -> Vec<IpAddr> {
    let any = |v6| shoal_node_core_network::netplan::any_address(v6);
    match settings.parse::<IpAddr>() {
        Ok(ip) if ip.is_ipv6() => {
            if has_v6 {
                vec![ip]
            } else {
                Vec::new()
            }
        }
        Ok(ip) => {
            if has_v4 {
                vec![ip]
            } else {
                Vec::new()
            }
        }
        Err(_) => {
            let mut out = Vec::new();
            if has_v4 {
                out.push(default_v4.unwrap_or(any(false)));
            }
            // A network that is bound to an address of one family stays on it.
            if has_v6 && default_v4.is_none_or(|ip| ip.is_unspecified()) {
                out.push(any(true));
            }
            out
        }
    }
}
