//! The pod network: one bridge, whose address is also that of the node and of the API server.
//!
//! The cluster therefore needs no uplink, and its certificates stay valid when the host's address changes.

use crate::{NAME, Result};
use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::net::Ipv4Addr;

pub const BRIDGE: &str = "kube-shoal";
pub const TABLE: &str = "kube-shoal";
pub const CNI_FILE: &str = "00-shoal.conflist";
pub const CNI_PLUGINS: [&str; 3] = ["bridge", "host-local", "portmap"];
/// Address leases. They are in `/run`, because no pod outlives a boot.
pub const LEASE_DIRECTORY: &str = "/run/shoal-kubernetes";
pub const API_PORT: u16 = 6443;
pub const KUBELET_PORT: u16 = 10250;
/// The link group whose traffic the daemon lets through its own rules and the host's iptables.
const CONTAINERS_GROUP: u32 = 0x5a5a;

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Network {
    pub pods: Ipv4Net,
    pub services: Ipv4Net,
}

impl Network {
    pub fn new(pods: Option<&str>, services: Option<&str>) -> Result<Network> {
        let parse = |flag: &str, text: &str| {
            let range = text.parse::<Ipv4Net>().ok();
            range
                .filter(|range| (12..=24).contains(&range.prefix_len()) && *range == range.trunc())
                .filter(|range| matches!(range.addr().octets()[0], 1..=126 | 128..=223))
                .ok_or_else(|| format!("invalid {flag} {text:?}: expected a unicast IPv4 network from /12 to /24, such as 10.200.0.0/16"))
        };
        let pods = parse("--pod-network-cidr", pods.unwrap_or("10.244.0.0/24"))?;
        let services = parse("--service-cidr", services.unwrap_or("10.96.0.0/16"))?;
        if overlap(pods, services) {
            return Err(format!(
                "the pod network {pods} overlaps the service network {services}"
            ));
        }
        Ok(Network { pods, services })
    }

    pub fn node_address(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(self.pods.network().to_bits() | 1)
    }

    pub fn server(&self) -> String {
        format!("https://{}:{API_PORT}", self.node_address())
    }

    /// Refuses networks that the host already routes, and suggests free ones. `routes` is the output of `ip route`.
    pub fn check_routes(&self, routes: &str) -> Result<()> {
        // Shorter prefixes are default routes, which VPN clients split into parts.
        let is_specific = |(link, route): &(&str, Ipv4Net)| *link != BRIDGE && route.prefix_len() >= 8;
        let routes: Vec<_> = routes
            .lines()
            .filter_map(parse_route)
            .filter(is_specific)
            .collect();
        let conflict = |range: Ipv4Net| {
            let (link, route) = routes.iter().find(|(_, route)| overlap(*route, range))?;
            Some(format!("{range} overlaps this host's route {route} on {link}"))
        };
        let Some(problem) = conflict(self.pods).or_else(|| conflict(self.services)) else {
            return Ok(());
        };
        let candidates = (0..=255)
            .rev()
            .flat_map(|third| [[172, 16, third, 0], [192, 168, third, 0]]);
        let mut free = candidates
            .flat_map(|octets| Ipv4Net::new(octets.into(), 24))
            .filter(|range| conflict(*range).is_none());
        let [pods, services] =
            [free.next(), free.next()].map(|range| range.map_or("CIDR".into(), |range| range.to_string()));
        Err(format!(
            "{problem}: use --pod-network-cidr {pods} --service-cidr {services}"
        ))
    }

    pub fn cni_configuration(&self) -> Value {
        json!({
            "cniVersion": "0.4.0",
            "name": NAME,
            "plugins": [
                {
                    "type": "bridge",
                    "bridge": BRIDGE,
                    "isDefaultGateway": true,
                    "hairpinMode": true,
                    "ipam": {"type": "host-local", "dataDir": LEASE_DIRECTORY, "ranges": [[{"subnet": self.pods}]]},
                },
                {"type": "portmap", "capabilities": {"portMappings": true}},
            ],
        })
    }

    /// Input for `ip -batch`. Without a MAC of its own, a bridge changes it as pods come and go.
    pub fn link_commands(&self, bridge_exists: bool) -> String {
        let (address, length, services) = (self.node_address(), self.pods.prefix_len(), self.services);
        let create = if bridge_exists {
            String::new()
        } else {
            format!("link add {BRIDGE} address 02:5a:5a:6b:38:73 type bridge\n")
        };
        format!(
            "{create}link set {BRIDGE} group {CONTAINERS_GROUP} up type bridge nf_call_iptables 1\n\
             address replace {address}/{length} dev {BRIDGE}\n\
             route replace {services} dev {BRIDGE} src {address}\n"
        )
    }

    /// Input for `nft -f`. Pods reach everything; other hosts reach only node ports and host ports.
    /// portmap enables `route_localnet` on the bridge, which would open the host's loopback to pods.
    pub fn rules(&self) -> String {
        let Network { pods, services } = self;
        let delete = delete_table("ip", TABLE);
        format!(
            r#"{delete}table ip {TABLE} {{
  chain guard {{
    type filter hook prerouting priority -300;
    iifname "{BRIDGE}" ip daddr 127.0.0.0/8 drop
    iifname != {{ "lo", "{BRIDGE}" }} ip daddr {{ {pods}, {services} }} drop
  }}
  chain leave {{
    type nat hook postrouting priority 100;
    ip saddr {pods} ip daddr != {{ {pods}, 224.0.0.0/3 }} oifname != "lo" masquerade
  }}
}}
"#
        )
    }
}

/// Input for `nft -f` that deletes a table, whether or not it exists.
pub fn delete_table(family: &str, name: &str) -> String {
    format!("add table {family} {name}\ndelete table {family} {name}\n")
}

/// Turns the output of `iptables-save` into input for `iptables-restore --noflush` that removes the chains of Kubernetes.
/// portmap's shared chains stay while another user of CNI has a port in them.
pub fn iptables_cleanup(saved: &str) -> String {
    let portmap_in_use = saved.contains(":CNI-DN-");
    let is_ours =
        |chain: &str| chain.starts_with("KUBE-") || (!portmap_in_use && chain.starts_with("CNI-HOSTPORT-"));
    let mut script = String::new();
    let (mut table, mut unlink, mut delete) = ("", String::new(), String::new());
    for line in saved.lines() {
        let words: Vec<&str> = line.trim_start_matches(':').split(' ').collect();
        match words[..] {
            [name] if name.starts_with('*') => table = name,
            ["-A", chain, .., "-j", target] if !is_ours(chain) && is_ours(target) => {
                unlink += &format!("-D {}\n", words[1..].join(" "));
            }
            [chain, ..] if is_ours(chain) => {
                unlink += &format!("-F {chain}\n");
                delete += &format!("-X {chain}\n");
            }
            ["COMMIT"] if !delete.is_empty() => {
                script += &format!("{table}\n{unlink}{delete}COMMIT\n");
                unlink.clear();
                delete.clear();
            }
            _ => {}
        }
    }
    script
}

fn overlap(a: Ipv4Net, b: Ipv4Net) -> bool {
    a.contains(&b) || b.contains(&a)
}

fn parse_route(line: &str) -> Option<(&str, Ipv4Net)> {
    let (target, rest) = line.trim_start_matches("local ").split_once(' ')?;
    let link = rest.split(' ').skip_while(|word| *word != "dev").nth(1)?;
    Some((
        link,
        target.parse().or_else(|_| format!("{target}/32").parse()).ok()?,
    ))
}
