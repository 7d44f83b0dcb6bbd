//! Carries out a rebalance: one replica in the whole cluster at a time, and its new task healthy before the old one stops.
//!
//! Each move is planned from the present state, and stored before its task is created. The leader begins a rebalance by itself
//! for the replicas that a node's failure has put together, and with `shoal.rebalance=auto` for any.

use super::{Scene, Slot, is_dirty, update};
use crate::replacement::{self, overlap};
use crate::scheduler::rebalance::Planner;
use crate::task::{self, is_assigned, is_lost, is_over, is_wanted, occupies};
use shoal_api_types::swarm::{ModeKind, RebalanceMove, RebalancePlan, RebalanceState};
use shoal_node_core_schedule::rebalance::{Automatic, LABEL, automatic};
use shoal_raft_objects::orchestration::{Handover, Rebalance};
use shoal_raft_objects::{FeatureLevel, Node, Service, ServiceId, StopReason, Task, TaskId, TaskState, Time};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{self, Break, Continue};
use std::time::Duration;

const LISTED_MAX: usize = 200;
/// Between two looks while another service moves a replica, or this one is not steady.
const RETRY: Duration = Duration::from_secs(1);
/// The same for a service that has not asked for moves, and may be unsteady for good.
const RETRY_UNASKED: Duration = Duration::from_secs(30);

/// A move that takes longer no longer keeps other services waiting.
const TURN_MAX: Duration = Duration::from_secs(10 * 60);

/// The services with `shoal.rebalance=auto` or displaced replicas, and the situation in which each was last found balanced.
pub(crate) type Memory = BTreeMap<ServiceId, Option<Situation>>;
/// The spec's version and, of the nodes that may get replicas, their number, the latest return and the latest edit.
type Situation = (u64, usize, Time, u64);

/// Breaks if the service was changed; otherwise continues with the time at which to look again.
type Flow = ControlFlow<(), Option<Time>>;

/// The moves that a rebalance would make now, once the moves `after` of other services are done.
pub fn plan(state: &State, service: &Service, after: &[RebalanceMove]) -> RebalancePlan {
    let unsteady = || {
        unsteady(state, service)
            .filter(|_| !is_running(service))
            .map(String::from)
    };
    if let Some(obstacle) = overlap::obstacle(state, service).or_else(unsteady) {
        return RebalancePlan {
            obstacle,
            ..Default::default()
        };
    }
    let mut moves = Planner::new(state, service, after, |_| true).map(|(task, from, to)| RebalanceMove {
        slot: task.slot,
        from: from.display_name().into(),
        to: to.display_name().into(),
        from_id: from.id.to_string(),
        to_id: to.id.to_string(),
    });
    RebalancePlan {
        moves: moves.by_ref().take(LISTED_MAX).collect(),
        truncated: moves.next().is_some(),
        obstacle: String::new(),
    }
}

/// The service with a rebalance under way. One that has begun continues.
pub fn begin(service: &Service, is_automatic: bool, now: Time) -> Service {
    let mut rebalance = service
        .rebalance
        .clone()
        .filter(|_| is_running(service))
        .unwrap_or_else(|| {
            let mut new = Rebalance {
                spec_version: service.spec_version,
                changed: now,
                ..Default::default()
            };
            new.status.message = "waiting for its turn".into();
            Box::new(new)
        });
    rebalance.automatic = is_automatic;
    Service {
        rebalance: Some(rebalance),
        ..service.clone()
    }
}

pub fn is_running(service: &Service) -> bool {
    service
        .rebalance
        .as_ref()
        .is_some_and(|rebalance| rebalance.status.state == RebalanceState::Running)
}

/// Says why the service's label has no effect, if so.
pub(crate) fn note(state: &State, service: &Service) -> Option<String> {
    automatic(&service.spec).ok()?.filter(|rule| rule.moves_any)?;
    Some(format!(
        "{LABEL}=auto has no effect: {}.",
        overlap::unasked_obstacle(state, service)?
    ))
}

pub(crate) fn handover(service: &Service) -> Option<&Handover> {
    service.rebalance.as_ref()?.handover.as_ref()
}

pub(super) fn advance(scene: &mut Scene<'_, '_>, service: &Service, memory: &mut Memory) -> Flow {
    let rule = automatic(&service.spec).ok().flatten();
    let Some(rebalance) = service.rebalance.as_deref().filter(|_| is_running(service)) else {
        let applies =
            |rule: &Automatic| rule.moves_any || displacements(scene.draft.state(), service).next().is_some();
        let Some(rule) = rule.filter(applies) else {
            memory.remove(&service.id);
            return Continue(None);
        };
        return consider(
            scene,
            service,
            rule,
            memory.entry(service.id.clone()).or_default(),
        );
    };
    if rebalance.spec_version != service.spec_version {
        return stop(scene, service, "the service was updated");
    }
    match &rebalance.handover {
        Some(handover) => follow(scene, service, handover),
        None => next_move(scene, service, rule.filter(|_| rebalance.automatic)),
    }
}

