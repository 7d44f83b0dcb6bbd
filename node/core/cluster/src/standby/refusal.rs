//! The conditions of a promotion. Each refusal is a text for users, without figures that change by themselves.

use super::{
    choice, is_disk_dead, is_lost, is_source_broken, members, moves_of, node_name, tasks, whole_copy,
};
use crate::data::node_or_removed;
use crate::lease;
use crate::volumes::records;
use shoal_api_types::durations;
use shoal_api_types::labels::{FAILOVER, FAILOVER_MAX_LOSS, STANDBY};
use shoal_api_types::swarm::StandbyProblemKind;
use shoal_raft_objects::standby::{Point, StandbyCopy};
use shoal_raft_objects::{Availability, CopyState, MoveOutcome, MovePhase, Standby};
use shoal_raft_store::State;

/// The conditions that no user can override. Returns the copy to promote.
pub(super) fn check<'a>(state: &State, record: &'a Standby) -> Result<(&'a StandbyCopy, &'a Point), String> {
    let whole = whole_copy(record).and_then(|copy| Some((copy, copy.point.as_ref()?)));
    // After a move to the standby's node, the former copy is lost with the owner.
    let whole = whole.filter(|(copy, _)| copy.node != record.owner || !super::has_failed(state, record));
    let (copy, point) = whole.ok_or("there is no complete standby copy")?;
    let node = node_name(state, &copy.node);
    if is_lost(state, &copy.node) {
        return Err(format!("the standby's node {node} is down"));
    }
    choice::check_names(state, record, &copy.node).map_err(|why| format!("{node}: {why}"))?;
    let members = members(state, record);
    let used = members
        .iter()
        .flat_map(|member| &member.data)
        .map(|name| name.at(state, &record.owner));
    for name in used.chain(record.volumes.iter().cloned()) {
        crate::volumes::restore_hold::check_data(state, &name)?;
        let is_listed = record.volumes.contains(&name);
        let is_needed = match records::get(state, &name, &record.owner) {
            Some(own) if own.state == CopyState::Outdated => {
                return Err(format!("volume {name} was replaced by a copy on another node"));
            }
            _ if is_listed => true,
            Some(own) if own.state == CopyState::Reserved => records::users(state, own).next().is_some(),
            own => own.is_some_and(|own| matches!(own.state, CopyState::Current | CopyState::Found)),
        };
        if is_needed && !(is_listed && point.identities.contains_key(&name)) {
            return Err(format!(
                "the standby copy lacks {name}: to continue without that data, run `shoal volume release {name}`"
            ));
        }
    }
    for moving in moves_of(state, record) {
        let is_complete = moving.phase == MovePhase::Activating
            || (moving.phase == MovePhase::Syncing && moving.outcome == Some(MoveOutcome::Succeeded));
        if is_complete || (moving.phase == MovePhase::Cleaning && moving.source == copy.node) {
            return Err("a move of the data is about to finish".into());
        }
    }
    Ok((copy, point))
}

/// The reason why an owner that is down is expected to return.
pub(super) fn delay(state: &State, record: &Standby) -> Option<&'static str> {
    let owner = state
        .node(&record.owner)
        .filter(|node| node.spec.availability != Availability::Drain && !is_disk_dead(state, record))?;
    match owner.status.absence {
        _ if runs_without_daemon(record) => Some("its tasks are still running, without its daemon"),
        None if has_all_writes(state, record) => None,
        None => Some("the node announced its shutdown"),
        Some(_) => owner.hold().map(|hold| hold.reason.text()),
    }
}

pub(super) fn runs_without_daemon(record: &Standby) -> bool {
    let problem = record.copy.as_ref().and_then(|copy| copy.problem.as_ref());
    problem.is_some_and(|problem| problem.kind == StandbyProblemKind::DaemonStopped)
}

/// Whether the owner has sent a point after it stopped its present tasks.
pub(super) fn has_all_writes(state: &State, record: &Standby) -> bool {
    let point = whole_copy(record).and_then(|copy| copy.point.as_ref());
    let mut tasks = tasks::on_owner(state, record).peekable();
    tasks.peek().is_some()
        && point.is_some_and(|point| tasks.all(|task| point.stopped_tasks.contains(&task.id)))
}

/// The conditions of an automatic promotion once the owner has failed, apart from a [`delay`].
pub(super) fn check_automatic(state: &State, record: &Standby) -> Result<(), String> {
    let (copy, point) = check(state, record)?;
    let max_loss = record.settings.max_loss.ok_or("failover is manual")?;
    if point.epoch != record.epoch || is_source_broken(state, record) {
        return Err("the volumes were moved, replaced or removed after the last copy".into());
    }
    let members = members(state, record);
    if members.iter().all(|member| member.wanted.is_none()) && moves_of(state, record).next().is_none() {
        return Err("no task needs the data".into());
    }
    check_writers(state, record)?;
    let owner = node_or_removed(state, &record.owner);
    if let Some(path) = members.iter().find_map(|member| member.host_path(state, &owner)) {
        return Err(format!("the standby copy lacks the host path {path}"));
    }
    let node = node_or_removed(state, &copy.node);
    choice::check_room(state, record, &members, &node)
        .map_err(|why| format!("{}: {why}", node.display_name()))?;
    let taken = copy
        .taken
        .ok_or("the copy's age is unknown, because its node has rebooted")?;
    // The estimate only spares the owner a useless fence. A promotion always has the measured value.
    let lag = copy.lag.unwrap_or_else(|| owner.status.since.since(taken));
    let lease = tasks::longest_lease(state, record).unwrap_or_default();
    if lag.saturating_add(lease::with_drift(lease)) > max_loss {
        return Err(format!(
            "more writes could be lost than {FAILOVER_MAX_LOSS}={} allows",
            durations::short(max_loss)
        ));
    }
    Ok(())
}

/// Nothing would stop a writer without a lease on an owner that is only cut off.
pub(super) fn check_writers(state: &State, record: &Standby) -> Result<(), String> {
    if let Some(name) = record.plain_writers.first() {
        return Err(format!(
            "container {name} writes to the volumes, and has no lease"
        ));
    }
    let mut unleased = tasks::on_owner(state, record).filter(|task| task.lease.is_none());
    match unleased.find(|task| tasks::mounts(state, record, task).contains(&true)) {
        Some(task) => Err(format!(
            "{}.{} writes to the volumes without a lease: its task needs the service labels {STANDBY} and {FAILOVER}=auto",
            task.service.name, task.slot
        )),
        None => Ok(()),
    }
}
