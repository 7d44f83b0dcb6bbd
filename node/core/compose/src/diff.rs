//! The fields in which two specs differ. Empty fields, and the order of lists that are sets, do not count.

use crate::{Cluster, revision};
use serde_json::{Value as Json, json};
use shoal_api_types::labels::SHARED_WITH;
use shoal_api_types::swarm::ServiceSpec;
use shoal_api_types::{durations, sizes};
use shoal_node_core_cluster::data::protection;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

pub(crate) const TEMPLATE: &str = "TaskTemplate.";
pub(crate) const PORTS: &str = "EndpointSpec.Ports.";
pub(crate) const NONE: &str = "(none)";
const HIDDEN: &str = "(hidden)";
const CONTAINER: &str = "TaskTemplate.ContainerSpec.";
const DURATIONS: [&str; 6] = ["Delay", "Interval", "Monitor", "Period", "Timeout", "Window"];
/// Parts of names whose values stay out of terminals and CI logs.
const SENSITIVE: [&str; 9] = [
    "auth",
    "credential",
    "dsn",
    "key",
    "pass",
    "pwd",
    "salt",
    "secret",
    "token",
];

#[derive(Debug, PartialEq)]
pub struct Change {
    /// The path in the API's spec.
    pub field: String,
    old: Json,
    new: Json,
}

pub(crate) fn changes(old: &ServiceSpec, new: &ServiceSpec, cluster: &Cluster) -> Vec<Change> {
    let (old, new) = (fields(old, cluster), fields(new, cluster));
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let change = |field: &String| Change {
        field: field.clone(),
        old: old.get(field).cloned().unwrap_or_default(),
        new: new.get(field).cloned().unwrap_or_default(),
    };
    names
        .into_iter()
        .map(change)
        .filter(|change| change.old != change.new)
        .collect()
}

pub(crate) fn fields(spec: &ServiceSpec, cluster: &Cluster) -> BTreeMap<String, Json> {
    let mut spec = spec.clone();
    spec.labels.remove(revision::LABEL);
    spec.labels.remove(protection::DECLARED);
    spec.labels.remove(shoal_api_types::labels::STACK_OWN_ROUTES);
    let mut all = BTreeMap::new();
    let mut add = |path: String, value: Json| flatten(path, value, &mut all);
    for port in std::mem::take(&mut spec.endpoint_spec.get_or_insert_default().ports) {
        let mode = format!("{} {}", port.publish_mode, port.name);
        add(
            format!(
                "{PORTS}{}:{}/{}",
                port.published_port, port.target_port, port.protocol
            ),
            mode.trim().into(),
        );
    }
    // The daemon adjusts a deployer's spec: no short alias on a shared network, and the stack's label on each volume.
    let stack = spec.labels.get(crate::STACK_LABEL).map_or("", String::as_str);
    let short_name = spec
        .name
        .strip_prefix(&format!("{stack}_"))
        .unwrap_or_default()
        .to_owned();
    let task = &mut spec.task_template;
    task.runtime.clear();
    for mut attachment in std::mem::take(&mut task.networks) {
        // A stored spec has the network's id, and a new one its name.
        let network = cluster
            .networks
            .iter()
            .find(|network| network.id == attachment.target)
            .or_else(|| cluster.network(&attachment.target));
        if network.is_some_and(|network| network.labels.get(SHARED_WITH).is_some()) {
            attachment.aliases.retain(|alias| *alias != short_name);
        }
        attachment.aliases.sort();
        attachment.aliases.dedup();
        let name = network.map_or(&attachment.target, |network| &network.name);
        add(
            format!("{TEMPLATE}Networks.{name}"),
            format!("aliases [{}]", attachment.aliases.join(", ")).into(),
        );
    }
    let container = task.container_spec.get_or_insert_default();
    container.isolation.clear();
    container.hosts.sort();
    container.capability_add.sort();
    container.capability_drop.sort();
    container.groups.sort();
    container.ulimits.sort_by(|a, b| a.name.cmp(&b.name));
    container
        .privileges
        .take_if(|privileges| *privileges == Default::default());
    for variable in std::mem::take(&mut container.env) {
        let (name, value) = variable.split_once('=').unwrap_or((&variable, "(unset)"));
        add(format!("{CONTAINER}Env.{name}"), value.into());
    }
    let hooks = container.hooks.take().unwrap_or_default();
    for (key, list) in [("post_start", hooks.post_start), ("pre_stop", hooks.pre_stop)] {
        for (index, mut hook) in list.into_iter().enumerate() {
            for variable in std::mem::take(&mut hook.env) {
                let (name, value) = variable.split_once('=').unwrap_or((&variable, "(unset)"));
                add(format!("{CONTAINER}{key}[{index}].Env.{name}"), value.into());
            }
            add(format!("{CONTAINER}{key}[{index}]"), json!(hook));
        }
    }
    for mut mount in std::mem::take(&mut container.mounts) {
        mount
            .volume_options
            .get_or_insert_default()
            .labels
            .to_mut()
            .remove(crate::STACK_LABEL);
        add(
            format!("{CONTAINER}Mounts.{}", std::mem::take(&mut mount.target)),
            json!(mount),
        );
    }
    let secrets = container
        .secrets
        .drain(..)
        // The label that asks for it is compared instead.
        .filter(|s| !shoal_node_core_cluster::secret_versions::certificate::is_name(&s.secret_name))
        .map(|s| ("Secrets", "/run/secrets/", s.file, s.secret_name, s.secret_id));
    let configs = container
        .configs
        .drain(..)
        .map(|c| ("Configs", "/", c.file, c.config_name, c.config_id));
    for (list, directory, file, name, id) in secrets.chain(configs) {
        let file = file.unwrap_or_default();
        let directory = if file.name.starts_with('/') { "" } else { directory };
        let version = if id == name { "new" } else { &id };
        let text = format!(
            "{name} (version {version:.12}, {}:{}, {:04o})",
            file.uid, file.gid, file.mode
        );
        add(format!("{CONTAINER}{list}.{directory}{}", file.name), text.into());
    }
    add(String::new(), json!(spec));
    all
}

