//! A replica stays on the node that has its local volumes. Any other node would make empty volumes of the same names.
//!
//! The node is read off the slot's history: it is that of the last task that ran with the volume, which the reaper keeps. A slot
//! without such a task goes by the volumes that nodes report. A name with the slot in it can only be this replica's, and binds it.
//! Any other name only makes nodes preferred.

use super::filter::platform;
use super::volume_names::{VolumeName, sources};
use crate::task::{by_age, is_assigned};
use crate::validate::{Invalid, invalid};
use crate::{constraint, moves};
use shoal_raft_objects::{Availability, Node, ServiceSpec, Task, TaskSpec, VolumeStorage};
use shoal_raft_store::State;
use std::sync::Arc;

pub(crate) const LABEL: &str = shoal_api_types::labels::VOLUME_AFFINITY;

/// What moves a replica away from its volumes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Affinity {
    /// An operator who rules the node out: by draining it, by removing it, or by a constraint.
    #[default]
    Sticky,
    /// Nothing.
    Strict,
    /// Anything, as with Docker.
    None,
}

impl Affinity {
    pub fn parse(spec: &ServiceSpec) -> Result<Self, Invalid> {
        match spec.labels.get(LABEL).map(String::as_str) {
            None | Some("sticky") => Ok(Self::Sticky),
            Some("strict") => Ok(Self::Strict),
            Some("none") => Ok(Self::None),
            Some(other) => invalid(format!(
                "invalid label {LABEL}={other}: it should be sticky, strict or none"
            )),
        }
    }

    /// As the service has it now, so that a new label releases a task that waits.
    pub fn of(state: &State, task: &Task) -> Self {
        let service = state.service(&task.service_id);
        service
            .and_then(|service| Self::parse(&service.spec).ok())
            .unwrap_or_default()
    }
}

/// The nodes that a task may run on, because of a volume.
pub(crate) struct Binding {
    volume: String,
    /// None if the node was removed. Several if the slot has no history and several report its volume.
    pub nodes: Vec<Arc<Node>>,
}

impl Binding {
    fn new(volume: &VolumeName, nodes: Vec<Arc<Node>>) -> Self {
        Self {
            volume: volume.shown(nodes.first().map(|node| &**node)),
            nodes,
        }
    }

    pub fn allows(&self, node: &Node) -> bool {
        self.nodes.iter().any(|own| own.id == node.id)
    }
}

impl std::fmt::Display for Binding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let node = self
            .nodes
            .first()
            .map_or("a removed node", |node| node.display_name());
        write!(f, "volume {} is on {node}", self.volume)?;
        match self.nodes.len() {
            0 | 1 => Ok(()),
            count => write!(f, " and {} more", count - 1),
        }
    }
}

pub(crate) fn binding(state: &State, task: &Task) -> Option<Binding> {
    sources(&task.spec).next()?;
    // A move or the policy `wait` has chosen its node.
    if !task.node_id.is_empty() && !is_assigned(task) {
        return None;
    }
    if let Some(node) = moves::pinned_node(state, task) {
        let names = VolumeName::all(task, &task.spec);
        return Some(Binding::new(
            names.first()?,
            state.node(node).into_iter().cloned().collect(),
        ));
    }
    let affinity = Affinity::of(state, task);
    if task.slot == 0 || affinity == Affinity::None {
        return None;
    }
    let binds = |node: &Node| affinity == Affinity::Strict || !is_ruled_out(node, task);
    let mut names = VolumeName::all(task, &task.spec);
    let Some(last) = last_user(state.tasks_of_slot(&task.service_id, task.slot), &task.spec) else {
        names.retain(|name| name.per_replica);
        return by_reports(state, &names, binds);
    };
    let node = state.node(&last.node_id);
    // A spec does not show that a volume was made beforehand, on NFS or by a plugin. Its node does.
    let is_external = |name: &VolumeName| {
        node.is_some_and(|node| node.holds_volume(&name.on(node), VolumeStorage::External))
    };
    let used = VolumeName::all(last, &last.spec);
    let volume = names
        .iter()
        .find(|name| name.is_among(&used) && !is_external(name))?;
    let bound = node.map_or(affinity == Affinity::Strict, |node| binds(node));
    bound.then(|| Binding::new(volume, node.into_iter().cloned().collect()))
}

/// The nodes that report most of these volumes, if any reports one.
fn by_reports(state: &State, names: &[VolumeName], binds: impl Fn(&Node) -> bool) -> Option<Binding> {
    names.first()?;
    let counted = state
        .nodes()
        .iter()
        .map(|node| (names.iter().filter(|name| name.is_on(node)).count(), node));
    let holders: Vec<_> = counted
        .filter(|(count, node)| *count > 0 && binds(node))
        .collect();
    let most = holders.iter().map(|(count, _)| *count).max()?;
    let best = holders.into_iter().filter(|(count, _)| *count == most);
    let nodes: Vec<Arc<Node>> = best.map(|(_, node)| node.clone()).collect();
    let volume = names.iter().find(|name| name.is_on(&nodes[0]))?;
    Some(Binding::new(volume, nodes))
}

pub(crate) fn is_ruled_out(node: &Node, task: &Task) -> bool {
    node.spec.availability == Availability::Drain
        || !constraint::satisfies(node, &task.spec)
        || !platform::supports(node, &task.spec)
}

/// The newest task of a slot whose container has run with a local volume of `spec`.
pub(crate) fn last_user<'a>(
    slot: impl Iterator<Item = &'a Arc<Task>>,
    spec: &TaskSpec,
) -> Option<&'a Arc<Task>> {
    slot.filter(|task| task.status.container.is_some() && shares_volume(task, spec))
        .max_by(|a, b| by_age(a, b))
}

fn shares_volume(task: &Task, spec: &TaskSpec) -> bool {
    // Within a slot the same template gives the same name, so most tasks need no expansion.
    if sources(spec).any(|source| sources(&task.spec).any(|own| own == source)) {
        return true;
    }
    let own = VolumeName::all(task, &task.spec);
    VolumeName::all(task, spec).iter().any(|name| name.is_among(&own))
}

/// The volumes that make a node preferred for the tasks of `task`'s version that nothing binds.
pub(super) fn preferred(state: &State, task: &Task) -> Vec<VolumeName> {
    let mut names = VolumeName::all(task, &task.spec);
    names.retain(|name| !name.per_replica && Affinity::of(state, task) != Affinity::None);
    names
}
