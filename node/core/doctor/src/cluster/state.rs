//! A cluster as its API shows it.

use crate::{Finding, Status};
use shoal_api_types::backup::{SourceStatus, TargetSummary};
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::problems::{ProblemList, WebhookSummary};
use shoal_api_types::swarm::{ClusterInfo, Node, Service, VolumeRecord};
use shoal_api_types::system::Info;
use shoal_api_types::users::User;
use std::collections::BTreeSet;

const NAMED_MAX: usize = 20;

/// The error is that of a request which the check needs.
pub(super) type Checked = Result<Vec<Finding>, String>;

/// Each response, or why the request failed.
pub struct State {
    pub is_cluster: bool,
    pub swarm: Result<ClusterInfo, String>,
    pub nodes: Result<Vec<Node>, String>,
    pub services: Result<Vec<Service>, String>,
    /// The running containers of all nodes.
    pub containers: Result<Vec<ContainerSummary>, String>,
    pub volumes: Result<Vec<VolumeRecord>, String>,
    pub problems: Result<ProblemList, String>,
    pub targets: Result<Vec<TargetSummary>, String>,
    pub backups: Result<Vec<SourceStatus>, String>,
    pub webhooks: Result<Vec<WebhookSummary>, String>,
    pub users: Result<Vec<User>, String>,
    /// Those of the daemons that the client reached.
    pub infos: Vec<Info>,
}

/// One note for all objects that have a risk; none without such objects.
pub(super) fn advise<'a>(risk: &str, names: impl Iterator<Item = &'a String>, fix: &str) -> Vec<Finding> {
    let names: BTreeSet<&str> = names.map(String::as_str).collect();
    let mut list = Vec::from_iter(names.iter().copied().take(NAMED_MAX)).join(", ");
    if names.len() > NAMED_MAX {
        list += &format!(" and {} more", names.len() - NAMED_MAX);
    }
    note_if(!names.is_empty(), &format!("{risk}: {list}"), fix)
}

pub(super) fn note_if(applies: bool, risk: &str, fix: &str) -> Vec<Finding> {
    Vec::from_iter(applies.then(|| Status::Note.finding(risk, fix)))
}
