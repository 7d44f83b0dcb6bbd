//! The trust policy: which images may run. It decides what must be proven; `drivers/signatures` checks the signatures.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::{Error, Reference, Result};

/// The policy is sent to every node with each change of the cluster object.
pub const POLICY_BYTES_MAX: usize = 64 << 10;
/// The scope of every image that no other rule covers.
const ANY: &str = "*";
/// Fields that other tools' policies use for keyless signing.
const KEYLESS_FIELDS: [&str; 7] = [
    "keyless",
    "issuer",
    "identity",
    "certificate-identity",
    "certificate-oidc-issuer",
    "fulcio",
    "rekor",
];

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub struct Policy {
    #[serde(default)]
    pub mode: Mode,
    #[serde(default)]
    pub local_builds: LocalBuilds,
    /// Public keys and CA certificates in PEM, by name.
    #[serde(default)]
    pub keys: BTreeMap<String, String>,
    pub rules: Vec<Rule>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    Warn,
    #[default]
    Enforce,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LocalBuilds {
    Accept,
    #[default]
    Reject,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// `*`, a registry, a namespace or a repository.
    pub scope: String,
    pub action: Action,
    /// A signature by any one of them is enough.
    #[serde(default)]
    pub keys: Vec<String>,
    /// If any are given, a signing certificate must match one.
    #[serde(default)]
    pub subjects: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Action {
    Accept,
    Reject,
    Require,
}

/// What is known of an image. Repositories are written in full: `docker.io/library/busybox`.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    /// The repository of the name by which it is used. Anyone can give any name, so a name alone admits nothing.
    pub name: Option<&'a str>,
    /// The repositories that are known to have it.
    pub origins: &'a [String],
    /// The builder of this node, or of a trusted one, made it.
    pub built: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision<'a> {
    Accept(String),
    /// Accepted if a signature satisfies one of these rules.
    Require(Vec<&'a Rule>),
    Reject(String),
}

impl Policy {
    pub fn parse(text: &str) -> Result<Policy> {
        Policy::read(text).map_err(|why| Error::InvalidParameter(format!("invalid trust policy: {why}")))
    }

    /// The most specific rule for a repository.
    pub fn rule(&self, repository: &str) -> Option<&Rule> {
        let covering = self.rules.iter().filter(|rule| rule.covers(repository));
        covering.max_by_key(|rule| {
            let (registry, path) = split_registry(&rule.scope);
            let is_same_spelling = registry.eq_ignore_ascii_case(split_registry(repository).0);
            (
                rule.scope != ANY,
                path.len(),
                is_same_spelling,
                rule.action != Action::Accept,
            )
        })
    }

    pub fn decide(&self, facts: Facts) -> Decision<'_> {
        if facts.built && self.local_builds == LocalBuilds::Accept {
            return Decision::Accept("it was built locally".into());
        }
        let fallback = self.rules.iter().find(|rule| rule.scope == ANY);
        let named = facts.name.map_or(fallback, |name| self.rule(name));
        // No origin overrides a rule that was written for the name in use.
        match named.filter(|rule| rule.scope != ANY) {
            Some(rule) if rule.action == Action::Reject => return Decision::Reject(rule.rejects()),
            Some(rule) if rule.action == Action::Require => return Decision::Require(vec![rule]),
            _ => {}
        }
        let of_origins = facts.origins.iter().filter_map(|origin| self.rule(origin));
        let mut rules: Vec<&Rule> = of_origins.collect();
        // Otherwise `*` would accept any renamed image, and a build in spite of `local-builds`.
        if facts.origins.is_empty() {
            rules.extend(fallback.filter(|rule| !facts.built || rule.action == Action::Require));
        }
        let with = |action| rules.iter().copied().filter(move |rule| rule.action == action);
        if let Some(rule) = with(Action::Accept).next() {
            return Decision::Accept(format!("rule {:?} accepts it", rule.scope));
        }
        let mut required: Vec<&Rule> = with(Action::Require).collect();
        required.dedup();
        if !required.is_empty() {
            return Decision::Require(required);
        }
        Decision::Reject(match (named, facts.name, with(Action::Reject).next()) {
            _ if facts.built && facts.origins.is_empty() => {
                "it was built locally, and \"local-builds\" is \"reject\"".into()
            }
            (Some(rule), Some(name), _) if rule.action == Action::Accept && rule.scope != ANY => format!(
                "rule {:?} accepts only images from that registry, and this image is not known to be in {name}",
                rule.scope
            ),
            (_, _, Some(rule)) => rule.rejects(),
            _ => "no rule covers it".into(),
        })
    }

    fn read(text: &str) -> std::result::Result<Policy, String> {
        if text.len() > POLICY_BYTES_MAX {
            return Err(format!("it is larger than {POLICY_BYTES_MAX} bytes"));
        }
        let document: Value = serde_json::from_str(text).map_err(|e| e.to_string())?;
        if !document.is_object() {
            return Err("expected a JSON object".into());
        }
        let rules = document["rules"].as_array().into_iter().flatten();
        for object in rules.chain([&document]) {
            if let Some(field) = KEYLESS_FIELDS.iter().find(|field| object.get(field).is_some()) {
                return Err(format!(
                    "keyless signing is not supported (field {field:?}); sign with a key"
                ));
            }
        }
        let policy: Policy = serde_json::from_value(document).map_err(|e| e.to_string())?;
        for (at, rule) in policy.rules.iter().enumerate() {
            let checked = rule.check(&policy.keys);
            checked.map_err(|why| format!("rule {:?}: {why}", rule.scope))?;
            if policy.rules[..at].iter().any(|other| other.scope == rule.scope) {
                return Err(format!("two rules have the scope {:?}", rule.scope));
            }
        }
        Ok(policy)
    }
}

impl Rule {
    /// Host names are case-insensitive, and paths are lower case.
    fn covers(&self, repository: &str) -> bool {
        let ((own, start), (registry, path)) = (split_registry(&self.scope), split_registry(repository));
        // An insecure registry without a port is also reached on port 80. That may be another server, so it is never accepted.
        let ports: &[u16] = if self.action == Action::Accept {
            &[443]
        } else {
            &[443, 80]
        };
        let is_below = path
            .strip_prefix(start)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        self.scope == ANY || (is_below && endpoint(own, ports) == endpoint(registry, ports))
    }

    fn rejects(&self) -> String {
        format!("rule {:?} rejects it", self.scope)
    }

    fn check(&self, keys: &BTreeMap<String, String>) -> std::result::Result<(), String> {
        // A short name such as `alpine` would silently cover nothing.
        let below = format!("{}/a/b", self.scope);
        let is_full = Reference::parse(&below).is_ok_and(|name| name.repository() == below.to_lowercase());
        if self.scope != ANY && !is_full {
            return Err("a scope is \"*\" or a registry with an optional path, in lower case and without a tag, such \
                        as \"docker.io/library/alpine\""
                .into());
        }
        if let Some(key) = self.keys.iter().find(|key| !keys.contains_key(*key)) {
            return Err(format!("there is no key named {key:?}"));
        }
        match self.action {
            Action::Require if self.keys.is_empty() => Err("the action \"require\" needs \"keys\"".into()),
            Action::Accept | Action::Reject if !self.keys.is_empty() || !self.subjects.is_empty() => {
                Err("\"keys\" and \"subjects\" need the action \"require\"".into())
            }
            _ => Ok(()),
        }
    }
}

/// The registry, and the path with its leading slash.
fn split_registry(name: &str) -> (&str, &str) {
    name.split_at(name.find('/').unwrap_or(name.len()))
}

/// A registry's host and port, the same for each spelling of them.
fn endpoint(registry: &str, default_ports: &[u16]) -> (String, Option<u16>) {
    let with_port = registry
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host, Some(port.parse::<u16>().ok()?))));
    let (host, port) = with_port.unwrap_or((registry, None));
    let host = match host.to_ascii_lowercase().trim_end_matches('.') {
        "index.docker.io" | "registry-1.docker.io" | "registry.hub.docker.com" => "docker.io".to_owned(),
        other => other.to_owned(),
    };
    (host, port.filter(|port| !default_ports.contains(port)))
}

#[cfg(test)]
mod tests;
