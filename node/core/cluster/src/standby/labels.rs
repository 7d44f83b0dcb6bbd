//! Keeps one record for each labelled data set.

use super::{
    follow_volumes, has_failed, is_lost, is_source_broken, members, owned_by, owner_has_data, remove,
};
use crate::data::{DataSet, has_data, sets_among, sets_of};
use crate::draft::Draft;
use crate::volumes::{self, records};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::StandbyOptions;
use shoal_raft_objects::standby::{Phase, Settings};
use shoal_raft_objects::{CopyState, IdSource, Service, Standby, StandbyId};
use shoal_raft_store::State;
use std::sync::Arc;

/// An invalid value, which only an earlier build can have stored, counts as no label.
pub(super) fn settings(service: &Service) -> Option<Settings> {
    let options = StandbyOptions::of(&service.spec.labels).ok()??;
    Some(Settings {
        interval: options.interval,
        rate: options.rate,
        max_freeze: options.max_freeze,
        max_loss: options.auto.map(|auto| auto.max_loss),
    })
}

fn settings_of(state: &State, name: &str) -> Option<Settings> {
    settings(state.service_named(name)?)
}

/// The lowest limits of a group apply, but the longest freeze: the others may only have the default.
fn combine(a: Settings, b: Settings) -> Settings {
    Settings {
        interval: a.interval.min(b.interval),
        rate: a.rate.into_iter().chain(b.rate).min(),
        max_freeze: a.max_freeze.max(b.max_freeze),
        max_loss: a.max_loss.into_iter().chain(b.max_loss).min(),
    }
}

/// Creates or updates the records of the services' data sets.
pub(super) fn apply(draft: &mut Draft<'_>, services: &[&Arc<Service>], ids: &mut dyn IdSource) {
    for set in sets_among(draft.committed(), services) {
        for record in records_for(draft.state(), &set, ids).unwrap_or_default() {
            draft.put_standby(record);
        }
    }
}

/// The set's record, and those that it makes redundant.
fn records_for(state: &State, set: &DataSet, ids: &mut dyn IdSource) -> Option<Vec<Standby>> {
    let node = set.node.as_ref().filter(|_| !set.volumes.is_empty())?;
    let settings = set
        .members
        .iter()
        .filter_map(|(name, _)| settings_of(state, name))
        .reduce(combine)?;
    let is_related = |record: &Standby| record.members.iter().any(|member| set.members.contains(member));
    let related = set
        .members
        .iter()
        .flat_map(|(name, _)| state.standbys_of_service(name));
    let related = related.filter(|record| record.phase != Phase::Removing && is_related(record));
    let mut found: Vec<&Arc<Standby>> = related.chain(owned_by(state, node)).collect();
    found.retain(|record| overlaps(record, set) && (record.owner == *node || !owner_has_data(state, record)));
    found.sort_by_key(|record| (!is_related(record), record.meta.created_at, record.id.clone()));
    found.dedup_by_key(|record| record.id.clone());
    if found.iter().any(|record| {
        matches!(record.phase, Phase::Activating { .. }) || belongs_to_other(state, record, set)
    }) {
        return None;
    }
    let mut record = match found.first() {
        Some(record) => Standby::clone(record),
        None => Standby {
            id: StandbyId::draw(ids),
            ..Standby::default()
        },
    };
    if record.owner != *node {
        follow_volumes(state, &mut record, node.clone());
    }
    record.settings = settings;
    set_members(state, &mut record, set)?;
    set_volumes(state, &mut record, set);
    let merged = found.iter().skip(1).filter(|other| is_redundant(state, other));
    let mut all: Vec<Standby> = merged.map(|other| Standby::clone(other)).collect();
    all.iter_mut().for_each(remove);
    all.push(record);
    Some(all)
}

fn overlaps(record: &Standby, set: &DataSet) -> bool {
    record.volumes.iter().any(|name| set.volumes.contains(name))
}

/// After a group has split, the part with the first member keeps the record.
fn belongs_to_other(state: &State, record: &Standby, set: &DataSet) -> bool {
    let first = record
        .members
        .first()
        .filter(|first| !set.members.contains(first));
    first.is_some_and(|first| {
        let service = state
            .service_named(&first.0)
            .filter(|service| settings(service).is_some());
        let mut sets = service.into_iter().flat_map(|service| sets_of(state, service));
        sets.any(|own| own.members.contains(first) && overlaps(record, &own))
    })
}

