//! The records as users see them.

use super::promotion::timestamp;
use super::{
    choice, has_failed, is_lost, labels, members, node_name, predecessors, refusal, tasks, whole_copy,
};
use crate::data::{DataSet, sets_of};
use shoal_api_types::Timestamp;
use shoal_api_types::durations;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::BACKUP;
use shoal_api_types::swarm::StandbyProblemKind::{self, *};
use shoal_api_types::swarm::{KeptVolume, StandbyPoint, StandbyProblem, StandbyState, StandbyStatus};
use shoal_raft_objects::standby::{Fence, Phase, Settings};
use shoal_raft_objects::{
    ConditionKind, NodeId, Now, Service, ServiceId, Standby, Task, TaskState, VolumeStorage,
};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::time::Duration;

/// Of all services, or of one. A labelled replica without a record is listed with the reason.
pub fn statuses(state: &State, service: Option<&ServiceId>, now: Now) -> Vec<StandbyStatus> {
    let (services, mut records): (Vec<_>, Vec<_>) = match service.map(|id| state.service(id)) {
        Some(None) => return Vec::new(),
        Some(Some(service)) => (
            vec![service],
            state.standbys_of_service(&service.spec.name).collect(),
        ),
        None => (
            state.services().iter().collect(),
            state.standbys().iter().collect(),
        ),
    };
    records.retain(|record| record.phase != Phase::Removing);
    let mut listed: BTreeSet<_> = records.iter().flat_map(|record| record.members.clone()).collect();
    let mut all: Vec<_> = records.iter().map(|record| of(state, record, now)).collect();
    for (service, settings) in services
        .iter()
        .filter_map(|service| Some((service, labels::settings(service)?)))
    {
        for set in sets_of(state, service) {
            if !listed.contains(&(service.spec.name.clone(), set.slot)) {
                listed.extend(set.members.iter().cloned());
                all.push(without_record(state, service, settings, set));
            }
        }
    }
    all.sort_by(|a, b| (&a.service, a.slot).cmp(&(&b.service, b.slot)));
    all
}

/// The standby copies that have ended, but still list volumes that were set aside.
pub fn ended(state: &State, now: Now) -> Vec<StandbyStatus> {
    let records = state
        .standbys()
        .iter()
        .filter(|record| record.phase == Phase::Removing);
    records.map(|record| of(state, record, now)).collect()
}

fn outline(state: &State, (service, slot): (String, u64), settings: Settings) -> StandbyStatus {
    StandbyStatus {
        service_id: state
            .service_named(&service)
            .map(|own| own.id.to_string())
            .unwrap_or_default(),
        replica: format!("{service}.{slot}"),
        service,
        slot,
        interval: nanos(settings.interval),
        automatic: settings.max_loss.is_some(),
        max_loss: settings.max_loss.map_or(0, nanos),
        ..StandbyStatus::default()
    }
}

fn without_record(state: &State, service: &Service, settings: Settings, set: DataSet) -> StandbyStatus {
    let runs = state.tasks_of_slot(&service.id, set.slot).any(|task| {
        task.status.state == TaskState::Running
            && crate::volumes::names(state, task)
                .iter()
                .all(|name| name.is_path() || crate::volumes::is_external(state, name, &task.node_id))
    });
    let uncovered = set.omitted();
    let other = set
        .volumes
        .iter()
        .find_map(|name| super::of_volume(state, name, set.node.as_ref()?));
    let problem = match other {
        Some(other) => problem(
            Failed,
            format!(
                "it shares a volume with {}, which has its own standby copy: give both services the same {}",
                other.name,
                shoal_api_types::labels::VOLUME_GROUP
            ),
        ),
        None if runs && set.volumes.is_empty() => problem(
            NoVolumes,
            "it has no named local volume to copy: mount one for its data".into(),
        ),
        None => None,
    };
    StandbyStatus {
        stack: service.spec.labels.get(STACK).cloned().unwrap_or_default(),
        owner: set
            .node
            .as_ref()
            .map_or("", |node| node_name(state, node))
            .to_owned(),
        message: if problem.is_none() {
            "waiting for a task to use its volumes"
        } else {
            ""
        }
        .into(),
        problem,
        volumes: set.volumes,
        uncovered,
        ..outline(state, (service.spec.name.clone(), set.slot), settings)
    }
}

