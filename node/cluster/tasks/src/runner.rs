//! Runs the agent's tasks on this host's engine, through the same traits that serve the API.
//!
//! A task is a container with Docker's name and labels; by its label it is found again, so nothing about tasks is kept
//! here and every act may be asked for twice.

use crate::Inventory;
use crate::attachments::Attachments;
use shoal_api_backend::{Containers, Execs, ListContainers, Listed, Networks, System};
use shoal_api_types::Filters;
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::swarm::AllowList;
use shoal_node_agent::{Peers, TaskError};
use shoal_node_engine::{ImagesService, OverlayNetworks, TaskFiles};
use shoal_node_peers::CurrentPeers;
use shoal_raft_objects::Task;
use shoal_raft_objects::node::GenericResource;
use std::sync::Arc;

/// The engine as tasks need it.
#[derive(Clone)]
pub struct TaskRunner {
    pub containers: Arc<dyn Containers>,
    /// The same containers, for operations that the API does not have.
    pub engine: shoal_node_engine::Containers,
    pub execs: Arc<dyn Execs>,
    /// Secrets and configs on their way into containers.
    pub files: TaskFiles,
    pub images: ImagesService,
    pub system: Arc<dyn System>,
    pub networks: Arc<dyn Networks>,
    pub overlays: OverlayNetworks,
    pub attachments: Attachments,
    pub inventory: Inventory,
    pub managed_plugins: Arc<dyn shoal_api_backend::Plugins>,
    /// What a user says that this host has.
    pub generic: Vec<GenericResource>,
    /// The options of `docker run` that services may use here.
    pub allowed: AllowList,
    pub credential_helpers: crate::CredentialHelpers,
    /// Other nodes may copy images from this one.
    pub shares_images: bool,
    /// The other nodes, while this one is in a cluster.
    pub others: CurrentPeers,
    pub conditions: shoal_node_conditions::Conditions,
    pub description: Arc<crate::LastDescription>,
}

pub(crate) fn fatal(e: impl std::fmt::Display) -> TaskError {
    TaskError::Fatal(e.to_string())
}

impl TaskRunner {
    pub fn peers(&self) -> Option<Peers> {
        self.others.get()
    }

    pub(crate) async fn labelled(&self, label: String) -> Result<Vec<Arc<Listed>>, TaskError> {
        let mut filters = Filters::new();
        filters.add("label", label);
        let options = ListContainers {
            all: true,
            filters,
            ..ListContainers::default()
        };
        let found = self.containers.list(options).await;
        found.map_err(|e| TaskError::Temporary(e.to_string()))
    }

    /// By name: one look-up instead of a list, on the path that every start takes.
    pub(crate) async fn inspect(&self, task: &Task) -> Result<ContainerInspect, TaskError> {
        self.containers.inspect(&task.name(), false).await.map_err(fatal)
    }
}