fn set_members(state: &State, record: &mut Standby, set: &DataSet) -> Option<()> {
    let mut all = set.members.clone();
    // The name stays as it is if it can. Otherwise a replica that writes is preferred.
    all.sort_by_cached_key(|member| {
        let spec = state.service_named(&member.0).map(|service| &service.spec);
        let writes = spec.is_some_and(|spec| {
            !spec.mode.is_job() && spec.task_template.mounts().any(|mount| !mount.read_only)
        });
        (
            settings_of(state, &member.0).is_none(),
            !writes,
            record.members.first() != Some(member),
        )
    });
    let (name, slot) = all.first()?;
    record.name = format!("{name}.{slot}");
    record.stack = state
        .service_named(name)?
        .spec
        .labels
        .get(STACK)
        .cloned()
        .unwrap_or_default();
    all[1..].sort();
    record.members = all;
    Some(())
}

/// A volume leaves the copy only if a user has given it up, or no member needs it and its owner is up.
fn set_volumes(state: &State, record: &mut Standby, set: &DataSet) {
    let members = members(state, record);
    let names = members
        .iter()
        .flat_map(|member| volumes::names(state, &member.next));
    let needed: Vec<String> = names.map(|name| name.at(state, &record.owner)).collect();
    record
        .volumes
        .retain(|name| match records::get(state, name, &record.owner) {
            Some(copy) if matches!(copy.state, CopyState::Released | CopyState::External) => false,
            // `stack rm` removes the members one after the other.
            Some(copy)
                if copy
                    .last_user
                    .as_ref()
                    .is_some_and(|user| state.service_named(&user.service).is_none()) =>
            {
                true
            }
            _ => needed.contains(name) || is_lost(state, &record.owner),
        });
    record.volumes.extend(set.volumes.iter().cloned());
    record.volumes.sort();
    record.volumes.dedup();
}

/// Whether the owner certainly has all the data of the copies.
fn is_redundant(state: &State, record: &Standby) -> bool {
    record.phase == Phase::Copying && !has_failed(state, record) && !is_source_broken(state, record)
}

/// Follows volumes that have moved without a service, and ends a record that is no longer wanted.
pub(super) fn review(state: &State, record: &mut Standby) {
    if !owner_has_data(state, record) {
        let copies = record.volumes.iter().flat_map(|name| records::named(state, name));
        let own = copies.filter(|copy| {
            let user = copy.last_user.as_ref();
            user.is_some_and(|user| record.members.contains(&(user.service.clone(), user.slot)))
                && super::of_volume(state, &copy.name, &copy.node).is_none()
        });
        let found = own.filter(|copy| {
            record
                .volumes
                .iter()
                .all(|name| has_data(state, name, &copy.node))
        });
        let newest = found.max_by_key(|copy| copy.epoch).map(|copy| copy.node.clone());
        if let Some(node) = newest {
            follow_volumes(state, record, node);
        }
    }
    if is_unwanted(state, record) {
        record.settings.max_loss = None;
        if is_redundant(state, record) {
            remove(record);
        }
    }
}

/// Whether the label was removed, or the service uses other volumes now. A removed service may return, and keeps its copy.
fn is_unwanted(state: &State, record: &Standby) -> bool {
    if record
        .members
        .first()
        .is_some_and(|(name, _)| state.service_named(name).is_none())
    {
        let copies = record
            .volumes
            .iter()
            .filter_map(|name| records::get(state, name, &record.owner));
        let users = copies.filter_map(|copy| state.service_named(&copy.last_user.as_ref()?.service));
        let mut successors =
            users.filter(|user| record.members.iter().all(|(name, _)| *name != user.spec.name));
        return successors.any(|user| settings(user).is_none());
    }
    let members = members(state, record);
    let tasks = members
        .iter()
        .flat_map(|member| member.wanted.as_deref().into_iter().chain([&member.next]));
    let mut names = tasks.flat_map(|task| volumes::names(state, task));
    members.iter().all(|member| settings(&member.service).is_none())
        || !names.any(|name| record.volumes.contains(&name.at(state, &record.owner)))
}
