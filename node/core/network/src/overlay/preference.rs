//! Chooses the tasks of a service that this node sends new requests to: for the kernel's balancer, for names and for the proxy.
//!
//! A task is never excluded, only outranked, so a wrong suspicion cannot leave a service without an endpoint.

use super::known::Known;
use super::paths::Path;
use shoal_raft_objects::network_entry::{EndpointEntry, PeerEntry};
use shoal_raft_objects::{NetworkId, NodeId, TaskId};
use std::collections::BTreeSet;

/// The findings of this node's own probes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Avoided {
    pub broken: BTreeSet<Path>,
    pub stalled: BTreeSet<NodeId>,
    /// As their own nodes report.
    pub down: BTreeSet<TaskId>,
}

/// The reasons to avoid a task, the strongest first. The lowest rank is preferred.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    down: bool,
    unreachable: bool,
    lost: bool,
    stalled: bool,
    degraded: bool,
}

impl Rank {
    /// As far as the managers know.
    fn of(peer: &PeerEntry) -> Self {
        Self {
            down: false,
            unreachable: peer.isolated,
            lost: peer.lost,
            stalled: false,
            degraded: peer.degraded,
        }
    }
}

/// Whether every other node ranks this one's tasks below those of a healthy node, whatever its own probes find.
pub fn is_impaired(peer: &PeerEntry) -> bool {
    Rank::of(peer) != Rank::default()
}

#[derive(Clone, Copy)]
pub(super) struct Preference<'a> {
    pub me: &'a NodeId,
    pub known: Known<'a>,
    pub avoided: &'a Avoided,
}

impl Preference<'_> {
    /// Returns the running tasks on `network` that have the best rank.
    pub fn select<'t>(self, network: &NetworkId, tasks: &[&'t EndpointEntry]) -> Vec<&'t EndpointEntry> {
        let encrypted = self.known.network(network).is_some_and(|n| n.spec.encrypted());
        let isolated = self.known.peer(self.me).is_some_and(|own| own.isolated);
        let rank = |task: &EndpointEntry| {
            let reported = self.known.peer(&task.node).map(Rank::of).unwrap_or_default();
            let is_remote = task.node != *self.me;
            let path = Path {
                node: task.node.clone(),
                encrypted,
            };
            let is_cut = isolated || reported.unreachable || self.avoided.broken.contains(&path);
            Rank {
                down: self.avoided.down.contains(&task.task),
                unreachable: is_remote && is_cut,
                lost: !task.live,
                stalled: self.avoided.stalled.contains(&task.node),
                ..reported
            }
        };
        let ranked = Vec::from_iter(candidates(network, tasks).map(|task| (rank(task), task)));
        let best = ranked.iter().map(|(rank, _)| *rank).min();
        let equals = ranked.into_iter().filter(|(rank, _)| Some(*rank) == best);
        let mut selected: Vec<_> = equals.map(|(_, task)| task).collect();
        // Unattended tasks usually work, so avoiding them must not more than double the load of the others.
        if selected.iter().filter(|task| task.unattended).count() * 2 <= selected.len() {
            selected.retain(|task| !task.unattended);
        }
        selected
    }
}

/// The tasks that may get requests on `network`.
pub(super) fn candidates<'t>(
    network: &NetworkId,
    tasks: &[&'t EndpointEntry],
) -> impl Iterator<Item = &'t EndpointEntry> {
    let is_on = move |task: &EndpointEntry| task.attachments.iter().any(|a| a.network == *network);
    tasks
        .iter()
        .copied()
        .filter(move |task| is_running(task) && is_on(task))
}

/// Whether the task is healthy and wanted, as far as its node last reported.
pub(super) fn is_running(task: &EndpointEntry) -> bool {
    task.live || task.fallback
}