pub(super) fn of(state: &State, record: &Standby, now: Now) -> StandbyStatus {
    // A former copy counts only if it is the one that would be promoted.
    let is_needed = has_failed(state, record) || super::is_source_broken(state, record);
    let copy = whole_copy(record).filter(|_| is_needed).or(record.copy.as_ref());
    let point = copy.and_then(|copy| {
        let point = copy.point.as_ref()?;
        Some(StandbyPoint {
            taken_at: timestamp(point.taken_at),
            age: nanos(
                copy.taken
                    .map_or(now.wall.since(point.taken_at), |taken| now.clock.since(taken)),
            ),
            sent_bytes: point.sent_bytes,
            total_bytes: point.total_bytes,
            freeze_time: nanos(point.freeze_time),
        })
    });
    let members = members(state, record);
    let uncovered = members
        .iter()
        .flat_map(|member| member.uncovered(state, &record.owner, &[]));
    let unused = || {
        format!(
            "the service was removed: `shoal service standby --reset {}` deletes the copy",
            record.name
        )
    };
    StandbyStatus {
        id: record.id.to_string(),
        stack: record.stack.clone(),
        companions: record
            .members
            .iter()
            .skip(1)
            .map(|(name, slot)| format!("{name}.{slot}"))
            .collect(),
        volumes: record.volumes.clone(),
        uncovered: uncovered.collect::<BTreeSet<_>>().into_iter().collect(),
        owner: node_name(state, &record.owner).to_owned(),
        standby: copy.map_or("", |copy| node_name(state, &copy.node)).to_owned(),
        epoch: record.epoch,
        state: match record.phase {
            Phase::Fencing(_) => StandbyState::Fencing,
            Phase::Activating { .. } => StandbyState::Activating,
            _ if point.is_some() => StandbyState::Ready,
            _ if copy.is_some() => StandbyState::Copying,
            _ => StandbyState::Pending,
        },
        message: members
            .is_empty()
            .then(unused)
            .or_else(|| progress(state, record))
            .unwrap_or_default(),
        point,
        problem: current_problem(state, record, &members),
        last_promotion: record.last_promotion.clone(),
        kept: record
            .kept
            .iter()
            .filter(|kept| exists(state, kept))
            .cloned()
            .collect(),
        ..outline(
            state,
            record.members.first().cloned().unwrap_or_default(),
            record.settings,
        )
    }
}

/// False once a user has removed the volume or its node.
pub(super) fn exists(state: &State, kept: &KeptVolume) -> bool {
    let mut nodes = state.nodes().iter();
    nodes.any(|node| node.display_name() == kept.node && node.holds_volume(&kept.name, VolumeStorage::Local))
}

fn last_backup(state: &State, service: &str, slot: u64) -> Option<Timestamp> {
    let sources = state.backup_sources().iter().map(|record| &record.source);
    sources
        .filter(|source| {
            source.subject.slot == slot && source.subject.members.iter().any(|name| name == service)
        })
        .filter_map(|source| Some(source.last.as_ref()?.time))
        .max()
}

/// Whether a backup has writes that the whole copy lacks: it is later, or the copy is of reverted data.
pub(crate) fn lacks_saved_writes(state: &State, record: &Standby) -> bool {
    let point = whole_copy(record).and_then(|copy| copy.point.as_ref());
    let members = record.members.iter();
    let saved = members
        .filter_map(|(name, slot)| last_backup(state, name, *slot))
        .max();
    let is_older =
        point.is_some_and(|point| saved > Some(Timestamp::from_unix_nanos(point.taken_at.0.into())));
    super::is_copy_behind_backup(state, record) || (is_older && !refusal::has_all_writes(state, record))
}

/// What a promotion waits for, or why there is none although the owner has failed.
fn progress(state: &State, record: &Standby) -> Option<String> {
    let (owner, is_lost) = (node_name(state, &record.owner), is_lost(state, &record.owner));
    let standby = whole_copy(record).map_or("", |copy| node_name(state, &copy.node));
    Some(match record.phase {
        Phase::Fencing(Fence { quiet: None, .. }) => {
            format!("the promotion waits for {standby} to confirm its copy")
        }
        Phase::Fencing(_) => {
            match tasks::longest_lease(state, record).filter(|_| has_failed(state, record)) {
                Some(lease) => format!(
                    "the copy on {standby} is promoted once the lease of {} has expired",
                    durations::short(lease)
                ),
                None if is_lost => format!("the copy on {standby} is being promoted"),
                None => format!("the promotion waits for the tasks on {owner} to stop"),
            }
        }
        Phase::Activating { .. } if is_lost => {
            format!("{owner} went down while it activated the copy: bring it or the previous owner back")
        }
        Phase::Activating { .. } => format!("{owner} is activating the copy"),
        Phase::Copying if has_failed(state, record) => {
            let extent = if super::is_copy_replaced(record) {
                ", which is from before the last restore or reset"
            } else if lacks_saved_writes(state, record) {
                ", which lacks writes that the newest backup has"
            } else if refusal::has_all_writes(state, record) {
                ", which has all writes"
            } else {
                ""
            };
            let first = match whole_copy(record).is_some_and(|copy| is_full(state, &copy.node)) {
                true => format!("once you have freed some space on {standby}, "),
                false => String::new(),
            };
            let command = format!(
                "{first}`shoal service promote {}` switches to the standby copy on {standby}{extent}",
                record.name
            );
            match (
                refusal::check(state, record),
                refusal::check_automatic(state, record),
            ) {
                (Err(why), _) => format!("no promotion is possible: {why}"),
                _ if record.settings.max_loss.is_none() => command,
                (_, Err(why)) => format!("automatic failover is refused: {why}; {command}"),
                _ => format!(
                    "automatic failover waits because {}; {command}",
                    refusal::delay(state, record)?
                ),
            }
        }
        Phase::Copying | Phase::Removing => return None,
    })
}