/// The times at which the service's tasks were placed during a node's failure.
fn displacements<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = Time> {
    let wanted = state.tasks_of_service(&service.id).filter(|task| is_wanted(task));
    wanted.filter_map(|task| task.displaced_at)
}

/// The nodes that `rule` gives replicas, now or once they have been ready for its delay.
fn receivers<'a>(
    state: &'a State,
    service: &Service,
    rule: Automatic,
) -> impl Iterator<Item = &'a Node> + use<'a> {
    let times = BTreeSet::from_iter(displacements(state, service));
    // It was a member when a replica was displaced, and has returned since. So a node that only joins gets none.
    let has_returned = move |node: &Node| {
        let next = times.range(node.meta.entered..).next();
        next.is_some_and(|displaced| *displaced < node.status.since)
    };
    let nodes = state.nodes().iter().map(|node| &**node);
    nodes.filter(move |node| node.is_schedulable() && (rule.moves_any || has_returned(node)))
}

/// The next move under `rule`, or of a user's rebalance.
fn first_move<'a>(
    state: &'a State,
    service: &Service,
    rule: Option<Automatic>,
    now: Time,
) -> Option<(&'a Task, &'a Node, &'a Node)> {
    let Some(rule) = rule else {
        return Planner::new(state, service, &[], |_| true).next();
    };
    let stable = receivers(state, service, rule).filter(|node| node.status.since.after(rule.delay) <= now);
    let targets = BTreeSet::from_iter(stable.map(|node| &node.id));
    let mut planner = Planner::new(state, service, &[], |node| targets.contains(&node.id));
    match rule.moves_any {
        true => planner.next(),
        false => planner.only_displaced().next(),
    }
}

/// Begins an automatic rebalance if the nodes have changed and a move would help.
fn consider(
    scene: &mut Scene<'_, '_>,
    service: &Service,
    rule: Automatic,
    balanced: &mut Option<Situation>,
) -> Flow {
    let (state, now) = (scene.draft.state(), scene.now());
    let stable_at = |node: &Node| node.status.since.after(rule.delay);
    let (targets, recent): (Vec<_>, Vec<_>) =
        receivers(state, service, rule).partition(|node| stable_at(node) <= now);
    let wake_at = recent.into_iter().map(stable_at).min();
    let returned = targets
        .iter()
        .map(|node| node.status.since)
        .max()
        .unwrap_or_default();
    let edited = targets
        .iter()
        .map(|node| node.meta.version)
        .max()
        .unwrap_or_default();
    let situation = Some((service.spec_version, targets.len(), returned, edited));
    let would_fail_again = service.rebalance.as_ref().is_some_and(|last| {
        last.status.state == RebalanceState::Stopped
            && last.spec_version == service.spec_version
            && returned <= last.changed
            && (!rule.moves_any || edited <= service.meta.touched)
    });
    if *balanced == situation
        || targets.is_empty()
        || would_fail_again
        || overlap::unasked_obstacle(state, service).is_some()
        || !state.managers_support(FeatureLevel::V3)
    {
        return Continue(wake_at);
    }
    if unsteady(state, service).is_some() {
        return Continue(Some(now.after(if rule.moves_any {
            RETRY
        } else {
            RETRY_UNASKED
        })));
    }
    if first_move(state, service, Some(rule), now).is_none() {
        *balanced = situation;
        return Continue(wake_at);
    }
    scene.draft.update_service(begin(service, true, now));
    Break(())
}

fn next_move(scene: &mut Scene<'_, '_>, service: &Service, rule: Option<Automatic>) -> Flow {
    let (state, now) = (scene.draft.state(), scene.now());
    let has_turn = |other: &Rebalance| other.handover.is_some() && now.since(other.changed) < TURN_MAX;
    if state
        .services()
        .iter()
        .any(|other| other.rebalance.as_deref().is_some_and(has_turn))
    {
        return Continue(Some(now.after(RETRY)));
    }
    if let Some(why) = unsteady(state, service) {
        return match service
            .rebalance
            .as_ref()
            .is_some_and(|rebalance| rebalance.automatic)
        {
            true => Continue(Some(now.after(RETRY))),
            false => stop(scene, service, why),
        };
    }
    let Some((old, from, to)) = first_move(state, service, rule, now) else {
        return store(scene, service, |rebalance| {
            rebalance.status.state = RebalanceState::Completed;
            rebalance.status.message = "balanced".into();
        });
    };
    let message = format!(
        "moving {}.{} from {} to {}",
        service.spec.name,
        old.slot,
        from.display_name(),
        to.display_name()
    );
    let handover = Handover {
        slot: old.slot,
        old: old.id.clone(),
        new: TaskId::draw(scene.ids),
        node: to.id.clone(),
    };
    store(scene, service, |rebalance| {
        rebalance.status.message = message;
        rebalance.handover = Some(handover);
    })
}