fn flatten(path: String, value: Json, all: &mut BTreeMap<String, Json>) {
    match value {
        Json::Object(map) => {
            let dot = if path.is_empty() { "" } else { "." };
            map.into_iter()
                .for_each(|(key, value)| flatten(format!("{path}{dot}{key}"), value, all));
        }
        value => drop(all.insert(path, value)),
    }
}

/// Shortens an image's id.
pub(crate) fn plain(text: &str) -> String {
    match text.starts_with("sha256:") {
        true => format!("{text:.19}"),
        false => text.into(),
    }
}

impl Change {
    pub(crate) fn name(&self) -> String {
        match self.field.strip_prefix(CONTAINER) {
            Some(label) if label.starts_with("Labels.") => format!("Container{label}"),
            Some(name) => name.into(),
            None => [TEMPLATE, "EndpointSpec.", "Mode.Replicated."]
                .iter()
                .find_map(|prefix| self.field.strip_prefix(prefix))
                .unwrap_or(&self.field)
                .into(),
        }
    }

    /// The old and the new value, each hidden unless the [`fields`] of the reader's copy of that spec have it.
    pub(crate) fn values_in(&self, [old, new]: &[BTreeMap<String, Json>; 2]) -> [String; 2] {
        [(&self.old, old), (&self.new, new)].map(|(value, visible)| {
            match value.is_null() || visible.get(&self.field) == Some(value) {
                true => self.show(value),
                false => HIDDEN.into(),
            }
        })
    }

    fn show(&self, value: &Json) -> String {
        let name = self.field.to_lowercase();
        let is_free_text = [".env.", "labels.", ".options.", ".args", ".command", ".test"]
            .iter()
            .any(|part| name.contains(part));
        let text = value.to_string();
        let has_login = (text.contains("://") && text.contains('@'))
            || ["pass", "token", "secret", "webhook"]
                .iter()
                .any(|word| text.to_lowercase().contains(word));
        match value.as_u64() {
            _ if value.is_null() => NONE.into(),
            _ if is_free_text && (has_login || SENSITIVE.iter().any(|word| name.contains(word))) => {
                HIDDEN.into()
            }
            Some(n) if name.ends_with("bytes") => sizes::binary_size(n as f64),
            Some(n) if name.ends_with("nanocpus") => format!("{} CPUs", n as f64 / 1e9),
            Some(n) if DURATIONS.iter().any(|word| self.field.ends_with(word)) => {
                durations::format(Duration::from_nanos(n))
            }
            _ => match value.as_str() {
                Some(word) if !word.is_empty() && !word.contains(char::is_control) => plain(word),
                _ => text,
            },
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.name();
        write!(f, "{name}: {} -> {}", self.show(&self.old), self.show(&self.new))
    }
}
