//! Users' requests. Each returns the writes of one proposal, or the reason for its refusal.

use super::{
    choice, forgotten, is_disk_dead, is_lost, is_source_broken, members, moves_of, node_name, promotion,
    refusal, remove, set_owner, status, update,
};
use crate::data::{has_data, node_or_removed};
use shoal_api_types::labels::STANDBY;
use shoal_api_types::swarm::StandbyProblemKind::SourceRecreated;
use shoal_api_types::swarm::{PromoteRequest, PromoteResponse};
use shoal_raft_objects::standby::{FenceCause, Phase};
use shoal_raft_objects::{NodeId, Now, Service, Standby, Write};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

/// If the response is `lossless` there are no writes, and the caller moves the replica `slot` to `target`.
pub struct Promotion {
    pub response: PromoteResponse,
    pub writes: Vec<Write>,
    pub slot: u64,
    pub target: NodeId,
}

pub fn promote(
    state: &State,
    service: &Service,
    request: &PromoteRequest,
    now: Now,
) -> Result<Promotion, String> {
    let name = &service.spec.name;
    let found = find(state, name, request.slot)?;
    let (stored, slot) = found[0];
    if found.iter().any(|(_, other)| *other != slot) {
        return Err(format!(
            "several replicas have a standby copy: name one, such as {name}.{slot}"
        ));
    }
    if request.epoch.is_some_and(|epoch| epoch != stored.epoch)
        || matches!(stored.phase, Phase::Activating { .. })
    {
        return Err(format!(
            "the data has just changed its node, and is on {} now",
            node_name(state, &stored.owner)
        ));
    }
    let cause = match is_lost(state, &stored.owner) {
        true => Some(FenceCause::Manual),
        false => {
            (is_source_broken(state, stored) || is_disk_dead(state, stored)).then_some(FenceCause::DataLost)
        }
    };
    let mut promotion = Promotion {
        response: PromoteResponse {
            standby: status::of(state, stored, now),
            lossless: cause.is_none(),
            ..PromoteResponse::default()
        },
        writes: Vec::new(),
        slot,
        target: NodeId::default(),
    };
    let Some(cause) = cause else {
        promotion.target = stored
            .copy
            .as_ref()
            .ok_or("no node has a standby copy yet")?
            .node
            .clone();
        return Ok(promotion);
    };
    if request.lossless {
        return Err("the owner is down or has lost the data, so writes would be lost: repeat the command to see how many".into());
    }
    if cause == FenceCause::DataLost && moves_of(state, stored).next().is_some() {
        return Err("the data is being moved: wait for that, or cancel the move".into());
    }
    let (mut record, mut writes) = (Standby::clone(stored), Vec::new());
    if let Some(rival) = forgotten::disputed(stored) {
        let (response, node) = (&mut promotion.response, node_name(state, &rival.node));
        (response.standby.standby, response.standby.point) = (node.to_owned(), None);
        response.warnings.push(format!(
            "the managers cannot verify that {node} has newer data, and it gets the service's secrets"
        ));
        if is_lost(state, &rival.node) {
            response
                .warnings
                .push(format!("{node} is down, so the replica will wait for it"));
        }
        promotion.target = rival.node.clone();
        writes = forgotten::accept(state, &mut record, rival, now);
    } else {
        promotion.target = refusal::check(state, stored)?.0.node.clone();
        promotion.response.warnings = warnings(state, stored, &promotion.target);
        match &mut record.phase {
            Phase::Fencing(fence) => fence.cause = cause,
            _ => promotion::fence(state, &mut record, cause, Duration::ZERO),
        }
    }
    writes.push(update(record));
    if !request.dry_run {
        promotion.writes = writes;
    }
    Ok(promotion)
}

fn warnings(state: &State, record: &Standby, target: &NodeId) -> Vec<String> {
    let mut all = Vec::new();
    let (owner, target) = (node_name(state, &record.owner), node_or_removed(state, target));
    // The tasks of a removed node count as ended, though it may never have learned of its removal.
    let may_write = refusal::check_writers(state, record).is_err()
        || (state.node(&record.owner).is_none() && record.settings.max_loss.is_none());
    if is_lost(state, &record.owner) && may_write {
        all.push(format!("if {owner} is only cut off, its containers still accept writes, which will be lost: make sure that it is off"));
    }
    if !is_lost(state, &record.owner) && is_disk_dead(state, record) && may_write {
        all.push(format!("containers on {owner} that cannot be stopped may accept writes again if its disk recovers: turn that host off"));
    }
    if let Some(why) = refusal::delay(state, record).filter(|_| is_lost(state, &record.owner)) {
        all.push(format!("{owner} may return with all writes: {why}"));
    }
    let point = super::whole_copy(record).and_then(|copy| copy.point.as_ref());
    if super::is_copy_replaced(record) {
        all.push(
            "the copy is from before the last restore or reset, so the replaced data becomes live again"
                .into(),
        );
    } else if point.is_some_and(|point| point.epoch != record.epoch)
        || (is_lost(state, &record.owner) && super::owner_reports(record, &[SourceRecreated]))
    {
        all.push("the copy is from before the volumes were last moved or replaced".into());
    }
    if super::lacks_saved_writes(state, record) {
        all.push(format!(
            "the copy lacks writes that the newest backup has: `shoal data restore {}` continues from that backup",
            record.name
        ));
    }
    if let Err(why) = choice::check_room(state, record, &members(state, record), &target) {
        all.push(format!(
            "the tasks cannot start on {} at present: {why}",
            target.display_name()
        ));
    }
    all
}

/// Accepts volumes that are missing, behind or recreated, which sets their copy aside. Deletes the copy of a removed service.
pub fn reset(state: &State, service: &str, slot: Option<u64>) -> Result<Vec<Write>, String> {
    let mut writes = Vec::new();
    for (stored, _) in find(state, service, slot)? {
        let mut record = Standby::clone(stored);
        let is_unused = members(state, stored).is_empty();
        if stored.phase != Phase::Copying || !(is_unused || is_source_broken(state, stored)) {
            continue;
        }
        record.identities.clear();
        record.volumes.retain(|name| has_data(state, name, &stored.owner));
        match forgotten::disputed(stored) {
            Some(rival) => forgotten::reject(&mut record, rival),
            None => set_owner(&mut record, stored.owner.clone()),
        }
        if !is_unused {
            record.replaced = record.epoch;
        }
        if is_unused || record.volumes.is_empty() {
            remove(&mut record);
        }
        writes.push(update(record));
    }
    match writes.is_empty() {
        true => Err("no volume is missing, behind or recreated, so there is nothing to reset".into()),
        false => Ok(writes),
    }
}

/// At least one record, each with the service's slot in it. The newest comes first: older ones are for earlier volumes.
fn find<'a>(
    state: &'a State,
    service: &str,
    slot: Option<u64>,
) -> Result<Vec<(&'a Arc<Standby>, u64)>, String> {
    let records = state
        .standbys_of_service(service)
        .filter(|record| record.phase != Phase::Removing);
    let found = records.filter_map(|record| {
        let mut members = record.members.iter();
        let (_, own) = members.find(|(name, own)| name == service && slot.is_none_or(|slot| slot == *own))?;
        Some((record, *own))
    });
    let mut found: Vec<_> = found.collect();
    found.sort_by_key(|(record, slot)| (*slot, std::cmp::Reverse(record.meta.entered)));
    match found.is_empty() {
        true => Err(format!(
            "it has no standby copy: that needs the label {STANDBY}, and a local volume that a task has used"
        )),
        false => Ok(found),
    }
}
