//! A translated project. Its objects refer to each other by name; [`crate::plan()`] adds the ids.
//!
//! The client sends it to the leader, which stores it during the deploy. A new field therefore needs a default.

use serde::{Deserialize, Serialize};
use shoal_api_types::container::Ulimit;
use shoal_api_types::network::NetworkCreateRequest;
use shoal_api_types::swarm::{SecretSpec, ServiceSpec};
use shoal_node_core_cluster::data::groups::network_owner;
use shoal_node_core_schedule::depends::{self, Cycle};
use std::collections::BTreeMap;

pub const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The image as the file names it.
pub(crate) const IMAGE_LABEL: &str = "com.docker.stack.image";

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stack {
    pub name: String,
    /// Each after those that it depends on.
    pub services: Vec<Service>,
    pub networks: Vec<Network>,
    pub contents: Vec<Content>,
    /// The volumes that must exist already.
    pub external_volumes: Vec<String>,
    pub target: Target,
}

/// What the command and its connection add to the file. The caller sets it.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// The host name given with `--data-node`.
    pub data_node: Option<String>,
    /// The id of the node that the client talks to.
    pub connected_node: String,
    /// A manager, or the connected node, runs a release without volume records.
    pub lacks_records: bool,
    /// The values of `--leave-data`.
    pub leave_data: Vec<String>,
    /// `--send-ignored`.
    pub sends_ignored: bool,
    /// The keys of the services to deploy; empty for all.
    pub only: Vec<String>,
}

impl Target {
    pub fn includes(&self, service: &Service) -> bool {
        self.only.is_empty() || self.only.contains(&service.key)
    }
}

impl Stack {
    /// The services that the command deploys.
    pub fn selected(&self) -> impl Iterator<Item = &Service> {
        self.services
            .iter()
            .filter(|service| self.target.includes(service))
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Service {
    /// The name in the file.
    pub key: String,
    pub spec: ServiceSpec,
    #[serde(skip)]
    pub build: Option<Build>,
    /// The image's name is resolved again at each deploy.
    pub always_pull: bool,
    /// The image's id or digest, once the caller has built or resolved it.
    pub exact_image: Option<String>,
    /// The file sets `order` in `update_config`.
    pub has_update_order: bool,
    pub has_rollback_order: bool,
    /// The file sets a `failure_action` that is not `rollback`.
    pub keeps_failure: bool,
}

impl Service {
    pub fn image(&self) -> &str {
        self.spec.labels.get(IMAGE_LABEL).map_or("", String::as_str)
    }
}

#[derive(Debug, Clone, Default, PartialEq)]
pub struct Build {
    /// A directory or a URL.
    pub context: String,
    /// Relative to the context.
    pub dockerfile: Option<String>,
    pub inline: Option<String>,
    /// Names besides the service's image.
    pub tags: Vec<String>,
    /// `NAME=VALUE`.
    pub args: Vec<String>,
    pub target: Option<String>,
    pub network: Option<String>,
    pub platforms: Vec<String>,
    pub no_cache: bool,
    pub pull: bool,
    pub shm_size: Option<i64>,
    pub labels: BTreeMap<String, String>,
    pub cache_from: Vec<String>,
    pub ulimits: Vec<Ulimit>,
    /// Names and addresses.
    pub hosts: Vec<(String, String)>,
    /// By id. They are read only when the image is built.
    pub secrets: BTreeMap<String, BuildSecret>,
    /// By id: a key file or an agent's socket, or `None` for the user's agent.
    pub ssh: BTreeMap<String, Option<String>>,
    /// By name: a directory, a URL, or `service:KEY`.
    pub contexts: BTreeMap<String, String>,
    pub cache_to: Vec<String>,
    pub no_cache_filter: Vec<String>,
    pub entitlements: Vec<String>,
    /// The values of `provenance` and `sbom`, unless they are false.
    pub attestations: BTreeMap<&'static str, String>,
}

impl Build {
    /// A key for which the builder calls the client back, or that `POST /build` lacks.
    pub fn session_key(&self) -> Option<&'static str> {
        let keys = [
            ("secrets", !self.secrets.is_empty()),
            ("ssh", !self.ssh.is_empty()),
            ("additional_contexts", !self.contexts.is_empty()),
            ("platforms", self.platforms.len() > 1),
            (
                "cache_from",
                self.cache_from.iter().any(|cache| cache.contains('=')),
            ),
            ("cache_to", !self.cache_to.is_empty()),
            ("no_cache_filter", !self.no_cache_filter.is_empty()),
            ("entitlements", !self.entitlements.is_empty()),
        ];
        let key = keys.into_iter().find(|(_, is_set)| *is_set).map(|(key, _)| key);
        key.or(self.attestations.keys().next().copied())
    }

    /// The contexts that are the images of other services, as name and service.
    pub fn service_contexts(&self) -> impl Iterator<Item = (&str, &str)> {
        let contexts = self.contexts.iter();
        contexts.filter_map(|(name, source)| Some((name.as_str(), source.strip_prefix("service:")?)))
    }
}

#[derive(Debug, Clone, PartialEq)]
pub enum BuildSecret {
    File(String),
    Variable(String),
    Content(String),
    /// Only the cluster or a driver has the value.
    External,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Network {
    /// Its place in the file.
    pub path: String,
    pub external: bool,
    pub request: NetworkCreateRequest,
}

/// A secret or a config.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Content {
    pub path: String,
    pub kind: ContentKind,
    pub external: bool,
    pub spec: SecretSpec,
    /// The read-only bind of a project's file that it stands for.
    pub bind: Option<shoal_api_types::mount::Mount>,
}

impl Content {
    /// The API refuses empty content, but not a template that expands to it.
    pub(crate) const EMPTY: &str = r#"{{""}}"#;

