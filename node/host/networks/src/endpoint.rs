//! A container's endpoint on a network of this host.

use crate::driver::Driver;
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use shoal_api_types::container::{PortBinding, PortMap};
use shoal_api_types::network::EndpointSettings;
use shoal_api_types::{Dict, Slice};
use shoal_node_core_network::dns;
use shoal_node_core_network::netplan::{self, Mode, Protocol};
use std::net::IpAddr;

/// Written with the container's state, so that a restarted daemon knows what is in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    pub network: String,
    pub network_id: String,
    pub driver: Driver,
    pub endpoint_id: String,
    pub attach: Attach,
    /// `eth0`, `eth1`, …
    pub name: String,
    pub v4: Option<EndpointIp>,
    pub v6: Option<EndpointIp>,
    pub link_local: Vec<IpNet>,
    /// The network has no external connectivity.
    pub internal: bool,
    pub gw_priority: i64,
    pub mtu: u32,
    pub mac: [u8; 6],
    /// Below /proc/sys/net.
    #[serde(rename = "switches")]
    pub sysctls: Vec<(String, String)>,
    /// The container's DNS names on this network.
    pub dns_names: Vec<String>,
    pub published: Vec<Published>,
    /// A standalone container on a cluster network.
    pub attached: bool,
    /// That cluster network is internal.
    pub closed: bool,
}

/// The link between the container's interface and the host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Attach {
    /// No interface: the network `host` or `none`.
    #[default]
    None,
    /// A veth pair to a bridge.
    #[serde(rename = "Cable")]
    Veth {
        bridge: String,
        host_link: String,
        isolated: bool,
    },
    /// A macvlan or ipvlan subinterface of a host interface.
    Sub { parent: String, kind: Sub },
    /// An interface that a network plugin provides.
    Plugin {
        /// The file in `exec-root/netns` that names the container's namespace; `None` before `Join`.
        sandbox: Option<String>,
        /// The plugin provides no default route and leaves it to the gateway bridge.
        gateway_service: bool,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Sub {
    Macvlan { mode: u32 },
    Ipvlan { mode: u16, flags: u16 },
}

/// An address of one family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointIp {
    pub address: IpAddr,
    pub prefix_len: u8,
    pub gateway: Option<IpAddr>,
}

/// A host port that is forwarded to the endpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Published {
    pub protocol: String,
    /// `0.0.0.0` and `::` are every address.
    pub host_ip: String,
    /// 0 where the network is routed: the container's own port is open.
    pub host_port: u16,
    pub container_port: u16,
    pub v6: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_private: bool,
}

impl EndpointIp {
    pub fn net(&self) -> Option<IpNet> {
        IpNet::new(self.address, self.prefix_len).ok()
    }
}

impl Endpoint {
    pub fn ips(&self) -> impl Iterator<Item = &EndpointIp> {
        self.v4.iter().chain(&self.v6)
    }

    pub fn addresses(&self) -> Vec<IpAddr> {
        self.ips().map(|ip| ip.address).collect()
    }

    pub fn ip(&self, v6: bool) -> Option<&EndpointIp> {
        if v6 { self.v6.as_ref() } else { self.v4.as_ref() }
    }

    pub fn host_link(&self) -> Option<&str> {
        match &self.attach {
            Attach::Veth { host_link, .. } => Some(host_link),
            _ => None,
        }
    }

    pub fn bridge(&self) -> Option<&str> {
        match &self.attach {
            Attach::Veth { bridge, .. } => Some(bridge),
            _ => None,
        }
    }

    pub(crate) fn sandbox(&self) -> Option<&str> {
        match &self.attach {
            Attach::Plugin { sandbox, .. } => sandbox.as_deref(),
            _ => None,
        }
    }

    pub(crate) fn awaits_join(&self) -> bool {
        matches!(self.attach, Attach::Plugin { sandbox: None, .. })
    }

    /// `None` without an interface, or if a plugin chooses the address and does not report it.
    pub(crate) fn known_mac(&self) -> Option<[u8; 6]> {
        Some(self.mac).filter(|mac| *mac != [0; 6])
    }

    /// False on the networks `host` and `none`.
    pub fn has_interface(&self) -> bool {
        self.attach != Attach::None
    }

    /// Whether names are looked up on this network.
    pub fn has_names(&self) -> bool {
        let without = ["bridge", "ingress", crate::overlay::GATEWAY_BRIDGE];
        self.attach != Attach::None && !without.contains(&self.network.as_str())
    }

