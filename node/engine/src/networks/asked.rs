//! What a user says about a container's endpoint on a network, read and checked.

use super::endpoint::Endpoint;
use super::record::Record;
use crate::containers::Record as Container;
use crate::error::{Result, invalid};
use crate::ids;
use ipnet::IpNet;
use shoal_api_types::network::EndpointSettings;
use shoal_node_core_host::bridgeopts::check_link;
use std::net::IpAddr;

const INTERFACE: &str = "com.docker.network.endpoint.ifname";
const SYSCTLS: &str = "com.docker.network.endpoint.sysctls";

/// Only what may be asked for: what a client copies out of an inspection comes back with it.
pub fn requested(asked: EndpointSettings) -> EndpointSettings {
    EndpointSettings {
        ipam_config: asked.ipam_config,
        links: asked.links,
        aliases: asked.aliases,
        driver_opts: asked.driver_opts,
        gw_priority: asked.gw_priority,
        mac_address: asked.mac_address,
        ..EndpointSettings::default()
    }
}

/// What is wrong with it, all of it, in Docker's words. `record` is the network, where there is one.
pub fn check(asked: &EndpointSettings, record: Option<&Record>) -> Result<()> {
    let is_predefined = record.is_some_and(Record::is_predefined);
    let mut wrong = Vec::new();
    let config = asked.ipam_config.clone().unwrap_or_default();
    let addresses = [(&config.ipv4_address, false), (&config.ipv6_address, true)];
    let addresses = || addresses.into_iter().filter(|(text, _)| !text.is_empty());
    if is_predefined && addresses().next().is_some() {
        wrong.push("user specified IP address is supported on user defined networks only".to_owned());
    }
    if is_predefined && !asked.aliases.is_empty() {
        wrong.push("network-scoped alias is supported only for containers in user defined networks".into());
    }
    for (text, v6) in addresses() {
        let address = text.parse::<IpAddr>();
        if !address.is_ok_and(|address| address.is_ipv6() == v6 && !address.is_unspecified()) {
            wrong.push(format!("invalid IPv{} address: {text}", if v6 { 6 } else { 4 }));
        }
    }
    for text in config.link_local_ips.iter() {
        match text.parse::<IpAddr>() {
            Ok(IpAddr::V4(address)) if address.is_link_local() => {}
            Ok(IpAddr::V6(address)) if address.is_unicast_link_local() => {}
            Ok(address) if !address.is_unspecified() => {
                wrong.push(format!("invalid link local IP address: {text}"))
            }
            _ => wrong.push(format!("invalid link-local IP address: {text}")),
        }
    }
    for (text, v6) in addresses() {
        let Some(record) = record else { break };
        let subnets = || record.subnets.iter().filter(|s| s.net.addr().is_ipv6() == v6);
        let address = text.parse::<IpAddr>().ok();
        if is_predefined || !subnets().any(|s| s.given) {
            wrong.push(
                "user specified IP address is supported only when connecting to networks with user configured subnets"
                    .into(),
            );
        } else if !address.is_some_and(|address| subnets().any(|s| s.net.contains(&address))) {
            wrong.push(format!(
                "no configured subnet or ip-range contain the IP address {text}"
            ));
        }
    }
    wrong.extend(sysctls(asked, "").err());
    if record.is_some_and(|record| record.driver == "ipvlan") && !asked.mac_address.is_empty() {
        wrong.push("ipvlan interfaces do not support custom mac address assignment".into());
    }
    if !asked.mac_address.is_empty() && super::parse_mac(&asked.mac_address).is_err() {
        return Err(invalid(format!("invalid MAC address {}", asked.mac_address)));
    }
    said("invalid endpoint settings", &wrong)
}

/// Several errors as Docker lists them.
pub fn said(what: &str, wrong: &[String]) -> Result<()> {
    match wrong {
        [] => Ok(()),
        [one] => Err(invalid(format!("{what}:\n{one}"))),
        many => Err(invalid(format!("{what}:\n* {}", many.join("\n* ")))),
    }
}

pub fn address(asked: &EndpointSettings, v6: bool) -> Result<Option<IpAddr>> {
    let Some(config) = &asked.ipam_config else {
        return Ok(None);
    };
    let text = if v6 {
        &config.ipv6_address
    } else {
        &config.ipv4_address
    };
    match text.as_str() {
        "" => Ok(None),
        text => text
            .parse()
            .map(Some)
            .map_err(|_| invalid(format!("invalid IP address: {text}"))),
    }
}

