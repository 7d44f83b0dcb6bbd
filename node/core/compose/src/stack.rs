//! A translated project. Its objects refer to each other by name; [`crate::plan()`] adds the ids.
//!
//! The client sends it to the leader, which stores it during the deploy. A new field therefore needs a default.

use serde::{Deserialize, Serialize};
use shoal_api_types::network::NetworkCreateRequest;
use shoal_api_types::swarm::{SecretSpec, ServiceSpec};
use shoal_node_core_cluster::data::groups::network_owner;
use shoal_node_core_schedule::depends::{self, Cycle};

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
    /// Further parameters of `POST /build`.
    pub query: Vec<(String, String)>,
    /// It needs a BuildKit session, so Compose must run it.
    pub needs_compose: bool,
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
