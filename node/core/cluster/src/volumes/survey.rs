//! What to ask the nodes about their volumes, and the records that follow from their reports.

use super::records::{self, changed, users};
use super::{Affinity, Replica, prototypes, rejoined};
use crate::status::text;
use crate::task::{is_wanted, occupies};
use shoal_node_core_host::data::host_path;
use shoal_node_core_host::task::volumes::generated_for;
use shoal_raft_objects::{
    CopyState, FeatureLevel, FoundVolume, Kind, NodeId, NodeState, ServiceSpec, TaskState, Volume,
    VolumeQuery, VolumeStorage, Write,
};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A reservation that no task has taken up ends after this.
const RESERVATION: Duration = Duration::from_secs(24 * 60 * 60);

/// By node. A node that has not responded is absent.
pub type Reports = BTreeMap<NodeId, Vec<FoundVolume>>;

/// The query for the data of these services; None if they can have none.
pub fn of_services<'a>(
    state: &State,
    specs: impl IntoIterator<Item = &'a ServiceSpec>,
) -> Option<VolumeQuery> {
    let (mut names, mut services) = (BTreeSet::new(), BTreeSet::new());
    for spec in specs {
        for task in prototypes(state, spec) {
            let replica = Replica::with(state, &task, Some(spec));
            if replica.options.affinity == Affinity::None {
                break;
            }
            services.extend(replica.generates_names().then(|| spec.name.clone()));
            names.extend(replica.inputs().map(str::to_owned));
            // A name with the node in it is found by the nodes' regular reports.
            names.extend(
                replica
                    .names_and_paths()
                    .iter()
                    .filter_map(|name| name.fixed().map(str::to_owned)),
            );
        }
    }
    (!names.is_empty() || !services.is_empty()).then(|| VolumeQuery {
        names: names.into_iter().collect(),
        services: services.into_iter().collect(),
        ..VolumeQuery::default()
    })
}

/// The query for the services whose tasks wait for their data, or were refused for its absence.
pub fn of_waiting(state: &State) -> Option<VolumeQuery> {
    let services = state.services().iter().filter(|service| {
        let options = shoal_api_types::labels::ServiceOptions::of(&service.spec.labels);
        let may_wait = options.compose || service.spec.task_template.mounts().next().is_some();
        may_wait
            && state
                .tasks_of_service(&service.id)
                .any(|task| match task.status.state {
                    TaskState::Pending => is_wanted(task) && text::waits_for_volume(&task.status.err),
                    TaskState::Rejected => {
                        !(task.existing_volumes.is_empty() && task.backup_counts.is_empty())
                            && state.clock().since(task.meta.entered) < Duration::from_secs(60)
                    }
                    _ => false,
                })
    });
    of_services(state, services.map(|service| &service.spec))
}

/// The records that their nodes' regular reports do not confirm, as a query for each of these nodes.
pub fn of_unconfirmed(state: &State) -> BTreeMap<NodeId, VolumeQuery> {
    let mut queries: BTreeMap<NodeId, VolumeQuery> = BTreeMap::new();
    for record in state.volumes().iter() {
        let node = state.node(&record.node);
        if let Some(node) = node.filter(|node| node.status.state == NodeState::Ready)
            && (record.state == CopyState::Reserved
                || record.empty
                || record.missing
                || !is_reported(state, &record.name, &node.id))
        {
            queries
                .entry(node.id.clone())
                .or_default()
                .names
                .push(record.name.clone());
        }
    }
    queries
}

/// Deletes the records of removed nodes, except those of data that was in use: only a user gives that up. Also deletes those
/// of paths that were only found and that no service names any more.
pub fn forget_unused(state: &State) -> Vec<Write> {
    let mounts = state
        .services()
        .iter()
        .flat_map(|service| service.spec.task_template.mounts());
    let named: BTreeSet<&str> = mounts.filter_map(host_path).collect();
    let is_unnamed = |record: &Volume| {
        record.name.starts_with('/')
            && matches!(record.state, CopyState::Found | CopyState::External)
            && !named.contains(record.name.as_str())
            && state.clock().since(record.meta.changed) > RESERVATION
    };
    let gone = state.volumes().iter().filter(|record| {
        (state.node(&record.node).is_none() || is_unnamed(record))
            && record.state != CopyState::Current
            && users(state, record).next().is_none()
            && !rejoined::is_awaited_standby(state, record)
    });
    gone.map(|record| delete(record)).collect()
}