    /// The container's entry in the network's DNS zone.
    pub fn entry(&self, container_name: &str, scope: Option<&str>) -> dns::Entry {
        let names = self.dns_names.iter();
        let scoped = names.clone().filter_map(|name| Some(dns::scoped(scope?, name)));
        dns::Entry {
            // The cluster supplies the names on its networks.
            names: match self.driver {
                Driver::Overlay => Vec::new(),
                _ => names.cloned().chain(scoped).collect(),
            },
            addresses: self.addresses(),
            reverse: Some(container_name.to_owned()),
        }
    }

    /// Merges the endpoint into the requested settings, for the API.
    pub fn settings(&self, settings: Option<&EndpointSettings>) -> EndpointSettings {
        let text = |ip: Option<IpAddr>| ip.map(|ip| ip.to_string()).unwrap_or_default();
        // An on-link route has no gateway to show.
        let gateway =
            |ip: Option<&EndpointIp>| text(ip.and_then(|p| p.gateway).filter(|g| !g.is_unspecified()));
        EndpointSettings {
            network_id: self.network_id.clone(),
            endpoint_id: self.endpoint_id.clone(),
            gateway: gateway(self.v4.as_ref()),
            ip_address: text(self.v4.map(|p| p.address)),
            ip_prefix_len: self.v4.map_or(0, |p| i64::from(p.prefix_len)),
            ipv6_gateway: gateway(self.v6.as_ref()),
            global_ipv6_address: text(self.v6.map(|p| p.address)),
            global_ipv6_prefix_len: self.v6.map_or(0, |p| i64::from(p.prefix_len)),
            // An ipvlan interface has the MAC address of its parent.
            mac_address: if self.known_mac().is_none() || self.driver == Driver::Ipvlan {
                String::new()
            } else {
                netplan::mac_text(self.mac)
            },
            dns_names: names(&self.dns_names),
            ..settings.cloned().unwrap_or_default()
        }
    }

    /// Converts the endpoint for the nftables plan. `mode` returns its network's gateway mode for a family.
    pub fn plan(&self, mode: impl Fn(bool) -> Mode) -> Option<netplan::Endpoint> {
        let Attach::Veth {
            bridge, host_link, ..
        } = &self.attach
        else {
            return None;
        };
        let mut out = netplan::Endpoint {
            host_link: host_link.clone(),
            bridge: bridge.clone(),
            published: Vec::new(),
            open: Vec::new(),
        };
        for p in &self.published {
            let (Some(protocol), Some(ip)) = (Protocol::parse(&p.protocol), self.ip(p.v6)) else {
                continue;
            };
            if mode(p.v6) == Mode::Routed {
                out.open.push(netplan::Open {
                    bridge: bridge.clone(),
                    protocol,
                    address: ip.address,
                    port: p.container_port,
                });
            } else {
                out.published.push(netplan::Published {
                    protocol,
                    host_ip: p.host_address().filter(|ip| !ip.is_unspecified()),
                    host_port: p.host_port,
                    container_ip: ip.address,
                    container_port: p.container_port,
                });
            }
        }
        Some(out)
    }
}

/// An empty list is `null`.
pub fn names(names: &[String]) -> Slice<String> {
    if names.is_empty() {
        Slice::nil()
    } else {
        names.to_vec().into()
    }
}

impl Published {
    pub fn host_address(&self) -> Option<IpAddr> {
        self.host_ip.parse().ok()
    }
}

/// Returns the indexes of the endpoints with the IPv4 and the IPv6 default route.
pub fn default_routes(endpoints: &[Endpoint]) -> (Option<usize>, Option<usize>) {
    let gateway = |ip: Option<&EndpointIp>| ip.is_some_and(|p| p.gateway.is_some());
    let candidates: Vec<netplan::Candidate<'_>> = endpoints
        .iter()
        .map(|e| netplan::Candidate {
            network: &e.network,
            internal: e.internal,
            priority: e.gw_priority,
            gateway_v4: gateway(e.v4.as_ref()),
            gateway_v6: gateway(e.v6.as_ref()),
        })
        .collect();
    netplan::default_routes(&candidates)
}

/// `NetworkSettings.Ports`: bound ones with their bindings, exposed ones with null.
pub fn port_map(endpoints: &[Endpoint], exposed: impl Iterator<Item = String>) -> PortMap {
    let mut map: PortMap = Dict::new();
    for port in exposed {
        map.insert(port, Slice::nil());
    }
    for endpoint in endpoints {
        for p in &endpoint.published {
            let key = format!("{}/{}", p.container_port, p.protocol);
            let binding = PortBinding {
                host_ip: p.host_ip.clone(),
                host_port: if p.host_port == 0 {
                    String::new()
                } else {
                    p.host_port.to_string()
                },
            };
            map.to_mut().entry(key).or_insert_with(Slice::nil).push(binding);
        }
    }
    map
}