/// On the link in any case, as Docker has them.
pub fn link_local(asked: &EndpointSettings) -> Result<Vec<IpNet>> {
    let config = asked.ipam_config.clone().unwrap_or_default();
    let parse = |text: &String| {
        let address: IpAddr = text
            .parse()
            .map_err(|_| invalid(format!("invalid link-local IP address: {text}")))?;
        let length = if address.is_ipv6() { 64 } else { 16 };
        IpNet::new(address, length).map_err(|e| invalid(e.to_string()))
    };
    config.link_local_ips.iter().map(parse).collect()
}

/// Container name, aliases, short id, host name: each once.
pub fn dns_names(c: &Container, asked: &EndpointSettings) -> Vec<String> {
    let mut out: Vec<String> = Vec::new();
    let host = (c.config.hostname != ids::short(&c.id)).then(|| c.config.hostname.clone());
    let all = std::iter::once(c.name.clone())
        .chain(asked.aliases.iter().cloned())
        .chain([ids::short(&c.id).to_owned()])
        .chain(host);
    for name in all.filter(|n| !n.is_empty()) {
        if !out.contains(&name) {
            out.push(name);
        }
    }
    out
}

/// As the API shows them of a container that is not running.
pub fn shown_names(c: &Container, asked: &EndpointSettings) -> shoal_api_types::Slice<String> {
    super::endpoint::names(&dns_names(c, asked))
}

/// The one that was asked for, else the first number behind the network's prefix that no endpoint has or asks for.
pub fn interface_name(
    c: &Container,
    asked: &EndpointSettings,
    prefix: &str,
    beside: &[Endpoint],
) -> Result<String> {
    let taken = |name: &str| name == "lo" || beside.iter().any(|e| e.name == name);
    if let Some(name) = asked.driver_opts.get(INTERFACE) {
        check_link(name).map_err(invalid)?;
        if taken(name) {
            return Err(invalid(format!(
                "error renaming interface to {name:?}: file exists: the container has an interface of that name"
            )));
        }
        return Ok(name.clone());
    }
    let wanted = |name: &String| {
        c.networks
            .values()
            .any(|other| other.driver_opts.get(INTERFACE) == Some(name))
    };
    let mut names = (0..).map(|n| format!("{prefix}{n}"));
    let name = names.find(|name| !taken(name) && !wanted(name));
    name.ok_or_else(|| invalid("no interface name is left"))
}

/// `net.ipv4.conf.IFNAME.log_martians=1,…` as (path below /proc/sys/net, value).
pub fn sysctls(asked: &EndpointSettings, interface: &str) -> Result<Vec<(String, String)>, String> {
    let Some(text) = asked.driver_opts.get(SYSCTLS) else {
        return Ok(Vec::new());
    };
    let parse = |word: &str| {
        let bad = || {
            format!(
                "unrecognised network interface sysctl '{word}'; represent 'net.X.Y.ethN.Z=V' as 'net.X.Y.IFNAME.Z=V', \
                 'X' must be 'ipv4', 'ipv6' or 'mpls'"
            )
        };
        let (key, value) = word.split_once('=').ok_or_else(bad)?;
        let parts: Vec<&str> = key.split('.').collect();
        let fits = |part: &str| {
            !part.is_empty()
                && part
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b == b'_' || b == b'-')
        };
        match parts.as_slice() {
            [
                "net",
                family @ ("ipv4" | "ipv6" | "mpls"),
                kind @ ("conf" | "neigh"),
                name,
                rest,
                // Docker's CLI writes it in small letters, whatever one types.
            ] if name.eq_ignore_ascii_case("IFNAME") && fits(rest) => {
                Ok((format!("{family}/{kind}/{interface}/{rest}"), value.to_owned()))
            }
            _ => Err(bad()),
        }
    };
    text.split(',')
        .map(str::trim)
        .filter(|w| !w.is_empty())
        .map(parse)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sysctls_of_one_interface_are_read_in_either_letter_case() {
        let of = |text: &str| {
            let mut asked = EndpointSettings::default();
            asked.driver_opts.to_mut().insert(SYSCTLS.into(), text.into());
            sysctls(&asked, "eth3")
        };
        let set = |path: &str, value: &str| (path.to_owned(), value.to_owned());
        assert_eq!(
            of("net.ipv4.conf.ifname.forwarding=0,net.ipv6.neigh.IFNAME.gc_stale_time=9").expect("read"),
            [
                set("ipv4/conf/eth3/forwarding", "0"),
                set("ipv6/neigh/eth3/gc_stale_time", "9")
            ]
        );
        assert!(of("net.ipv4.conf.all.forwarding=0").is_err());
    }
}