/// `state` must be from before the query was sent. A record that has changed since then refuses its write.
pub fn apply(state: &State, query: &VolumeQuery, reports: &Reports) -> Vec<Write> {
    let prefixes: Vec<String> = query
        .services
        .iter()
        .map(|service| format!("{service}."))
        .collect();
    let recorded = prefixes
        .iter()
        .flat_map(|prefix| state.volumes().with_prefix(prefix));
    let known: BTreeSet<&str> = query
        .names
        .iter()
        .chain(recorded.map(|record| &record.name))
        .map(String::as_str)
        .collect();
    let services: BTreeSet<&str> = query.services.iter().map(String::as_str).collect();
    let is_generated = |name: &&str| {
        name.split_once('.')
            .is_some_and(|(service, _)| services.contains(service))
    };
    let followed = forgotten_moves(state, reports);
    let mut writes = Vec::new();
    for (name, (from, to)) in &followed {
        writes.extend(records::hand_over(state, (name, from), (name, to)));
    }
    for (node, found) in reports.iter().filter(|_| records::enabled(state)) {
        let found: BTreeMap<&str, &FoundVolume> =
            found.iter().map(|found| (found.name.as_str(), found)).collect();
        let new = found
            .keys()
            .copied()
            .filter(|name| is_generated(name) && !known.contains(name));
        for name in known.iter().copied().chain(new).filter(|name| {
            !records::is_moving(state, name)
                && !crate::standby::is_activating(state, name, node)
                && !followed.contains_key(name)
        }) {
            match found.get(name) {
                Some(found) if found.removed => writes.extend(absent(state, name, node, !found.outgoing)),
                Some(found) if found.substitute && is_expected(state, name, node) => {
                    writes.extend(absent(state, name, node, false))
                }
                Some(found) => match rejoined::former_record(state, reports, node, found) {
                    Some(old) => {
                        let mut new = changed(state, name, node, CopyState::Current);
                        new.last_user.clone_from(&old.last_user);
                        new.members.clone_from(&old.members);
                        crate::data::reverted::judge(state, &mut new, found);
                        writes.extend(records::mark(state, name, &old.node, CopyState::Removed));
                        writes.extend(records::store(state, new));
                    }
                    None => writes.extend(present(state, node, found)),
                },
                // Nodes of earlier releases report no removals.
                None if state
                    .node(node)
                    .is_some_and(|node| node.description.feature_level() < FeatureLevel::V8) =>
                {
                    writes.extend(absent(state, name, node, true))
                }
                None => writes.extend(absent(state, name, node, false)),
            }
        }
    }
    writes
}

/// By name, the source and the target of each move that the managers' state is too old to know: the current volume has left its
/// node, and only one other has files. A host path may have unrelated files on any node, so a user chooses among those.
fn forgotten_moves<'a>(state: &State, reports: &'a Reports) -> BTreeMap<&'a str, (&'a NodeId, &'a NodeId)> {
    let all = || {
        let by_node = reports.iter();
        by_node.flat_map(|(node, all)| all.iter().map(move |found| (node, found)))
    };
    let left = all().filter(|(node, found)| {
        found.removed
            && found.outgoing
            && is_expected(state, &found.name, node)
            && !records::is_moving(state, &found.name)
            && crate::standby::check_settled(state, &found.name).is_ok()
    });
    let follow = |(from, left): (&'a NodeId, &'a FoundVolume)| {
        let name = left.name.as_str();
        let mut holders = all().filter(|(node, found)| {
            found.name == name
                && !(found.removed || found.empty || found.external || found.outgoing || found.substitute)
                && records::get(state, name, node)
                    .is_none_or(|copy| matches!(copy.state, CopyState::Found | CopyState::Removed))
        });
        let (to, _) = holders.next()?;
        let is_only =
            holders.next().is_none() && records::unclaimed(state, name).all(|copy| copy.node == *to);
        is_only.then_some((name, (from, to)))
    };
    left.filter_map(follow).collect()
}

/// Whether the absence of this copy is a loss.
fn is_expected(state: &State, name: &str, node: &NodeId) -> bool {
    records::get(state, name, node)
        .is_some_and(|copy| copy.state == CopyState::Current || records::is_network_folder(copy))
}

