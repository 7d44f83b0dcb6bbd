//! The data on a node that is about to be drained.

use super::plan::{MOVES_MAX, begin, takes};
use super::{home, includes_replica};
use crate::data::{Member, Site};
use crate::task::{is_wanted, occupies};
use crate::volumes::{self, Affinity, VolumeName, binding, records};
use shoal_raft_objects::{IdSource, MovePhase, Node, NodeId, NodeState, ReplicaMove};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// Moves all data that a service needs off `node`. Returns these moves, and those that had begun before.
pub fn evacuate(
    state: &State,
    moves: &mut Vec<ReplicaMove>,
    node: &Node,
    force: bool,
    ids: &mut dyn IdSource,
) -> Result<Vec<ReplicaMove>, String> {
    // A replica that is arriving is waited for too; the next request moves it on.
    let concerns = |m: &&ReplicaMove| home(m).is_some() && (m.source == node.id || m.target == node.id);
    let mut begun: Vec<_> = moves.iter().filter(concerns).cloned().collect();
    let site = Site::of(state, node);
    let needs_move = |member: &&Member| {
        // Without `force` the move is requested for its refusal.
        let has_path =
            member.is_here && !member.is_job() && !force && member.host_path(state, node).is_some();
        let is_replica = member.wanted.is_some() && !member.is_job();
        member.options().affinity != Affinity::None
            && (has_path || !member.data.is_empty())
            && (is_replica || records::enabled(state))
    };
    let mut members: Vec<&Member> = site.members.iter().filter(needs_move).collect();
    // The first member of a group leads it if it can. Let that be one that runs and writes.
    members.sort_by_key(|member| {
        (
            member.is_job(),
            !member.is_here,
            !member.data.iter().any(|name| name.writes),
        )
    });
    for member in members {
        let is_moving = |m: &ReplicaMove| {
            (home(m).is_some() && includes_replica(m, &member.service.id, member.next.slot))
                || (m.phase < MovePhase::Done
                    && member.data.iter().any(|name| takes(m, &name.on(node), &node.id)))
        };
        // The rest is left to the next request.
        if begun.len() < MOVES_MAX / 2 && !moves.iter().any(is_moving) {
            let moving = begin(state, moves, &site.group(member), None, (node, None), force, ids);
            begun.push(moving.map_err(|why| format!("{}: {why}", member.name()))?);
        }
    }
    Ok(begun)
}

/// The replicas on `node` that may have files in an anonymous volume, each with its container. Only the node can tell.
pub fn containers_with_volumes(state: &State, node: &NodeId) -> Vec<(String, String)> {
    let tasks = state.tasks_of_node(node).filter(|task| {
        let is_replica = task.slot != 0 && task.job_iteration.is_none();
        is_replica && is_wanted(task) && occupies(task) && volumes::affinity(state, task) != Affinity::None
    });
    let containers = tasks.filter_map(|task| {
        let container = task
            .status
            .container
            .as_ref()
            .filter(|status| status.writes_volume)?;
        Some((
            format!("{}.{}", task.service.name, task.slot),
            container.container_id.clone(),
        ))
    });
    containers.collect()
}

/// The replicas and jobs that can run only on `node`, because it has their data or that of their group.
pub fn bound_replicas(state: &State, node: &Node) -> Vec<String> {
    bound_members(state, node, |member| {
        member.wanted.is_some() || member.is_job() || member.service.stopped
    })
}

pub(super) fn bound_members(state: &State, node: &Node, include: impl Fn(&Member) -> bool) -> Vec<String> {
    let site = Site::of(state, node);
    // An empty anonymous volume binds its replica only until the task has stopped, which a node must report.
    let is_unused = |name: &VolumeName| {
        name.generated
            && node.status.state == NodeState::Ready
            && records::get(state, &name.at(state, &node.id), &node.id).is_some_and(|copy| copy.empty)
    };
    let is_bound = |member: &&Member| {
        let bound = binding(state, &member.next).filter(|_| !member.data.iter().all(is_unused));
        bound.is_some_and(|bound| bound.nodes.iter().all(|own| own.id == node.id))
    };
    let groups = site
        .members
        .iter()
        .filter(is_bound)
        .flat_map(|member| site.group(member));
    let names: BTreeSet<String> = groups
        .filter(|member| include(member))
        .map(Member::name)
        .collect();
    names.into_iter().collect()
}
