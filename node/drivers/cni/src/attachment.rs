//! One pod on one network: the programs' input and their result.

use crate::network::{Network, Plugin};
use crate::{INTERFACE, Pod};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;

/// Holds all that DEL needs, because the configuration files may have changed since ADD. It is stored as JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Attachment {
    pub(crate) id: String,
    pub(crate) netns: PathBuf,
    pub(crate) args: String,
    network: String,
    version: String,
    pub(crate) plugins: Vec<Plugin>,
    /// The last program's result, once ADD is complete.
    pub(crate) result: Option<Value>,
}

impl Network {
    pub fn attachment(&self, pod: &Pod) -> Attachment {
        let mut plugins = self.plugins.clone();
        for plugin in &mut plugins {
            let capabilities = plugin.settings.get("capabilities").and_then(Value::as_object);
            let runtime_config: Map<_, _> = capabilities
                .into_iter()
                .flatten()
                .filter(|(_, enabled)| enabled.as_bool() == Some(true))
                .filter_map(|(name, _)| Some((name.clone(), pod.capability(name)?)))
                .collect();
            if !runtime_config.is_empty() {
                plugin
                    .settings
                    .insert("runtimeConfig".into(), runtime_config.into());
            }
        }
        Attachment {
            id: pod.id.clone(),
            netns: pod.netns.clone(),
            args: pod.args(),
            network: self.name.clone(),
            version: self.version.to_owned(),
            plugins,
            result: None,
        }
    }
}

impl Attachment {
    /// The addresses of the pod's interface, IPv4 first.
    pub fn addresses(&self) -> Vec<IpAddr> {
        let Some(result) = &self.result else {
            return Vec::new();
        };
        let on_pod_interface = |ip: &&Value| {
            let index = ip["interface"].as_u64();
            let name = index.and_then(|index| result["interfaces"][index as usize]["name"].as_str());
            name.is_none_or(|name| name == INTERFACE)
        };
        let ips = result["ips"].as_array().into_iter().flatten();
        let mut addresses: Vec<IpAddr> = ips
            .filter(on_pod_interface)
            .map(|ip| &ip["address"])
            // The format before version 0.3.0.
            .chain([&result["ip4"]["ip"], &result["ip6"]["ip"]])
            .filter_map(|cidr| cidr.as_str()?.split('/').next()?.parse().ok())
            .collect();
        addresses.sort_by_key(IpAddr::is_ipv6);
        addresses
    }

    pub(crate) fn input(&self, plugin: &Plugin, previous: Option<&Value>) -> String {
        let mut input = plugin.settings.clone();
        for (key, value) in [
            ("type", &plugin.program),
            ("name", &self.network),
            ("cniVersion", &self.version),
        ] {
            input.insert(key.into(), value.as_str().into());
        }
        input.extend(previous.map(|result| ("prevResult".into(), result.clone())));
        Value::Object(input).to_string()
    }

    pub(crate) fn parse_result(&self, output: &[u8]) -> io::Result<Value> {
        let mut result: Map<String, Value> = serde_json::from_slice(output)
            .map_err(|error| io::Error::other(format!("invalid result: {error}")))?;
        // Some programs omit the version, which the next one needs to read the result.
        if result
            .get("cniVersion")
            .and_then(Value::as_str)
            .is_none_or(str::is_empty)
        {
            result.insert("cniVersion".into(), self.version.as_str().into());
        }
        Ok(result.into())
    }

    /// DEL receives the result since version 0.4.0.
    pub(crate) fn result_for_del(&self) -> Option<&Value> {
        self.result.as_ref().filter(|_| self.version.as_str() >= "0.4.0")
    }
}