fn current_problem(
    state: &State,
    record: &Standby,
    members: &[crate::data::Member],
) -> Option<StandbyProblem> {
    let of_copy = record.copy.as_ref().and_then(|copy| copy.problem.clone());
    let is_down = is_lost(state, &record.owner);
    // The standby's report may precede a brief restart of the daemon, or outlast it.
    let of_copy = of_copy.filter(|problem| is_down || problem.kind != DaemonStopped);
    if is_down && !matches!(record.phase, Phase::Fencing(_)) && !refusal::runs_without_daemon(record) {
        return problem(PromotionRefused, progress(state, record)?);
    } else if is_down || record.phase != Phase::Copying {
        return of_copy;
    } else if super::is_disk_dead(state, record) {
        let owner = node_name(state, &record.owner);
        return problem(
            SourceFailed,
            format!("the disk of {owner} has failed: {}", progress(state, record)?),
        );
    } else if super::is_source_broken(state, record) {
        return record.owner_problem.clone();
    }
    let Some(node) = record.copy.as_ref().and_then(|copy| state.node(&copy.node)) else {
        let why = choice::choose(state, record, members, &choice::Refusals::new()).err()?;
        return problem(NoNode, format!("no node can hold the standby copy: {why}"));
    };
    if is_lost(state, &node.id) {
        return problem(
            Unreachable,
            format!("the standby's node {} is down", node.display_name()),
        );
    }
    // Obstacles to a promotion are shown while there is still time to remove them.
    record.owner_problem.clone().or(of_copy).or_else(|| {
        let fit = choice::check_names(state, record, &node.id)
            .and_then(|()| choice::check_room(state, record, members, node));
        match (fit, record.settings.max_loss) {
            (Err(why), _) => problem(
                NoNode,
                format!("the standby {} could not take over: {why}", node.display_name()),
            ),
            (_, Some(_)) => problem(
                RestartNeeded,
                format!(
                    "automatic failover is off: {}",
                    refusal::check_writers(state, record).err()?
                ),
            ),
            _ => None,
        }
    })
}

/// The ways to continue for a task whose data is on a lost node.
pub(crate) fn advice(state: &State, task: &Task) -> Option<String> {
    let name = &task.service.name;
    let own = || {
        state
            .standbys_of_service(name)
            .filter(|record| tasks::is_member(record, task))
    };
    let mut ways: Vec<String> = own()
        .filter_map(|record| progress(state, record))
        .take(1)
        .collect();
    let saved = last_backup(state, name, task.slot);
    let former = own().find_map(|record| predecessors::effect(state, record, saved));
    // A promotion ends a move, but a restore waits for it.
    if let Some(way) = crate::moves::advice(state, task) {
        ways.push(way);
    } else if let Some(effect) = former {
        ways.push(format!("`shoal data restore {name}.{}` {effect}", task.slot));
    } else if state
        .service(&task.service_id)
        .is_some_and(|service| service.spec.labels.contains_key(BACKUP))
        || state
            .backup_sources()
            .iter()
            .any(|record| record.source.last.is_some() && record.source.subject.members.contains(name))
    {
        let effect = match ways.is_empty() || own().all(|record| whole_copy(record).is_none()) {
            true => "restores the last backup",
            false => "continues from the newer of the standby copy and the last backup",
        };
        ways.push(format!("`shoal data restore {name}.{}` {effect}", task.slot));
    }
    (!ways.is_empty()).then(|| ways.join("; "))
}

/// How a task leaves a node that has its data intact, but cannot run it. That is no case for a failover, which would lose writes.
pub(crate) fn way_out(state: &State, task: &Task) -> Option<String> {
    let mut records = super::owned_by(state, &task.node_id);
    let record = records.find(|record| record.phase == Phase::Copying && tasks::is_member(record, task))?;
    let copy = record
        .copy
        .as_ref()
        .filter(|copy| !is_lost(state, &copy.node) && !is_full(state, &copy.node))?;
    Some(format!(
        "move the replica to {} by `shoal service promote {}`",
        node_name(state, &copy.node),
        record.name
    ))
}

fn is_full(state: &State, node: &NodeId) -> bool {
    state
        .node(node)
        .is_some_and(|node| node.has_condition(ConditionKind::DiskFull))
}

fn problem(kind: StandbyProblemKind, message: String) -> Option<StandbyProblem> {
    Some(StandbyProblem { kind, message })
}

fn nanos(duration: Duration) -> i64 {
    i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX)
}
