//! The cluster's objects as the API lists them.

use crate::{ContentKind, STACK_LABEL};
use shoal_api_types::network::Network;
use shoal_api_types::swarm::{Node, Secret, Service};
use shoal_node_core_cluster::one_off::is_one_off;
use shoal_raft_objects::node as stored;

#[derive(Default)]
pub struct Cluster {
    pub nodes: Vec<Node>,
    pub services: Vec<Service>,
    pub networks: Vec<Network>,
    pub secrets: Vec<Secret>,
    /// A config has the fields of a secret.
    pub configs: Vec<Secret>,
    /// The TCP ports of the HTTPS ingress, while it is enabled.
    pub proxy_ports: Vec<u16>,
    /// The user sees only its own stacks' services.
    pub is_partial: bool,
}

impl Cluster {
    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services
            .iter()
            .find(|service| service.spec.name.eq_ignore_ascii_case(name))
    }

    /// Without the temporary ones of `stack run`.
    pub fn services_of(&self, stack: &str) -> impl Iterator<Item = &Service> {
        self.services.iter().filter(move |service| {
            service
                .spec
                .labels
                .get(STACK_LABEL)
                .is_some_and(|name| name == stack)
                && !is_one_off(&service.spec)
        })
    }

    /// Prefers the cluster's network to a node's of the same name.
    pub fn network(&self, name: &str) -> Option<&Network> {
        self.networks
            .iter()
            .filter(|network| network.name == name)
            .max_by_key(|network| network.scope == "swarm")
    }

    /// Lets a plan show the effect of new content for the secret or config `id`, without storing it.
    pub fn assume_new_version(&mut self, id: &str) {
        for content in self
            .secrets
            .iter_mut()
            .chain(&mut self.configs)
            .filter(|content| content.id == id)
        {
            content.id = "new".into();
        }
    }

    pub fn content(&self, kind: ContentKind, name: &str) -> Option<&Secret> {
        let all = match kind {
            ContentKind::Secret => &self.secrets,
            ContentKind::Config => &self.configs,
        };
        all.iter().find(|content| content.spec.annotations.name == name)
    }
}

/// The fields of a node that the scheduler's filters read.
pub(crate) fn scheduler_node(node: &Node) -> stored::Node {
    let has = &node.description;
    let mut converted = stored::Node {
        id: node.id.as_str().into(),
        role: match node.spec.role.as_str() {
            "manager" => stored::Role::Manager,
            _ => stored::Role::Worker,
        },
        spec: stored::NodeSpec {
            labels: node.spec.annotations.labels.clone().into_map(),
            availability: match node.spec.availability.as_str() {
                "drain" => stored::Availability::Drain,
                "pause" => stored::Availability::Pause,
                _ => stored::Availability::Active,
            },
            ..Default::default()
        },
        status: stored::NodeStatus {
            // After an election all nodes are `unknown` for a moment.
            state: match node.status.state.as_str() {
                "down" => stored::NodeState::Down,
                _ => stored::NodeState::Ready,
            },
            addr: node.status.addr.clone(),
            ..Default::default()
        },
        description: stored::NodeDescription {
            hostname: has.hostname.clone(),
            os: has.platform.os.clone(),
            architecture: has.platform.architecture.clone(),
            nano_cpus: has.resources.nano_cpus,
            memory_bytes: has.resources.memory_bytes,
            generic: has
                .resources
                .generic_resources
                .iter()
                .filter_map(stored::GenericResource::reserved)
                .collect(),
            engine_labels: has.engine.labels.clone().into_map(),
            plugins: has
                .engine
                .plugins
                .iter()
                .map(|plugin| (plugin.kind.clone(), plugin.name.clone()))
                .collect(),
            ..Default::default()
        },
        ..Default::default()
    };
    // The API does not show it. The scheduler still keeps `shoal.run` labels from older nodes.
    converted
        .description
        .set_feature_level(shoal_raft_objects::FeatureLevel::V1);
    converted
}
