//! The properties of a pod that CNI programs receive, in the form of the CNI conventions.

use crate::Error;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Clone, Debug, Default)]
pub struct Pod {
    /// The sandbox's id.
    pub id: String,
    pub name: String,
    pub namespace: String,
    pub uid: String,
    pub netns: PathBuf,
    pub annotations: BTreeMap<String, String>,
    /// Mappings without a host port are skipped.
    pub port_mappings: Vec<PortMapping>,
    pub bandwidth: Option<Bandwidth>,
    pub dns: Option<Dns>,
    /// The node's pod CIDRs, one per address family.
    pub ip_ranges: Vec<String>,
    pub cgroup_path: String,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PortMapping {
    pub host_port: u16,
    pub container_port: u16,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
    #[serde(rename = "hostIP")]
    pub host_ip: String,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Dns {
    pub servers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<String>,
}

/// Rates in bits per second and bursts in bits; 0 is unlimited.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Bandwidth {
    ingress_rate: u64,
    ingress_burst: u32,
    egress_rate: u64,
    egress_burst: u32,
}

impl Bandwidth {
    pub fn from_annotations(annotations: &BTreeMap<String, String>) -> Result<Option<Bandwidth>, Error> {
        let limit = |annotation: &'static str| match annotations.get(annotation) {
            None => Ok((0, 0)),
            // Kubernetes has no setting for the burst, which the program requires. Other runtimes pass this value too.
            Some(value) => parse_rate(value)
                .map(|rate| (rate, u32::MAX))
                .ok_or_else(|| Error::Bandwidth {
                    annotation,
                    value: value.clone(),
                }),
        };
        let (ingress_rate, ingress_burst) = limit("kubernetes.io/ingress-bandwidth")?;
        let (egress_rate, egress_burst) = limit("kubernetes.io/egress-bandwidth")?;
        let limited = ingress_rate > 0 || egress_rate > 0;
        Ok(limited.then_some(Bandwidth {
            ingress_rate,
            ingress_burst,
            egress_rate,
            egress_burst,
        }))
    }
}

/// Parses a Kubernetes quantity such as `10M`, `1.5Gi` or `1e6`.
fn parse_rate(text: &str) -> Option<u64> {
    let scale = |suffixes: [&str; 5], base: f64| {
        (1..)
            .zip(suffixes)
            .find_map(|(power, suffix)| Some((text.strip_suffix(suffix)?, base.powi(power))))
    };
    let (number, factor) = scale(["k", "M", "G", "T", "P"], 1000.0)
        .or_else(|| scale(["Ki", "Mi", "Gi", "Ti", "Pi"], 1024.0))
        .unwrap_or((text, 1.0));
    let rate = number.parse::<f64>().ok()? * factor;
    (1e3..=1e15).contains(&rate).then_some(rate.round() as u64)
}

impl Pod {
    /// The value of `CNI_ARGS`. Its format has no escapes, so separators in values are replaced.
    pub(crate) fn args(&self) -> String {
        let pairs = [
            ("IgnoreUnknown", "1"),
            ("K8S_POD_NAMESPACE", &self.namespace),
            ("K8S_POD_NAME", &self.name),
            ("K8S_POD_INFRA_CONTAINER_ID", &self.id),
            ("K8S_POD_UID", &self.uid),
        ];
        pairs
            .map(|(key, value)| format!("{key}={}", value.replace([';', '=', '\0'], "_")))
            .join(";")
    }

    /// The entry of `runtimeConfig` for a program that declares this capability.
    pub(crate) fn capability(&self, name: &str) -> Option<Value> {
        let value = match name {
            "portMappings" => self
                .port_mappings
                .iter()
                .filter(|port| port.host_port != 0)
                .map(|port| json!(port))
                .collect(),
            "ipRanges" => self
                .ip_ranges
                .iter()
                .map(|range| json!([{ "subnet": range }]))
                .collect(),
            "bandwidth" => json!(self.bandwidth?),
            "dns" => json!(self.dns.as_ref()?),
            "io.kubernetes.cri.pod-annotations" => json!(self.annotations),
            "cgroupPath" if !self.cgroup_path.is_empty() => json!(self.cgroup_path),
            _ => return None,
        };
        (value != json!([])).then_some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::parse_rate;

    #[test]
    fn rates_are_quantities_within_bounds() {
        for (text, rate) in [
            ("1k", 1000),
            ("1.5Mi", 3 << 19),
            ("2e6", 2_000_000),
            ("4096", 4096),
        ] {
            assert_eq!(parse_rate(text), Some(rate), "{text}");
        }
        for text in ["", "M", "999", "2P", "-1M", "NaN", "inf", "1 M", "1MB"] {
            assert_eq!(parse_rate(text), None, "{text}");
        }
    }
}
