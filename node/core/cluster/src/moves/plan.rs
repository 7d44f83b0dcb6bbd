//! Users' requests. Each function changes a copy of the moves, which the caller [stores](super::store), or says why not.

use super::cargo::cargo;
use super::replica::Replica;
use super::{folders, home, includes_replica, outage, pinned_node, target};
use crate::data::{Member, Site, wanted_task};
use crate::orchestrator::{is_dirty, rebalance, update};
use crate::task::is_assigned;
use crate::volumes::{binding, network_owner, records};
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{
    CopyState, IdSource, MovePhase, MovedVolume, Node, NodeId, ReplicaMove, Service, ServiceId, VolumeQuery,
    VolumeStorage,
};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Moves in progress. As many finished ones are kept.
pub(super) const MOVES_MAX: usize = 64;

const IS_MOVING: &str = "it is moving to another node: wait for that, or use --cancel";

/// Begins a move, or returns the one that leads to `target` already. Without a target, the emptiest suitable node is chosen.
pub fn request(
    state: &State,
    moves: &mut Vec<ReplicaMove>,
    (service, slot): (&Service, u64),
    target: Option<&Node>,
    force: bool,
    ids: &mut dyn IdSource,
) -> Result<ReplicaMove, String> {
    if !matches!(service.spec.mode.kind(), ModeKind::Replicated { .. }) {
        return Err(
            "only replicas of a replicated service can move; `shoal volume move` moves a job's volume".into(),
        );
    }
    let is_own = |m: &&ReplicaMove| includes_replica(m, &service.id, slot);
    match moves.iter().filter(is_own).rfind(|m| home(m).is_some()) {
        Some(moving) if target.is_some_and(|node| node.id == moving.target) => return Ok(moving.clone()),
        // A replica that does not become healthy on its target may move on.
        Some(moving) if moving.phase != MovePhase::Starting => return Err(IS_MOVING.into()),
        _ => {}
    }
    let source = source_of(state, &service.id, slot)?;
    if target.is_some_and(|node| node.id == source.id) {
        let cleaning = moves
            .iter()
            .filter(is_own)
            .find(|m| m.target == source.id && m.phase == MovePhase::Cleaning);
        return Ok(cleaning.cloned().unwrap_or(ReplicaMove {
            service: service.id.clone(),
            slot,
            ..already_there(&service.spec.name, &source)
        }));
    }
    let stored = state.service(&service.id).ok_or("the service was removed")?;
    let first = Member::of(state, stored, slot, &source);
    let site = Site::of(state, &source);
    begin(
        state,
        moves,
        &site.group(&first),
        None,
        (&source, target),
        force,
        ids,
    )
}

/// Begins the move of the copy of `name` on `source`, with the group that uses it, or returns the one that is in progress.
pub fn request_volume(
    state: &State,
    moves: &mut Vec<ReplicaMove>,
    name: &str,
    (source, target): (&Node, &Node),
    force: bool,
    ids: &mut dyn IdSource,
) -> Result<ReplicaMove, String> {
    let mut own = moves.iter().filter(|m| takes(m, name, &source.id));
    match own.rfind(|m| home(m).is_some() || m.phase == MovePhase::Cleaning) {
        Some(moving) if moving.target == target.id => return Ok(moving.clone()),
        Some(_) => return Err(IS_MOVING.into()),
        None => {}
    }
    check_current(state, name, source)?;
    if target.id == source.id {
        return Ok(already_there(name, source));
    }
    let site = Site::of(state, source);
    let users = site.members.iter().filter(|member| member.uses(name, source));
    let first = users.min_by_key(|member| (!member.is_here, member.options().group.is_none()));
    for member in &site.members {
        if member.is_here
            && !member.uses(name, source)
            && member.host_paths(state, source).iter().any(|path| path == name)
        {
            folders::check_source(state, member, source)?;
        }
    }
    let group = first.map(|first| site.group(first)).unwrap_or_default();
    begin(
        state,
        moves,
        &group,
        Some(name),
        (source, Some(target)),
        force,
        ids,
    )
}