    pub fn name(&self) -> &str {
        &self.spec.annotations.name
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ContentKind {
    Secret,
    Config,
}

impl std::fmt::Display for ContentKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            ContentKind::Secret => "secret",
            ContentKind::Config => "config",
        })
    }
}

/// The full names of the services that `spec` waits for.
pub(crate) fn dependencies(spec: &ServiceSpec) -> Vec<String> {
    let stack = spec.labels.get(STACK_LABEL).map_or("", String::as_str);
    depends::of(spec)
        .iter()
        .flatten()
        .map(|dependency| format!("{stack}_{}", dependency.name))
        .collect()
}

/// Its dependencies, and the service whose network namespace it joins.
pub(crate) fn needs(spec: &ServiceSpec) -> Vec<String> {
    let mut needed = dependencies(spec);
    needed.extend(network_owner(spec).map(str::to_owned));
    needed
}

/// Groups a stack's services so that each comes before all that it depends on: the order of a stop.
pub fn waves(
    mut services: Vec<shoal_api_types::swarm::Service>,
) -> Vec<Vec<shoal_api_types::swarm::Service>> {
    let mut waves = Vec::new();
    while !services.is_empty() {
        let needed: Vec<String> = services
            .iter()
            .flat_map(|service| dependencies(&service.spec))
            .collect();
        let free: Vec<_> = services
            .extract_if(.., |service| !needed.contains(&service.spec.name))
            .collect();
        // Only a cycle leaves none free.
        waves.push(if free.is_empty() {
            std::mem::take(&mut services)
        } else {
            free
        });
    }
    waves
}

/// Sorts dependencies before their dependents.
pub(crate) fn sort_by_dependencies<T>(
    items: &mut [T],
    spec: impl Fn(&T) -> &ServiceSpec,
) -> Result<(), Cycle> {
    let order = depends::order(
        &items
            .iter()
            .map(&spec)
            .map(|spec| (spec.name.clone(), dependencies(spec)))
            .collect(),
    )?;
    items.sort_by_cached_key(|item| order.iter().position(|name| *name == spec(item).name));
    Ok(())
}
