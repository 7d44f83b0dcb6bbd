//! What a node must have to take a task. One filter, one file; each can say what it refused.

pub mod allow_list;
pub mod constraints;
pub mod disk;
pub mod host_ports;
pub mod max_replicas;
pub mod platform;
pub mod plugins;
pub mod ready;
mod refusals;
pub mod resources;
pub mod rootless;

use super::fleet::Load;
use refusals::Refusals;
use shoal_raft_objects::{Node, Task};

/// A question to one node about one kind of task. Made for the task once, asked for every node.
pub trait Filter {
    fn admits(&self, node: &Node, load: &Load) -> bool;
    /// Why `nodes` nodes were refused, in Docker's words.
    fn explain(&self, nodes: u64) -> String;
    /// Why this node is refused. It is stored with pending tasks, so it names no amount that changes with the load.
    fn reason(&self, node: &Node, load: &Load) -> String;
}

/// All filters that have something to say about a task, asked in order; the first refusal counts.
pub(super) struct Pipeline {
    filters: Vec<(Box<dyn Filter>, Refusals)>,
}

impl Pipeline {
    pub fn new(task: &Task) -> Self {
        Self::with_disk(task, disk::Disk { may_be_full: false })
    }

    pub(crate) fn despite_full_disks(task: &Task) -> Self {
        Self::with_disk(task, disk::Disk { may_be_full: true })
    }

    /// Applies only the filters that depend on the load. Most tasks have none.
    pub(crate) fn has_room(task: &Task, node: &Node, load: impl FnOnce() -> Load) -> bool {
        let load = std::cell::LazyCell::new(load);
        let filters = [
            resources::filter(task),
            host_ports::filter(task),
            max_replicas::filter(task),
        ];
        filters.iter().flatten().all(|filter| filter.admits(node, &load))
    }

    fn with_disk(task: &Task, disk: disk::Disk) -> Self {
        let filters = [
            Some(Box::new(ready::Ready) as Box<dyn Filter>),
            Some(Box::new(disk)),
            allow_list::filter(task),
            resources::filter(task),
            constraints::filter(task),
            platform::filter(task),
            plugins::filter(task),
            Some(rootless::filter(task)),
            host_ports::filter(task),
            max_replicas::filter(task),
        ];
        Self {
            filters: filters
                .into_iter()
                .flatten()
                .map(|filter| (filter, Refusals::default()))
                .collect(),
        }
    }

    /// Whether the node can take one more; a refusal is remembered for the explanation.
    pub fn admits(&mut self, node: &Node, load: &Load) -> bool {
        for (filter, refused) in &mut self.filters {
            if !filter.admits(node, load) {
                refused.add(node, || filter.reason(node, load));
                return false;
            }
        }
        true
    }

    /// The reasons of all refusals so far, the commonest first; empty if there were none (or no nodes).
    pub fn explain(&self) -> String {
        let mut refusals: Vec<_> = self
            .filters
            .iter()
            .filter(|(_, refused)| refused.count > 0)
            .collect();
        refusals.sort_by_key(|(_, refused)| std::cmp::Reverse(refused.count));
        let texts: Vec<_> = refusals
            .into_iter()
            .map(|(filter, refused)| filter.explain(refused.count))
            .collect();
        texts.join("; ")
    }

    /// The refusals so far node by node, for a few nodes of each filter.
    pub fn explain_nodes(&self) -> String {
        let refusals = self.filters.iter().map(|(_, refused)| refused);
        let mut lines: Vec<String> = refusals.clone().flat_map(Refusals::lines).collect();
        lines.sort();
        let unnamed = refusals.map(|refused| refused.count).sum::<u64>() - lines.len() as u64;
        if unnamed > 0 {
            lines.push(format!("and {unnamed} more"));
        }
        lines.join("; ")
    }

    /// Every reason against the node, not only the first.
    pub fn reasons(&self, node: &Node, load: &Load) -> impl Iterator<Item = String> {
        let against = self
            .filters
            .iter()
            .filter(|(filter, _)| !filter.admits(node, load));
        against.map(|(filter, _)| filter.reason(node, load))
    }
}

fn on_nodes(what: &str, nodes: u64) -> String {
    match nodes {
        1 => format!("{what} on 1 node"),
        n => format!("{what} on {n} nodes"),
    }
}
