//! Fixed addresses of a service's task, and those that a service reserves for others.

use shoal_api_types::labels::{ADDRESSES, RESERVED_ADDRESSES};
use shoal_raft_objects::TaskSpec;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A task's fixed addresses on one network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fixed {
    pub v4: Option<Ipv4Addr>,
    pub v6: Option<Ipv6Addr>,
}

impl Fixed {
    pub fn all(self) -> impl Iterator<Item = IpAddr> {
        self.v4.map(IpAddr::V4).into_iter().chain(self.v6.map(IpAddr::V6))
    }
}

pub fn has_fixed(spec: &TaskSpec) -> bool {
    label(spec).is_some()
}

/// By the network's name.
pub fn fixed(spec: &TaskSpec) -> Result<BTreeMap<&str, Fixed>, String> {
    let mut all: BTreeMap<&str, Fixed> = BTreeMap::new();
    for item in label(spec).into_iter().flat_map(|text| text.split(',')) {
        let wrong = |why| format!("invalid label {ADDRESSES}: {item:?} {why}");
        let (network, address) = item
            .trim()
            .split_once('=')
            .and_then(|(network, address)| Some((network, address.parse().ok()?)))
            .ok_or_else(|| wrong("should be NETWORK=ADDRESS"))?;
        let on = all.entry(network).or_default();
        let is_second = match address {
            IpAddr::V4(address) => on.v4.replace(address).is_some(),
            IpAddr::V6(address) => on.v6.replace(address).is_some(),
        };
        if is_second {
            return Err(wrong("is the second address of its family on that network"));
        }
    }
    Ok(all)
}

/// The fixed addresses of a stored spec on one network.
pub fn fixed_on(spec: &TaskSpec, network: &str) -> Fixed {
    let all = fixed(spec).unwrap_or_default();
    all.get(network).copied().unwrap_or_default()
}

/// `labels` are a service's.
pub fn reserved(labels: &BTreeMap<String, String>) -> Result<Vec<IpAddr>, String> {
    let items = labels.get(RESERVED_ADDRESSES).into_iter();
    let parse = |item: &str| {
        let address = item.trim().parse();
        address.map_err(|_| format!("invalid label {RESERVED_ADDRESSES}: {item:?} is not an IP address"))
    };
    items.flat_map(|text| text.split(',')).map(parse).collect()
}

fn label(spec: &TaskSpec) -> Option<&String> {
    spec.container_spec.as_ref()?.labels.get(ADDRESSES)
}
