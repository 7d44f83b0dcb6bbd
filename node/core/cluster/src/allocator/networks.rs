//! A new network's identifier and subnets.

use super::settings;
use super::subnets::{self, CAPACITY_MAX, Size};
use ipnet::{IpNet, Ipv6Net};
use shoal_api_types::labels::IPAM_CAPACITY;
use shoal_node_core_network::ipam::overlaps;
use shoal_raft_objects::{Network, NetworkId, NetworkSpec, Subnet};
use shoal_raft_store::State;
use std::net::{IpAddr, Ipv6Addr};

/// Docker's name for the network over which published ports are answered.
pub const INGRESS: &str = "ingress";
/// Far above Docker's, which start at 4096: two VXLAN interfaces of one host cannot have the same id on the same port.
const VNI_FIRST: u32 = 0x10_1000;
const VNI_MAX: u32 = (1 << 24) - 1;
/// The addresses of a /29, less its own, its gateway and its broadcast address. Every network has at least these.
pub const SMALLEST_CAPACITY: u64 = 5;

/// A subnet as a user asks for it; empty members are the cluster's choice.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SubnetRequest {
    pub subnet: String,
    pub gateway: String,
    pub ip_range: String,
    pub reserved: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Invalid(String),
    /// Docker's text.
    #[error("invalid pool request: Pool overlaps with other one on this address space")]
    Overlap,
    #[error(
        "could not find an available, non-overlapping IPv4 address pool among the defaults to assign to the network: other networks and the nodes' own networks use all of it; remove unused networks, or give this one a subnet"
    )]
    Exhausted,
    #[error("no VXLAN network identifier is left")]
    NoVni,
}

/// The network with identifier, subnets, MTU and encryption, as the cluster and the reports of its nodes require.
pub fn network(
    state: &State,
    id: NetworkId,
    mut spec: NetworkSpec,
    requests: &[SubnetRequest],
) -> Result<Network, Error> {
    // Each node makes it for itself.
    if !spec.is_overlay() {
        return Ok(Network {
            id,
            spec,
            ..Default::default()
        });
    }
    let used: Vec<IpNet> = state
        .networks()
        .iter()
        .flat_map(|n| &n.subnets)
        .filter_map(|s| s.subnet.parse().ok())
        .collect();
    let vni = vni(state, &spec)?;
    let capacity = capacity(&spec)?;
    let (six, four): (Vec<&SubnetRequest>, Vec<&SubnetRequest>) =
        requests.iter().partition(|request| request.subnet.contains(':'));
    spec.ipv6 |= !six.is_empty();
    settings::initialize(state, &mut spec);
    let size = if spec.ingress {
        Size::Ingress
    } else {
        Size::Addresses(capacity)
    };
    let unnamed = SubnetRequest::default();
    let four = if four.is_empty() { vec![&unnamed] } else { four };
    let six = if six.is_empty() && spec.ipv6 {
        vec![&unnamed]
    } else {
        six
    };
    if six.len() > 1 {
        return Err(Error::Invalid(
            "a network of the cluster has one IPv6 subnet at most".into(),
        ));
    }
    let mut own: Vec<IpNet> = Vec::new();
    let mut subnets = Vec::new();
    let taken = |net: &IpNet, own: &[IpNet]| used.iter().chain(own).any(|other| overlaps(*net, *other));
    for (request, v6) in four
        .into_iter()
        .map(|w| (w, false))
        .chain(six.into_iter().map(|w| (w, true)))
    {
        let net: IpNet = match (request.subnet.as_str(), v6) {
            ("", true) => local(state, vni).into(),
            ("", false) => subnets::choose(state, size, &own).ok_or(Error::Exhausted)?.into(),
            (text, _) => {
                let net = parse_subnet(text)?;
                if taken(&net, &own) {
                    return Err(Error::Overlap);
                }
                net
            }
        };
        subnets.push(subnet(net, request)?);
        own.push(net);
    }
    Ok(Network {
        vni: Some(vni),
        id,
        spec,
        subnets,
        ..Default::default()
    })
}

/// A subnet of the cluster's own IPv6 prefix, by the network's identifier: no other network has it.
fn local(state: &State, vni: u32) -> Ipv6Net {
    const UNIQUE_LOCAL: u128 = 0xfd;
    let cluster = state.cluster().map(|c| c.id.to_string()).unwrap_or_default();
    // FNV-1a: two clusters that come to the same are two that never meet.
    let hash = cluster.bytes().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    });
    let bits = UNIQUE_LOCAL << 120 | u128::from(hash) << 88 | u128::from(vni & VNI_MAX) << 64;
    Ipv6Net::new_assert(Ipv6Addr::from(bits), 64)
}

