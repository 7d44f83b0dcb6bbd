//! The network settings of the daemon.

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Docker's name for the default bridge.
pub const DEFAULT_BRIDGE: &str = "docker0";

/// The default bridge network.
#[derive(Clone, Debug)]
pub struct Bridge {
    /// `docker0`; `none` makes no default bridge.
    pub name: String,
    /// The user creates the bridge, so it must exist.
    pub of_user: bool,
    /// The bridge's address; `None` picks a free subnet of the pools.
    pub address: Option<Ipv4Net>,
    /// The range of container addresses.
    pub fixed_cidr: Option<Ipv4Net>,
    /// Enables IPv6: with `address_v6`, else on `fixed_cidr_v6`, else on a free subnet of the pools.
    pub ipv6: bool,
    pub address_v6: Option<Ipv6Net>,
    pub fixed_cidr_v6: Option<Ipv6Net>,
    /// The default host address of published ports; `None` is every address.
    pub host_binding: Option<IpAddr>,
    pub mtu: u32,
    pub icc: bool,
    pub masquerade: bool,
    /// The daemon may enable IP forwarding.
    pub forward: bool,
    /// When the daemon enables forwarding, it drops forwarded traffic between the host's other interfaces.
    pub drop_between_others: bool,
    /// The daemon may configure the host's firewall (iptables and firewalld; ip6tables) to pass container traffic.
    pub iptables: bool,
    pub ip6tables: bool,
    /// The containers' gateway, if it is not the bridge itself.
    pub gateway: Option<Ipv4Addr>,
    pub gateway_v6: Option<Ipv6Addr>,
    /// The addresses of `host-gateway`; empty means those of the bridge.
    pub host_gateways: Vec<IpAddr>,
    /// Names that resolve to `host-gateway` in every container.
    pub host_gateway_names: Vec<String>,
    /// Default options of new networks, by driver.
    pub network_options: BTreeMap<String, BTreeMap<String, String>>,
    /// Proxy published ports that the kernel cannot forward.
    pub userland_proxy: bool,
    /// Pools for automatic subnets, as (base, prefix length of a subnet). Empty means Docker's defaults.
    pub pools: Vec<(IpNet, u8)>,
}

impl Default for Bridge {
    fn default() -> Self {
        Bridge {
            name: DEFAULT_BRIDGE.into(),
            of_user: false,
            address: None,
            fixed_cidr: None,
            ipv6: false,
            address_v6: None,
            fixed_cidr_v6: None,
            host_binding: None,
            mtu: 1500,
            icc: true,
            masquerade: true,
            forward: true,
            drop_between_others: true,
            iptables: true,
            ip6tables: true,
            gateway: None,
            gateway_v6: None,
            host_gateways: Vec::new(),
            host_gateway_names: Vec::new(),
            network_options: BTreeMap::new(),
            userland_proxy: true,
            pools: Vec::new(),
        }
    }
}
