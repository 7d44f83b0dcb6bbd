//! Plans the moves that spread a service's replicas evenly.
//!
//! Nodes are compared as the scheduler compares them: by the service's replicas in each branch of its spread preferences,
//! then on the node, then by all tasks on the node. A move must narrow a gap of two or more at one of these levels and widen
//! none before it. Moves therefore never undo each other.

use super::filter::Pipeline;
use super::spread::Tree;
use super::{Load, load_of};
use crate::task::{is_wanted, occupies};
use shoal_api_types::swarm::RebalanceMove;
use shoal_raft_objects::{Availability, Node, NodeState, Service, Task, TaskState};
use shoal_raft_store::State;
use std::collections::BTreeMap;

/// Whether a node that could have the task is down, so that the task's place is a second choice.
pub(super) fn lacks_node(state: &State, task: &Task) -> bool {
    state.nodes().iter().any(|node| {
        node.status.state == NodeState::Down
            && node.spec.availability == Availability::Active
            && crate::constraint::satisfies(node, &task.spec)
    })
}

struct Site<'a> {
    node: &'a Node,
    /// Its branch at each level, as an index into `Planner::counts`. The last two are its own replicas and tasks.
    levels: Vec<usize>,
    /// Its lowest branch of the spread preferences.
    group: Option<usize>,
    /// Replicas that may leave.
    replicas: Vec<&'a Task>,
    /// `None` if it may not get replicas.
    load: Option<Load>,
}

/// Yields the moves in order.
pub(crate) struct Planner<'a> {
    sites: Vec<Site<'a>>,
    counts: Vec<i64>,
    pipeline: Pipeline,
    /// Whether a difference in the tasks of all services is a reason to move.
    evens_totals: bool,
}

impl<'a> Planner<'a> {
    /// `after` are moves of other services that count as done.
    pub fn new(
        state: &'a State,
        service: &Service,
        after: &[RebalanceMove],
        is_target: impl Fn(&Node) -> bool,
    ) -> Self {
        let next = crate::task::prototype(state, service);
        let tree = Tree::new(&next);
        let mut shifts: BTreeMap<&str, i64> = BTreeMap::new();
        for done in after {
            *shifts.entry(&done.from_id).or_default() -= 1;
            *shifts.entry(&done.to_id).or_default() += 1;
        }
        let (mut sites, mut counts, mut branches) = (Vec::new(), Vec::new(), BTreeMap::new());
        for node in state.nodes().iter() {
            // Jobs end by themselves, so they are no reason to move anything.
            let is_lasting = |task: &&Task| {
                is_wanted(task) && occupies(task) && task.job_iteration.is_none() && task.attached.is_none()
            };
            let mut replicas: Vec<&Task> = state
                .tasks_of_node(&node.id)
                .map(|task| &**task)
                .filter(is_lasting)
                .collect();
            let total = replicas.len() as i64 + shifts.get(node.id.as_str()).unwrap_or(&0);
            replicas.retain(|task| task.service_id == service.id);
            let mut levels: Vec<usize> = Vec::new();
            for value in tree.path(node) {
                let branch = *branches
                    .entry((levels.last().copied(), value))
                    .or_insert_with(|| {
                        counts.push(0);
                        counts.len() - 1
                    });
                counts[branch] += replicas.len() as i64;
                levels.push(branch);
            }
            let group = levels.last().copied();
            levels.extend([counts.len(), counts.len() + 1]);
            counts.extend([replicas.len() as i64, total]);
            // A paused node keeps what it has.
            replicas.retain(|task| node.is_schedulable() && task.status.state == TaskState::Running);
            replicas.sort_by_key(|task| task.slot);
            let load = (is_target(node) && crate::broken_paths::is_refuge(state, node))
                .then(|| load_of(state, &node.id));
            sites.push(Site {
                node,
                levels,
                group,
                replicas,
                load,
            });
        }
        Self {
            sites,
            counts,
            pipeline: Pipeline::new(&next),
            evens_totals: true,
        }
    }

    /// Moves only replicas that were placed during a node's failure, and only to spread the service itself. Their successors are
    /// not displaced, so each moves once.
    pub fn only_displaced(mut self) -> Self {
        for site in &mut self.sites {
            site.replicas.retain(|task| task.displaced_at.is_some());
        }
        self.evens_totals = false;
        self
    }

    /// At each level, how much a move narrows the gap; `None` unless the first change is an improvement.
    fn gain(&self, from: usize, to: usize) -> Option<Vec<i64>> {
        let levels = self.sites[from].levels.iter().zip(&self.sites[to].levels);
        let gain: Vec<i64> = levels
            .map(|(a, b)| {
                if a == b {
                    0
                } else {
                    self.counts[*a] - self.counts[*b] - 1
                }
            })
            .collect();
        let reasons = &gain[..gain.len() - usize::from(!self.evens_totals)];
        (*reasons.iter().find(|gain| **gain != 0)? > 0).then_some(gain)
    }

    /// Each source is paired with the emptiest node of all and of its own group, which keeps the search linear.
    fn best_move(&mut self) -> Option<(usize, usize)> {
        let mut emptiest: BTreeMap<Option<usize>, (Vec<i64>, usize)> = BTreeMap::new();
        for (index, site) in self.sites.iter().enumerate() {
            let rank = (
                site.levels.iter().map(|level| self.counts[*level]).collect(),
                index,
            );
            if emptiest.get(&site.group).is_none_or(|best| rank < *best)
                && site
                    .load
                    .as_ref()
                    .is_some_and(|load| self.pipeline.admits(site.node, load))
            {
                emptiest.insert(site.group, rank);
            }
        }
        let overall = emptiest.values().min()?;
        let sources = self
            .sites
            .iter()
            .enumerate()
            .filter(|(_, site)| !site.replicas.is_empty());
        let pairs = sources.flat_map(|(from, site)| {
            emptiest
                .get(&site.group)
                .into_iter()
                .chain([overall])
                .map(move |(_, to)| (from, *to))
        });
        let best = pairs
            .filter_map(|(from, to)| Some((self.gain(from, to)?, from, to)))
            .max();
        best.map(|(_, from, to)| (from, to))
    }
}

impl<'a> Iterator for Planner<'a> {
    /// A task, its node and its replica's new node.
    type Item = (&'a Task, &'a Node, &'a Node);

    fn next(&mut self) -> Option<Self::Item> {
        let (from, to) = self.best_move()?;
        let task = self.sites[from].replicas.pop()?;
        self.sites[to].load.as_mut()?.add(task);
        for (site, change) in [(from, -1), (to, 1)] {
            for level in &self.sites[site].levels {
                self.counts[*level] += change;
            }
        }
        Some((task, self.sites[from].node, self.sites[to].node))
    }
}
