//! The subnets of `network create`, each with the gateway, range and reserved addresses that it contains.

use crate::json::JsonExt;
use crate::parse::{list, pairs};
use anyhow::{Context, Result, ensure};
use clap::ArgMatches;
use ipnet::IpNet;
use serde_json::{Value as Json, json};
use std::net::IpAddr;

pub fn config(m: &ArgMatches) -> Result<Vec<Json>> {
    let values = |flag| Vec::from_iter(list(m, flag).into_iter().filter(|value| !value.is_empty()));
    let subnets = values("subnet");
    let mut config: Vec<Json> = subnets.iter().map(|subnet| json!({"Subnet": subnet})).collect();
    let subnet_of = |flag: &str, value: &str| {
        let address = value
            .split('/')
            .next()
            .and_then(|text| text.parse::<IpAddr>().ok());
        let contains = |subnet: &String| {
            subnet
                .parse::<IpNet>()
                .ok()
                .zip(address)
                .is_some_and(|(net, ip)| net.contains(&ip))
        };
        subnets
            .iter()
            .position(contains)
            .with_context(|| format!("no matching subnet for {flag} {value}"))
    };
    for (flag, field) in [("gateway", "Gateway"), ("ip-range", "IPRange")] {
        for value in values(flag) {
            let at = subnet_of(flag, &value)?;
            ensure!(
                config[at][field].is_null(),
                "the subnet {} has more than one --{flag}",
                subnets[at]
            );
            config[at][field] = value.into();
        }
    }
    for (name, address) in pairs(&list(m, "aux-address")) {
        let at = subnet_of("aux-address", address.text())?;
        config[at]["AuxiliaryAddresses"][name] = address;
    }
    Ok(config)
}
