//! The effects of the records on tasks: their leases, their end after a promotion, and the start of their successors.

use super::{is_lost, newest_versions, node_name, orders, owned_by, owner_has_data, owner_reports};
use crate::data::next_task;
use crate::replacement::version;
use crate::task::occupies;
use crate::volumes;
use shoal_api_types::swarm::StandbyProblemKind::SourceBehind;
use shoal_raft_objects::standby::{FenceCause, Phase, Versions};
use shoal_raft_objects::{NodeId, Service, Standby, Task};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

/// The task that a replica would get on the standby, without an id.
pub(super) fn after_promotion(state: &State, service: &Service, slot: u64) -> Task {
    let next = next_task(state, service, slot);
    version::of_replica(state, service, &next).map_or(next, |own| next_task(state, &own, slot))
}

/// A job takes part with all its slots.
pub(super) fn is_member(record: &Standby, task: &Task) -> bool {
    let mut members = record.members.iter();
    members.any(|(name, slot)| {
        *name == task.service.name && (*slot == task.slot || task.job_iteration.is_some())
    })
}

/// The record's volumes that the task mounts, each as whether it can write to it.
pub(super) fn mounts(state: &State, record: &Standby, task: &Task) -> Vec<bool> {
    let names = volumes::names(state, task).into_iter();
    let own = names.filter(|name| name.mounted && record.volumes.contains(&name.at(state, &record.owner)));
    own.map(|name| name.writes).collect()
}

/// A task of a removed or renamed service is no member, but may still write.
fn involves(state: &State, record: &Standby, task: &Task) -> bool {
    is_member(record, task) || (volumes::may_have_data(task) && !mounts(state, record, task).is_empty())
}

/// The tasks that may be running with the owner's data.
pub(super) fn on_owner<'a>(state: &'a State, record: &'a Standby) -> impl Iterator<Item = &'a Arc<Task>> {
    let tasks = state.tasks_of_node(&record.owner);
    tasks.filter(|task| occupies(task) && involves(state, record, task))
}

pub(super) fn longest_lease(state: &State, record: &Standby) -> Option<Duration> {
    on_owner(state, record).filter_map(|task| task.lease).max()
}

/// Whether a standby may renew the task's lease, so that only a fence can establish its end.
pub(crate) fn is_guarded(state: &State, task: &Task) -> bool {
    task.lease_freezes
        && owned_by(state, &task.node_id)
            .any(|record| involves(state, record, task) && owner_has_data(state, record))
}

/// Whether a promotion has taken the task's data to another node. Its lease, if it had one, has expired.
pub(crate) fn is_superseded(state: &State, task: &Task) -> bool {
    let mut retired = state
        .standbys_of_node(&task.node_id)
        .flat_map(|record| &record.retired);
    retired.any(|retired| retired.tasks.contains(&task.id))
}

/// Whether managers must refuse to renew the task's lease.
pub(crate) fn is_fenced(state: &State, task: &Task) -> bool {
    fence_cause(state, task).is_some()
        || is_superseded(state, task)
        || (task.lease_freezes && volumes::is_misplaced(state, task))
}

pub(crate) fn evicts(state: &State, task: &Task) -> bool {
    is_superseded(state, task)
        || (occupies(task)
            && fence_cause(state, task) == Some(FenceCause::DataLost)
            && !is_lost(state, &task.node_id))
}

/// The versions that the task's node must have. The node compares them, because its report may come after the task's start.
pub(crate) fn versions(state: &State, task: &Task) -> Versions {
    let records = owned_by(state, &task.node_id).filter(|record| !mounts(state, record, task).is_empty());
    records.flat_map(|record| newest_versions(record)).collect()
}

pub(crate) fn is_behind(state: &State, task: &Task) -> bool {
    occupies(task) && outdated_data(state, task, &task.node_id).is_some()
}

/// The report of `node` that the task's volumes are older than their copy.
fn outdated_data(state: &State, task: &Task, node: &NodeId) -> Option<String> {
    let mut records = owned_by(state, node).filter(|record| owner_reports(record, &[SourceBehind]));
    let record = records.find(|record| !mounts(state, record, task).is_empty())?;
    Some(record.owner_problem.as_ref()?.message.clone())
}

fn fence_cause(state: &State, task: &Task) -> Option<FenceCause> {
    owned_by(state, &task.node_id).find_map(|record| match record.phase {
        Phase::Fencing(fence) if involves(state, record, task) => Some(fence.cause),
        _ => None,
    })
}

/// The reason why the task must not be assigned to `node` yet.
pub(crate) fn hold(state: &State, task: &Task, node: &NodeId) -> Option<String> {
    let own = state
        .standbys_of_service(&task.service.name)
        .filter(|record| is_member(record, task));
    let mut all = own.chain(owned_by(state, node));
    let promoted = all.find(|record| {
        matches!(record.phase, Phase::Fencing(_) | Phase::Activating { .. }) && involves(state, record, task)
    });
    match promoted {
        Some(record) => Some(format!("the standby copy of {} is being promoted", record.name)),
        None => retiring_volume(state, task, node)
            .map(|name| {
                format!(
                    "{} is setting its outdated volume {name} aside",
                    node_name(state, node)
                )
            })
            .or_else(|| outdated_data(state, task, node)),
    }
}

/// A task that used such a volume would make it current again, and write to the data that has to be kept.
fn retiring_volume(state: &State, task: &Task, node: &NodeId) -> Option<String> {
    let retired = state.standbys_of_node(node).flat_map(|record| &record.retired);
    retired
        .filter(|retired| retired.node == *node)
        .flat_map(|retired| orders::to_retire(state, retired))
        .find(|name| {
            volumes::names(state, task)
                .iter()
                .any(|own| own.at(state, node) == *name)
        })
}