/// The query that makes a node accept the substitutes which replace no current data. The original of a move stays marked.
pub fn of_harmless_substitutes(state: &State, node: &NodeId, report: &[FoundVolume]) -> Option<VolumeQuery> {
    let harmless = report
        .iter()
        .filter(|found| found.substitute && !found.outgoing && !is_expected(state, &found.name, node));
    let names: Vec<String> = harmless.map(|found| found.name.clone()).collect();
    (!names.is_empty()).then(|| VolumeQuery {
        names,
        accept: true,
        ..VolumeQuery::default()
    })
}

fn present(state: &State, node: &NodeId, found: &FoundVolume) -> Option<Write> {
    use CopyState::*;
    let old = records::get(state, &found.name, node);
    // Many images declare a VOLUME that their programs never use.
    let is_unused = found.empty && generated_for(&found.name).is_some();
    let is_idle = || old.is_some_and(|old| !users(state, old).any(|task| occupies(task)));
    let to = match old.map(|old| old.state) {
        _ if found.external => External,
        Some(Current) if is_unused && is_idle() => Found,
        // A local folder was accepted in the place of a network file system.
        Some(External) if found.name.starts_with('/') => Found,
        Some(Released) => Released,
        // The original may have been chosen while its node was down. Another `volume use` unlocks it.
        Some(Current) => Current,
        // A user has released the data, and the next task takes the folder as it is.
        Some(Reserved) if found.outgoing && found.name.starts_with('/') => Reserved,
        _ if found.outgoing => Outdated,
        Some(Outdated) => Outdated,
        Some(Reserved) if found.empty => Reserved,
        Some(Reserved) if old.is_some_and(|old| old.last_user.is_some()) => Current,
        // An empty folder is no reason to choose a node.
        _ if found.empty && found.name.starts_with('/') => return absent(state, &found.name, node, false),
        _ => Found,
    };
    let mut record = changed(state, &found.name, node, to);
    // A task may write at any time, so only an idle copy is known to have no files.
    let is_vacated = to == Outdated && !found.outgoing && !found.name.starts_with('/');
    record.empty = (found.empty && (to == Found || is_vacated || (to == Current && is_idle()))) || is_unused;
    crate::data::reverted::judge(state, &mut record, found);
    if to == Found {
        record.identity = found.identity.chars().take(128).collect();
    }
    records::store(state, record)
}

/// Current data is also absent while its disk is not mounted, so it counts as missing unless it `was_removed`.
fn absent(state: &State, name: &str, node: &NodeId, was_removed: bool) -> Option<Write> {
    let removed = || records::mark(state, name, node, CopyState::Removed);
    let is_reported = is_reported(state, name, node);
    let Some(record) = records::get(state, name, node) else {
        return is_reported.then(removed).flatten();
    };
    let tasks: Vec<_> = users(state, record).collect();
    let is_kept = match record.state {
        CopyState::Reserved => {
            tasks.iter().any(|task| occupies(task)) || state.clock().since(record.meta.changed) < RESERVATION
        }
        _ => tasks
            .iter()
            .any(|task| occupies(task) && task.status.state >= TaskState::Ready),
    };
    let is_needed = match name.starts_with('/') {
        // Only nodes of earlier releases count a folder as removed, which is believed after the removal of its services.
        true => {
            !was_removed
                || record.missing
                || tasks.iter().any(|task| task.desired < TaskState::Remove)
                || record
                    .members
                    .iter()
                    .any(|member| state.service_named(&member.service).is_some())
        }
        false => !was_removed,
    };
    // It became current only because its first task might have started without reporting it.
    let was_never_created = !is_reported
        && record.state == CopyState::Current
        && !record.missing
        && tasks.iter().all(|task| task.status.container.is_none())
        && tasks.iter().any(|task| {
            matches!(task.status.state, TaskState::Failed | TaskState::Orphaned)
                && !task.existing_volumes.contains(&record.name)
        });
    match is_kept {
        true => None,
        false if is_expected(state, name, node) && is_needed && !was_never_created => {
            let missing = Volume {
                missing: true,
                reverted: false,
                ..Volume::clone(record)
            };
            records::store(state, missing)
        }
        false if is_reported || !tasks.is_empty() => removed(),
        false => Some(delete(record)),
    }
}

fn is_reported(state: &State, name: &str, node: &NodeId) -> bool {
    let storages = [VolumeStorage::Local, VolumeStorage::External];
    state.node(node).is_some_and(|node| {
        storages
            .into_iter()
            .any(|storage| node.holds_volume(name, storage))
    })
}

fn delete(record: &Volume) -> Write {
    Write::Delete {
        kind: Kind::Volume,
        id: record.id.to_string(),
        touched: Some(record.meta.touched),
    }
}