/// A move makes its copy the current one, so it must not start from any other.
fn check_current(state: &State, name: &str, source: &Node) -> Result<(), String> {
    let has_data = |state| matches!(state, CopyState::Current | CopyState::Found);
    let others = records::named(state, name)
        .filter(|copy| copy.node != source.id && has_data(copy.state) && !copy.empty);
    let other = others.max_by_key(|copy| copy.state == CopyState::Current);
    let choose = format!(
        "if this copy is the right one, run `shoal volume use {}/{name}` first",
        source.display_name()
    );
    let is_kept_version = name
        .rsplit_once(".until")
        .is_some_and(|(_, time)| time.parse::<u64>().is_ok());
    match (
        records::get(state, name, &source.id).map(|copy| copy.state),
        other,
    ) {
        (None, _) if source.holds_volume(name, VolumeStorage::Local) => Ok(()),
        (None | Some(CopyState::Removed), _) if is_kept_version => Err(
            "a kept version stays on its node: `shoal data ls NAME` lists it, and `shoal data restore NAME --version VERSION -o FILE` fetches it"
                .into(),
        ),
        (None | Some(CopyState::Removed), _) => Err("the node has no such volume".into()),
        (Some(CopyState::External), _) => Err("it belongs to a plugin or mounts a device".into()),
        (Some(CopyState::Current), _) | (Some(CopyState::Found | CopyState::Reserved), None) => Ok(()),
        (Some(own), None) => Err(format!("that copy is {}; {choose}", own.name())),
        (Some(own), Some(other)) => Err(format!(
            "that copy is {}, and the one on {} is {}; {choose}",
            own.name(),
            state
                .node(&other.node)
                .map_or("a removed node", |node| node.display_name()),
            other.state.name()
        )),
    }
}

/// Begins the move of `group`, and of the volume `named` even if no member uses it.
pub(super) fn begin(
    state: &State,
    moves: &mut Vec<ReplicaMove>,
    group: &[&Member],
    named: Option<&str>,
    (source, target): (&Node, Option<&Node>),
    force: bool,
    ids: &mut dyn IdSource,
) -> Result<ReplicaMove, String> {
    target::check_node(source).map_err(|why| format!("{}: {why}", source.display_name()))?;
    for (at, member) in group.iter().enumerate() {
        check_member(state, moves, member, source, force).map_err(|why| match (at, named) {
            (0, None) => why,
            _ => format!("{}, which moves with it: {why}", member.name()),
        })?;
    }
    folders::check_unpinned(group, source)?;
    let cargo_for = |node: &Node| {
        let [mut copied, mut uncopied] = cargo(state, group, source, node);
        if let Some(name) = named.filter(|_| group.is_empty()) {
            let is_reserved =
                records::get(state, name, &source.id).is_some_and(|copy| copy.state == CopyState::Reserved);
            let inside = folders::inside(state, name, source);
            let (source, target) = (name.to_owned(), name.to_owned());
            if is_reserved { &mut uncopied } else { &mut copied }.push(MovedVolume { source, target });
            copied.extend(inside);
        }
        if !force || named.is_some_and(|name| name.starts_with('/')) {
            folders::include(state, group, source, [&mut copied, &mut uncopied]);
        }
        [copied, uncopied]
    };
    let target = target::choose(state, moves, group, (source, target), |node| {
        let [copied, _] = cargo_for(node);
        copied
    })?;
    let [volumes, uncopied] = cargo_for(target);
    // On the target, reverted data or a substitute would pass for the newest data.
    let is_missing = |name: &str| records::get(state, name, &source.id).is_some_and(|copy| copy.missing);
    if let Some(volume) = volumes.iter().find(|volume| is_missing(&volume.source)) {
        return Err(format!(
            "volume {0} on {1} is missing, or older than its newest backup: restore it, or accept what is there with \
             `shoal volume use {1}/{0}`",
            volume.source,
            source.display_name()
        ));
    }
    let mut new = ReplicaMove {
        id: ids.next_id(),
        companions: group.iter().map(|member| member.id()).collect(),
        source: source.id.clone(),
        target: target.id.clone(),
        volumes,
        uncopied,
        force,
        since: state.clock(),
        ..ReplicaMove::default()
    };
    let mut names = new
        .volumes
        .iter()
        .chain(&new.uncopied)
        .map(|volume| volume.source.as_str());
    if let Some(name) = names.clone().find(|name| {
        moves
            .iter()
            .any(|m| !m.phase.is_over() && takes(m, name, &source.id))
    }) {
        return Err(format!("another move still uses volume {name}"));
    }
    new.service_name = match group.iter().position(|member| can_lead(state, member, source)) {
        Some(at) => {
            let leader = new.companions.remove(at);
            (new.service, new.slot) = (leader.service, leader.slot);
            group[at].service.spec.name.clone()
        }
        None => match named.or(names.next()) {
            Some(name) => name.to_owned(),
            None => {
                return Err("it uses the network of a service that cannot move, and has no volume".into());
            }
        },
    };
    if let Some(why) = Replica::of(state, &new).obstacle(state, &new) {
        return Err(why);
    }
    make_room(moves, &new)?;
    moves.push(new.clone());
    Ok(new)
}

/// Whether the member can have a standby, which is created on the target before anything else is there.
fn can_lead(state: &State, member: &Member, source: &Node) -> bool {
    let Some(task) = member.wanted.as_deref().filter(|_| !member.is_job()) else {
        return false;
    };
    let waits_for_source = || {
        !is_dirty(&member.service, task, None)
            && binding(state, task).is_some_and(|bound| bound.nodes.len() == 1 && bound.allows(source))
    };
    network_owner(&member.next.spec).is_none() && (member.is_here || waits_for_source())
}

