//! Each node's orders, derived from the records.

use super::{moves_of, newest_versions, owner_has_data, replaced, tasks};
use crate::data::reverted;
use crate::keys::for_fetching;
use crate::moves;
use crate::volumes::records;
use shoal_raft_objects::standby::{Phase, Retirement, StandbyCopy};
use shoal_raft_objects::{CopyState, Duty, Event, NodeId, Object, Standby, StandbyOrder, Task};
use shoal_raft_store::State;

/// All orders of `node`. It must never get those of an earlier state after those of a later one: that could lift a fence.
pub fn orders(state: &State, node: &NodeId) -> Vec<StandbyOrder> {
    state
        .standbys_of_node(node)
        .flat_map(|record| of_record(state, record, node))
        .collect()
}

pub(super) fn of_record(state: &State, record: &Standby, node: &NodeId) -> Vec<StandbyOrder> {
    let order = |duty, generation| StandbyOrder {
        id: record.id.clone(),
        name: record.name.clone(),
        epoch: record.epoch,
        generation,
        duty,
        volumes: record.volumes.clone(),
        settings: record.settings,
        identities: record.identities.clone(),
        ..StandbyOrder::default()
    };
    let backup_counts = || reverted::counts(state, record.volumes.iter().cloned(), &record.owner);
    let mut all = Vec::new();
    if record.owner == *node && matches!(record.phase, Phase::Copying | Phase::Fencing(_)) {
        let copy = record
            .copy
            .as_ref()
            .filter(|copy| matches!(duty(state, record, copy), Duty::Receive { .. }));
        let peer = copy.and_then(|copy| state.node(&copy.node));
        let leased = tasks::on_owner(state, record).filter(|task| task.lease_freezes);
        all.push(StandbyOrder {
            peer: peer.map(|peer| peer.id.clone()).unwrap_or_default(),
            peer_addr: peer
                .map(|peer| peer.description.images_addr.clone())
                .unwrap_or_default(),
            tasks: leased.map(|task| task.id.clone()).collect(),
            versions: newest_versions(record),
            backup_counts: backup_counts(),
            ..order(Duty::Send, copy.map_or(0, |copy| copy.generation))
        });
    }
    // Until the copy is activated, the promotion may be undone.
    let is_final = |retired: &Retirement| {
        retired.epoch != record.epoch || !matches!(record.phase, Phase::Activating { .. })
    };
    let retired = record
        .retired
        .iter()
        .filter(|retired| retired.node == *node && is_final(retired));
    let retirements = retired.map(|retired| StandbyOrder {
        epoch: retired.epoch,
        volumes: to_retire(state, retired),
        tasks: retired.tasks.clone(),
        ..order(Duty::Retire, 0)
    });
    let retirement = retirements.into_iter().find(|order| !order.volumes.is_empty());
    if let Some(retirement) = retirement {
        all = vec![retirement];
    }
    if let Some(copy) = record.copy.as_ref().filter(|copy| copy.node == *node) {
        all.push(StandbyOrder {
            peer: record.owner.clone(),
            templates: Vec::from_iter(templates(state, record, node).into_iter().map(for_fetching)),
            replaced: replaced(state, record, copy),
            // A reverted owner begins with the order that was saved in its image.
            backup_counts: backup_counts(),
            ..order(duty(state, record, copy), copy.generation)
        });
    }
    let former = record.former.as_ref().filter(|former| former.node == *node);
    all.extend(former.map(|former| order(Duty::Keep, former.generation)));
    all.extend(record.discarded.get(node).map(|generation| StandbyOrder {
        spares: record.spared.contains(node),
        ..order(Duty::Discard, *generation)
    }));
    all
}

fn duty(state: &State, record: &Standby, copy: &StandbyCopy) -> Duty {
    let mut moves = moves_of(state, record);
    match record.phase {
        Phase::Fencing(fence) => Duty::Fence(fence.id),
        // An interrupted move first deletes its incomplete volumes of the same names.
        Phase::Activating { .. } if !moves.any(|moving| moving.target == copy.node) => Duty::Activate,
        // The original of a move first seeds the copy.
        Phase::Copying if copy.node != record.owner && !moves.any(|moving| moving.source == copy.node) => {
            Duty::Receive {
                recorded: copy.point.is_some() && owner_has_data(state, record),
            }
        }
        _ => Duty::Keep,
    }
}

/// Leaves out the volumes that a user has chosen or restored there since the promotion.
pub(super) fn to_retire(state: &State, retired: &Retirement) -> Vec<String> {
    let is_in_use = |name: &str| {
        let copy = records::get(state, name, &retired.node);
        copy.is_some_and(|copy| matches!(copy.state, CopyState::Current | CopyState::Reserved))
    };
    retired
        .volumes
        .iter()
        .filter(|name| !is_in_use(name))
        .cloned()
        .collect()
}

/// The tasks that `node` would run after a promotion.
pub(crate) fn templates(state: &State, record: &Standby, node: &NodeId) -> Vec<Task> {
    let is_standby = record.copy.as_ref().is_some_and(|copy| copy.node == *node);
    let members = record.members.iter().filter(|_| is_standby);
    let tasks = members.filter_map(|(name, slot)| {
        let service = state
            .service_named(name)
            .filter(|service| !service.is_image_pending())?;
        Some(Task {
            node_id: node.clone(),
            ..tasks::after_promotion(state, service, *slot)
        })
    });
    tasks.collect()
}

/// The nodes whose orders the event may change.
pub(crate) fn concerned_nodes(view: &State, event: &Event) -> Vec<NodeId> {
    let records: Vec<_> = match (event.old(), event.object()) {
        (Some(Object::Standby(old)), Object::Standby(new)) => vec![old, new],
        (_, Object::Standby(record)) => vec![record],
        _ if view.standbys().is_empty() => Vec::new(),
        (_, Object::Service(service)) => view.standbys_of_service(&service.spec.name).collect(),
        // The tasks show which version a promotion would start.
        (_, Object::Task(task)) => view.standbys_of_service(&task.service.name).collect(),
        (_, Object::Node(node)) => view.standbys_of_node(&node.id).collect(),
        (_, Object::Volume(copy)) => view.standbys_of_node(&copy.node).collect(),
        (_, Object::BackupSource(backup)) => {
            let is_saved = |name: &String| backup.source.subject.volumes.contains(name);
            let all = view.standbys().iter();
            all.filter(|record| record.volumes.iter().any(is_saved)).collect()
        }
        (Some(Object::Cluster(old)), Object::Cluster(new)) if moves::is_progress(event) => {
            let changed = new.moves.iter().filter(|moving| !old.moves.contains(moving));
            changed
                .flat_map(|moving| view.standbys_of_node(&moving.target))
                .collect()
        }
        _ => Vec::new(),
    };
    records.into_iter().flat_map(|record| record.nodes()).collect()
}