fn capacity(spec: &NetworkSpec) -> Result<u64, Error> {
    let Some(text) = spec
        .ipam
        .as_ref()
        .and_then(|ipam| ipam["Options"][IPAM_CAPACITY].as_str())
    else {
        return Ok(0);
    };
    text.parse().ok().filter(|count| *count <= CAPACITY_MAX).ok_or_else(|| {
        Error::Invalid(format!(
            "invalid IPAM option {IPAM_CAPACITY}={text}: it should be a number of addresses up to {CAPACITY_MAX}; give a larger network its subnet"
        ))
    })
}

pub(super) fn subnet(net: IpNet, request: &SubnetRequest) -> Result<Subnet, Error> {
    let inside = |what: &str, text: &str| -> Result<IpAddr, Error> {
        let address: IpAddr = text
            .parse()
            .map_err(|_| Error::Invalid(format!("invalid {what} address: {text}")))?;
        if net.contains(&address) {
            return Ok(address);
        }
        Err(Error::Invalid(format!("no matching subnet for {what} {text}")))
    };
    let gateway = match request.gateway.as_str() {
        "" => first(net),
        given => inside("gateway", given)?,
    };
    if !request.ip_range.is_empty() {
        let range: IpNet = request
            .ip_range
            .parse()
            .map_err(|_| Error::Invalid(format!("invalid CIDR address: {}", request.ip_range)))?;
        if !net.contains(&range) {
            return Err(Error::Invalid(format!("no matching subnet for range {range}")));
        }
    }
    for reserved in &request.reserved {
        inside("aux-address", reserved)?;
    }
    Ok(Subnet {
        subnet: net.to_string(),
        gateway: gateway.to_string(),
        ip_range: request.ip_range.clone(),
        reserved: request.reserved.clone(),
        retired: false,
    })
}

pub(super) fn first(net: IpNet) -> IpAddr {
    match net {
        IpNet::V4(net) => IpAddr::V4(u32::from(net.network()).saturating_add(1).into()),
        IpNet::V6(net) => IpAddr::V6(u128::from(net.network()).saturating_add(1).into()),
    }
}

pub(super) fn parse_subnet(text: &str) -> Result<IpNet, Error> {
    let net: IpNet = text
        .parse()
        .map_err(|_| Error::Invalid(format!("invalid CIDR address: {text}")))?;
    if net.trunc() != net {
        return Err(Error::Invalid(format!(
            "invalid subnet {text}: it should be {}",
            net.trunc()
        )));
    }
    // An IPv6 address ends in the four bytes of the IPv4 address that it goes with.
    let lengths = if net.addr().is_ipv6() { 8..=96 } else { 4..=29 };
    if !lengths.contains(&net.prefix_len()) {
        return Err(Error::Invalid(format!(
            "invalid subnet {text}: a prefix length of {} to {} is needed",
            lengths.start(),
            lengths.end()
        )));
    }
    Ok(net)
}

/// Behind the greatest in use: an identifier that was given up is not soon given again.
fn vni(state: &State, spec: &NetworkSpec) -> Result<u32, Error> {
    const LIST: &str = "com.docker.network.driver.overlay.vxlanid_list";
    let taken = |vni: u32| state.networks().iter().any(|n| n.vni == Some(vni));
    if let Some(asked) = spec.driver_options.get(LIST) {
        let first = asked.split(',').next().unwrap_or_default().trim();
        let vni: u32 = first
            .parse()
            .ok()
            .filter(|vni| (1..=VNI_MAX).contains(vni))
            .ok_or_else(|| Error::Invalid(format!("invalid vxlan id value {first:?}")))?;
        return if taken(vni) {
            Err(Error::Invalid(format!(
                "requested vxlan id {vni} is already allocated"
            )))
        } else {
            Ok(vni)
        };
    }
    let greatest = state.networks().iter().filter_map(|n| n.vni).max().unwrap_or(0);
    let next = greatest.saturating_add(1).max(VNI_FIRST);
    if next <= VNI_MAX {
        return Ok(next);
    }
    (VNI_FIRST..=VNI_MAX).find(|vni| !taken(*vni)).ok_or(Error::NoVni)
}