fn check_member(
    state: &State,
    moves: &[ReplicaMove],
    member: &Member,
    source: &Node,
    force: bool,
) -> Result<(), String> {
    crate::volumes::restore_hold::check_free(&member.service)?;
    let is_busy = |m: &ReplicaMove| home(m).is_some() && m.phase != MovePhase::Starting;
    if moves
        .iter()
        .any(|m| is_busy(m) && includes_replica(m, &member.service.id, member.next.slot))
    {
        return Err(IS_MOVING.into());
    }
    if let Some(why) = crate::standby::tasks::hold(state, &member.next, &source.id) {
        return Err(why);
    }
    // An update cannot end while its task waits for a node that it may not use.
    let can_stay = source.is_schedulable() && crate::constraint::satisfies(source, &member.next.spec);
    if can_stay && update::is_under_way(&member.service) && member.wanted.as_deref().is_some_and(is_assigned)
    {
        return Err("the service is being updated".into());
    }
    if rebalance::is_running(&member.service) {
        return Err("the service is being rebalanced".into());
    }
    match force {
        true => Ok(()),
        false => folders::check_source(state, member, source),
    }
}

pub fn cancel(
    state: &State,
    moves: &mut [ReplicaMove],
    service: &ServiceId,
    slot: u64,
    force: bool,
) -> Result<ReplicaMove, String> {
    cancel_last(state, moves, force, |moving| {
        includes_replica(moving, service, slot)
    })
}

pub fn cancel_volume(
    state: &State,
    moves: &mut [ReplicaMove],
    name: &str,
    source: &NodeId,
    force: bool,
) -> Result<ReplicaMove, String> {
    cancel_last(state, moves, force, |moving| takes(moving, name, source))
}

fn cancel_last(
    state: &State,
    moves: &mut [ReplicaMove],
    force: bool,
    is_meant: impl Fn(&ReplicaMove) -> bool,
) -> Result<ReplicaMove, String> {
    let moving = moves.iter_mut().rfind(|m| is_meant(m) && !m.phase.is_over());
    let moving = moving.ok_or("it is not moving")?;
    outage::check_cancel(state, moving, force)?;
    moving.cancelled = true;
    Ok(moving.clone())
}

/// Whether the move takes the volume or path `name` off `node`.
pub(super) fn takes(moving: &ReplicaMove, name: &str, node: &NodeId) -> bool {
    moving.source == *node
        && moving
            .volumes
            .iter()
            .chain(&moving.uncopied)
            .any(|volume| volume.source == name)
}

/// The node with the replica's data, also while its task waits for that node.
pub fn source_of(state: &State, service: &ServiceId, slot: u64) -> Result<Arc<Node>, String> {
    let task = wanted_task(state, service, slot)
        .ok_or("the service has no such replica; `shoal volume move` moves a volume without one")?;
    if let Some(node) = pinned_node(state, task).or(Some(&task.node_id).filter(|node| !node.is_empty())) {
        return Ok(state.node(node).ok_or("its node was removed")?.clone());
    }
    match binding(state, task) {
        Some(mut bound) if bound.nodes.len() == 1 => Ok(bound.nodes.remove(0)),
        Some(bound) => Err(format!("it is on no node yet: {bound}")),
        None => Err("it is on no node yet".into()),
    }
}

/// The survey that a move from `source` needs first: its volumes may have been removed, and so may their copies on a target.
pub fn survey_query(state: &State, source: &NodeId, named: Option<&str>) -> VolumeQuery {
    let records = state.volumes().iter();
    let own = records.filter(|copy| copy.node == *source && copy.state != CopyState::Removed);
    let names: BTreeSet<&str> = own.map(|copy| copy.name.as_str()).chain(named).collect();
    VolumeQuery {
        names: names.into_iter().map(str::to_owned).collect(),
        ..VolumeQuery::default()
    }
}

fn already_there(name: &str, node: &Node) -> ReplicaMove {
    ReplicaMove {
        service_name: name.to_owned(),
        source: node.id.clone(),
        target: node.id.clone(),
        phase: MovePhase::Done,
        ..ReplicaMove::default()
    }
}

fn make_room(moves: &mut Vec<ReplicaMove>, new: &ReplicaMove) -> Result<(), String> {
    if moves.iter().filter(|m| !m.phase.is_over()).count() >= MOVES_MAX {
        return Err(format!("{MOVES_MAX} moves are in progress, which is the limit"));
    }
    moves.retain(|m| !m.phase.is_over() || (&m.service_name, m.slot) != (&new.service_name, new.slot));
    if moves.len() >= 2 * MOVES_MAX
        && let Some(oldest) = moves.iter().position(|m| m.phase.is_over())
    {
        moves.remove(oldest);
    }
    Ok(())
}
