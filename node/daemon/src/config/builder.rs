//! `builder` of `daemon.json`: what the build cache may have of the disk, and with which nodes it is shared.

use serde::Deserialize;
use serde_json::Value;
use shoal_node_builder::Space;
use shoal_node_buildkit::HistoryLimits;
use shoal_node_core_host::{durations, sizes};
use shoal_node_peers::ClusterCache;
use std::time::Duration;

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct Builder {
    pub entitlements: Entitlements,
    pub gc: Collection,
    pub history: History,
    #[serde(rename = "clusterCache")]
    pub cluster_cache: ClusterCache,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Collection {
    pub enabled: bool,
    #[serde(alias = "defaultKeepStorage")]
    pub default_reserved_space: Value,
    pub default_max_used_space: Value,
    pub default_min_free_space: Value,
    pub max_cache_mount_space: Value,
    /// Of several rules the last counts: in Docker it is the one for everything.
    pub policy: Vec<Rule>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Rule {
    #[serde(alias = "keepStorage")]
    pub reserved_space: Value,
    pub max_used_space: Value,
    pub min_free_space: Value,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct History {
    #[serde(alias = "MaxEntries")]
    max_entries: Option<usize>,
    /// Seconds, or a duration as Go writes it.
    #[serde(alias = "MaxAge")]
    max_age: Value,
}

impl History {
    pub fn limits(&self) -> Result<HistoryLimits, String> {
        let default = HistoryLimits::default();
        let written = |text: &str| match text.parse() {
            Ok(seconds) => Some(Duration::from_secs(seconds)),
            Err(_) => durations::parse(text),
        };
        let age = match &self.max_age {
            Value::Null => Some(default.age),
            Value::String(text) => written(text),
            other => other.as_u64().map(Duration::from_secs),
        };
        Ok(HistoryLimits {
            records: self.max_entries.unwrap_or(default.records),
            age: age.ok_or_else(|| format!("invalid builder.history: maxAge cannot be {}", self.max_age))?,
        })
    }
}

/// What a client of buildx may give its steps with `--allow`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct Entitlements {
    network_host: Option<bool>,
    security_insecure: Option<bool>,
    device: Option<bool>,
}

impl Entitlements {
    pub fn granted(&self) -> Vec<&'static str> {
        let network = self.network_host.unwrap_or(true).then_some("network.host");
        let insecure = self
            .security_insecure
            .unwrap_or(false)
            .then_some("security.insecure");
        let device = self.device.unwrap_or(true).then_some("device");
        network.into_iter().chain(insecure).chain(device).collect()
    }
}

impl Default for Collection {
    fn default() -> Self {
        Self {
            enabled: true,
            default_reserved_space: Value::Null,
            default_max_used_space: Value::Null,
            default_min_free_space: Value::Null,
            max_cache_mount_space: Value::Null,
            policy: Vec::new(),
        }
    }
}

impl Builder {
    /// On a disk of so many bytes. None: the cache is not collected.
    pub fn space(&self, disk: u64) -> Result<Option<Space>, String> {
        let gc = &self.gc;
        if !gc.enabled {
            return Ok(None);
        }
        let rule = gc.policy.last().cloned().unwrap_or_default();
        let of = |name: &str, values: [&Value; 2]| {
            let given = values.into_iter().find(|value| !value.is_null() && *value != "");
            let parse = |value: &Value| {
                bytes(value, disk).ok_or_else(|| format!("invalid builder.gc: {name} cannot be {value}"))
            };
            given.map(parse).transpose()
        };
        let reserved = of(
            "reservedSpace",
            [&rule.reserved_space, &gc.default_reserved_space],
        )?;
        let max_used = of("maxUsedSpace", [&rule.max_used_space, &gc.default_max_used_space])?;
        let min_free = of("minFreeSpace", [&rule.min_free_space, &gc.default_min_free_space])?;
        let max_mount = of("maxCacheMountSpace", [&gc.max_cache_mount_space, &Value::Null])?;
        // Space that is to be kept was the most there could be, before there were other bounds.
        let max_used = max_used.or(reserved).unwrap_or(disk / 5);
        // The reserve takes precedence, so its default must not exceed the maximum.
        let default_reserved = match max_used {
            0 => disk / 10,
            max => max.min(disk / 10),
        };
        Ok(Some(Space {
            reserved: reserved.unwrap_or(default_reserved),
            max_used,
            min_free: min_free.unwrap_or(disk / 5),
            max_mount: max_mount.unwrap_or(0),
        }))
    }
}

/// A number, a size with a unit, or a part of the disk: `10GB`, `20%`.
fn bytes(value: &Value, disk: u64) -> Option<u64> {
    match value {
        Value::Number(number) => number.as_u64(),
        Value::String(text) => match text.trim().strip_suffix('%') {
            Some(part) => {
                let part: u64 = part.trim().parse().ok().filter(|part| *part <= 100)?;
                Some(disk / 100 * part)
            }
            None => u64::try_from(sizes::bytes(text.trim())?).ok(),
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_bounded_by_count_and_age() {
        let limits = |text: &str| {
            let limits = serde_json::from_str::<History>(text).expect(text).limits();
            limits.map(|limits| (limits.records, limits.age.as_secs()))
        };
        assert_eq!(limits("{}"), Ok((50, 48 * 3600)));
        assert_eq!(limits(r#"{"maxEntries": 5, "maxAge": "1h30m"}"#), Ok((5, 5400)));
        assert_eq!(limits(r#"{"MaxEntries": 0, "MaxAge": 60}"#), Ok((0, 60)));
        assert!(limits(r#"{"maxAge": "-1h"}"#).is_err());
    }

    #[test]
    fn space_is_given_in_bytes_units_or_parts_of_the_disk() {
        let space = |text: &str| {
            let builder: Builder = serde_json::from_str(text).expect(text);
            builder.space(1000 << 30)
        };
        let bounds = |text: &str| {
            space(text)
                .expect(text)
                .map(|s| (s.reserved >> 30, s.max_used >> 30, s.min_free >> 30))
        };
        assert_eq!(bounds("{}"), Some((100, 200, 200)));
        assert_eq!(
            bounds(r#"{"gc": {"defaultMaxUsedSpace": "20GB"}}"#),
            Some((20, 20, 200))
        );
        assert_eq!(bounds(r#"{"gc": {"enabled": false}}"#), None);
        assert_eq!(
            bounds(r#"{"gc": {"defaultKeepStorage": "10GB"}}"#),
            Some((10, 10, 200))
        );
        let rules = r#"{"gc": {"policy": [{"keepStorage": "1GB"}, {"reservedSpace": "5%", "maxUsedSpace": "20GB"}]}}"#;
        assert_eq!(bounds(rules), Some((50, 20, 200)));
        assert!(space(r#"{"gc": {"defaultMinFreeSpace": "much"}}"#).is_err());
    }
}
