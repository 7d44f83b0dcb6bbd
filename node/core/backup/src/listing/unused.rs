//! Data without containers, as after `compose down`, a restore with `--as`, or the return of a lost node.

use super::{Entry, Facts, place};
use crate::containers::ANONYMOUS;
use shoal_api_types::backup::{DataProtection, DataStatus, ListedKind, ListedVersion};
use shoal_api_types::event::STACK;
use shoal_api_types::volume::Volume;
use shoal_node_core_cluster::volumes::records;
use shoal_node_core_cluster::{data, moves};
use shoal_raft_objects::{CopyState, Node, VolumeStorage};
use shoal_raft_store::State;

/// Describes the copies of `items` that other nodes still have under the same names.
pub(super) fn outdated(facts: &Facts, items: &[String]) -> Vec<String> {
    let mut all = Vec::new();
    for name in items {
        for node in facts
            .state
            .nodes()
            .iter()
            .filter(|node| has_former(facts, node, name))
        {
            let node = node.display_name();
            if let Some(remedy) = moves::remedy(&facts.state, name) {
                all.push(format!(
                    "{node} has a former copy of {name}, which is being moved: {remedy}"
                ));
                continue;
            }
            all.push(format!(
                "{node} has the former copy of {name}, perhaps with writes that no version has: to return to it, stop its services and \
                 run `shoal volume use {node}/{name}`"
            ));
        }
    }
    all
}

fn has_former(facts: &Facts, node: &Node, name: &str) -> bool {
    let state = &facts.state;
    let is_found = match records::get(state, name, &node.id) {
        Some(copy) if copy.state == CopyState::Outdated || data::left(state, copy).is_some() => return true,
        Some(copy) => copy.state == CopyState::Found && !copy.empty,
        // No survey looks for the data of a service that runs.
        None => facts
            .unused
            .iter()
            .any(|(host, volume)| volume.name == name && host == node.display_name()),
    };
    // A host that joins again has a new id, and the record with its old one is soon deleted.
    is_found
        && records::named(state, name).any(|other| match other.state {
            CopyState::Current => other.meta.created_at < node.meta.created_at,
            CopyState::Outdated => state.node(&other.node).is_none(),
            _ => false,
        })
}

/// The data that services have given up, each with its node. The containers of their earlier tasks may still have it.
pub(super) fn left_behind(state: &State) -> Vec<(String, Volume)> {
    let all = state
        .volumes()
        .iter()
        .filter(|copy| copy.state == CopyState::Current && copy.members.is_empty());
    let left = all.filter_map(|copy| {
        let mut volume = Volume {
            name: copy.name.clone(),
            ..Volume::default()
        };
        volume
            .labels
            .to_mut()
            .insert(STACK.into(), copy.last_user.as_ref()?.stack.clone());
        Some((state.node(&copy.node)?.display_name().to_owned(), volume))
    });
    left.collect()
}

pub(super) fn add(all: &mut Vec<Entry>, facts: &Facts, node: &str, volume: &Volume) {
    let (name, labels, state) = (&volume.name, &volume.labels, &facts.state);
    let record = records::named(state, name).find(|copy| {
        state
            .node(&copy.node)
            .is_some_and(|own| own.display_name() == node)
    });
    if labels.contains_key(ANONYMOUS)
        || VolumeStorage::of(&volume.driver, volume.options.keys()) != VolumeStorage::Local
        || facts.kept.iter().any(|copy| copy.node == node && copy.location == *name)
        // Only the current copy of a service's volume is live.
        || record.is_some_and(|copy| copy.missing || copy.empty || matches!(copy.state, CopyState::Outdated | CopyState::Reserved))
    {
        return;
    }
    let fits =
        |entry: &Entry| (entry.status.node == node && entry.status.contents.contains(name)).then_some(true);
    let entry = place(all, fits, || DataStatus {
        name: name.clone(),
        stack: labels
            .get(STACK)
            .or(labels.get("com.docker.compose.project"))
            .cloned()
            .unwrap_or_default(),
        node: node.to_owned(),
        contents: vec![name.clone()],
        protection: DataProtection::Unused,
        ..DataStatus::default()
    });
    let versions = &mut entry.status.versions;
    match versions
        .iter_mut()
        .find(|version| version.kind == ListedKind::Live)
    {
        Some(live) if live.contents.contains(name) => {}
        Some(live) => live.contents.push(name.clone()),
        None => versions.push(ListedVersion {
            id: ListedKind::Live.name().into(),
            location: node.to_owned(),
            contents: vec![name.clone()],
            ..ListedVersion::default()
        }),
    }
}