/// Requests the new task, watches it as an update would, and then confirms it.
fn follow(scene: &mut Scene<'_, '_>, service: &Service, handover: &Handover) -> Flow {
    let (state, now) = (scene.draft.state(), scene.now());
    let slot = Slot::of(state, &service.id, handover.slot);
    let old = state
        .task(&handover.old)
        .filter(|old| is_alive(state, old))
        .cloned();
    let Some(node) = state.node(&handover.node).filter(|node| node.is_schedulable()) else {
        return stop(scene, service, "the target node became unavailable");
    };
    let Some(new) = state.task(&handover.new) else {
        if !old.is_some_and(|old| {
            is_wanted(&old) && state.node(&old.node_id).is_some_and(|node| node.is_schedulable())
        }) {
            return store(scene, service, |rebalance| rebalance.handover = None);
        }
        let mut new = task::new(
            service,
            handover.slot,
            handover.node.clone(),
            scene.wall(),
            scene.ids,
        );
        new.id = handover.new.clone();
        replacement::request(scene.draft, &slot, new, StopReason::Rebalanced);
        return Continue(None);
    };
    let runs = new.status.state == TaskState::Running;
    let limit = update::progress_deadline(&service.spec)
        .ok()
        .filter(|limit| !limit.is_zero() && !runs);
    let deadline = limit.map(|limit| new.meta.entered.after(limit));
    let has_ended = is_over(new) || !is_wanted(new);
    let is_refused = !is_assigned(new) && !new.status.err.is_empty();
    if has_ended || is_refused || deadline.is_some_and(|at| at <= now) {
        let why = match has_ended && new.status.err.is_empty() {
            true => "the task ended".into(),
            false => task::waits_for(state, new),
        };
        let why = format!(
            "{}.{} did not start on {}: {why}",
            service.spec.name,
            new.slot,
            node.display_name()
        );
        return stop(scene, service, &why);
    }
    let proven_at = new.meta.entered.after(update::monitor(service));
    match old {
        _ if !runs => Continue(deadline),
        _ if proven_at > now => Continue(Some(proven_at)),
        Some(_) => {
            replacement::confirm(scene.draft, &slot, &handover.new, StopReason::Rebalanced);
            Continue(None)
        }
        None => store(scene, service, |rebalance| {
            rebalance.status.moved += 1;
            rebalance.handover = None;
        }),
    }
}

/// Ends the rebalance. Its new task stays only if it has taken the old one's place.
fn stop(scene: &mut Scene<'_, '_>, service: &Service, why: &str) -> Flow {
    let state = scene.draft.state();
    if let Some(handover) = handover(service)
        && let Some(new) = state.task(&handover.new).filter(|new| !is_over(new)).cloned()
        && (!is_assigned(&new)
            || state
                .task(&handover.old)
                .is_some_and(|old| is_wanted(old) && is_alive(state, old)))
    {
        replacement::withdraw(scene.draft, &new, StopReason::Rebalanced);
    }
    store(scene, service, |rebalance| {
        rebalance.status.state = RebalanceState::Stopped;
        rebalance.status.message = format!("stopped: {why}");
        rebalance.handover = None;
    })
}

fn store(scene: &mut Scene<'_, '_>, service: &Service, change: impl FnOnce(&mut Rebalance)) -> Flow {
    let mut service = service.clone();
    let rebalance = service.rebalance.get_or_insert_default();
    rebalance.changed = scene.now();
    change(rebalance);
    scene.draft.update_service(service);
    Break(())
}

fn is_alive(state: &State, task: &Task) -> bool {
    occupies(task) && !is_lost(state.node(&task.node_id).map(|node| &**node))
}

/// Why no replica may move at the moment.
fn unsteady(state: &State, service: &Service) -> Option<&'static str> {
    let wanted = || state.tasks_of_service(&service.id).filter(|task| is_wanted(task));
    let is_outdated = |task: &Task| is_dirty(service, task, state.node(&task.node_id).map(|node| &**node));
    if update::is_under_way(service) || update::is_paused(service) || wanted().any(|task| is_outdated(task)) {
        return Some("its update has not completed");
    }
    let mut moves = state.cluster().into_iter().flat_map(|cluster| &cluster.moves);
    if moves.any(|moving| moving.service == service.id && !moving.phase.is_over()) {
        return Some("one of its replicas is being moved");
    }
    let replicas = wanted().count() as u64;
    let all_run = wanted().all(|task| task.status.state == TaskState::Running && is_alive(state, task));
    (!all_run || service.spec.mode.kind() != ModeKind::Replicated { replicas })
        .then_some("not all of its replicas are running")
}
