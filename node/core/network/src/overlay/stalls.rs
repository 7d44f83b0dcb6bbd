//! Finds the hosts whose kernel replies while their processes do not, as when they thrash.
//!
//! Their tasks accept connections and never respond. The same round collects the other hosts' reports of tasks that are down.
//! It has at most 44 hosts, in any cluster.

use super::paths::Paths;
use super::probes::Station;
use super::verdicts::{ROTATING, ROTATING_SUSPECT, Verdicts, rotate};
use shoal_raft_objects::{NodeId, TaskId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub struct Stalls {
    verdicts: Verdicts<NodeId>,
    /// The tasks in each host's last report, with `true` for those that the report before it had too.
    down: BTreeMap<NodeId, BTreeMap<TaskId, bool>>,
    cursor: Option<NodeId>,
    suspect_cursor: Option<NodeId>,
}

impl Stalls {
    /// Chooses the beacons that get echo requests in the next round: those of nodes with tasks, if their build replies.
    pub fn next_round(&mut self, paths: &Paths) -> BTreeMap<NodeId, Station> {
        let (mut hosts, mut suspects) = (BTreeMap::new(), BTreeMap::new());
        for (path, remote) in &paths.remotes {
            if remote.echoes && !remote.lost && !remote.tasks.is_empty() {
                hosts.extend(
                    remote
                        .beacon(&path.node)
                        .map(|beacon| (path.node.clone(), beacon)),
                );
                suspects.extend(remote.silent.then(|| (path.node.clone(), ())));
            }
        }
        let mut round = self.verdicts.begin_round(|node| hosts.contains_key(node));
        suspects.extend(self.verdicts.failed.clone());
        self.down.retain(|node, _| hosts.contains_key(node));
        suspects.extend(self.down.keys().map(|node| (node.clone(), ())));
        round.extend(rotate(&hosts, &mut self.cursor, ROTATING));
        round.extend(rotate(&suspects, &mut self.suspect_cursor, ROTATING_SUSPECT));
        hosts.retain(|node, _| round.contains(node));
        hosts
    }

    pub fn record(&mut self, node: &NodeId, is_stalled: bool) {
        self.verdicts.record(node, !is_stalled);
    }

    /// A report stands until the next: without its daemon, a host restarts nothing.
    pub fn record_down(&mut self, node: &NodeId, tasks: BTreeSet<TaskId>) {
        let before = self.down.remove(node).unwrap_or_default();
        if !tasks.is_empty() {
            let tasks = tasks.iter().map(|task| (task.clone(), before.contains_key(task)));
            self.down.insert(node.clone(), tasks.collect());
        }
    }

    /// One report is not enough, because a node may hear later than this one that its new task runs.
    pub fn down_tasks(&self) -> BTreeSet<TaskId> {
        let confirmed = self.down.values().flatten().filter(|(_, twice)| **twice);
        confirmed.map(|(task, _)| task.clone()).collect()
    }

    pub fn nodes(&self) -> BTreeSet<NodeId> {
        self.verdicts.failed.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overlay::paths::{Path, Ping, Remote};
    use std::net::Ipv4Addr;

    fn node(n: usize) -> NodeId {
        format!("{n:04}").as_str().into()
    }

    /// Node 0 runs an earlier build, and the managers miss node 700.
    fn paths(peers: usize, encrypted: bool) -> Paths {
        let station = ([0; 6], Ipv4Addr::UNSPECIFIED);
        let remote = |n| Remote {
            addr: "192.0.2.1".into(),
            echoes: n != 0,
            silent: n == 700,
            tasks: vec![Ping {
                link: String::new(),
                source: station,
                target: station,
            }],
            ..Remote::default()
        };
        let path = |n| Path {
            node: node(n),
            encrypted,
        };
        Paths {
            beacon: None,
            remotes: (0..peers).map(|n| (path(n), remote(n))).collect(),
        }
    }

    fn run(stalls: &mut Stalls, paths: &Paths, rounds: usize, stalled: &[usize]) -> Vec<NodeId> {
        for _ in 0..rounds {
            let round = stalls.next_round(paths);
            assert!(round.len() <= 44);
            for probed in round.keys() {
                stalls.record(probed, stalled.iter().any(|n| node(*n) == *probed));
            }
        }
        Vec::from_iter(stalls.nodes())
    }

    #[test]
    fn a_stall_is_found_and_cleared_quickly_at_any_size() {
        for (peers, encrypted, stalled) in [(3, false, 2), (3, true, 1), (1000, false, 700)] {
            let (mut stalls, paths) = (Stalls::default(), paths(peers, encrypted));
            assert!(run(&mut stalls, &paths, 3, &[stalled]).is_empty());
            assert_eq!(run(&mut stalls, &paths, 1, &[stalled]), [node(stalled)]);
            assert!(run(&mut stalls, &paths, 2, &[]).is_empty());
        }
    }

    #[test]
    fn a_task_is_down_from_its_second_report_and_its_host_is_asked_again() {
        let (mut stalls, paths) = (Stalls::default(), paths(1000, false));
        let (host, task) = (node(500), TaskId::from("t"));
        stalls.record_down(&host, [task.clone()].into());
        assert!(stalls.down_tasks().is_empty());
        assert!(stalls.next_round(&paths).contains_key(&host));
        stalls.record_down(&host, [task.clone()].into());
        assert_eq!(stalls.down_tasks(), [task.clone()].into());
        stalls.record_down(&host, BTreeSet::new());
        assert!(stalls.down_tasks().is_empty());

        for n in (1..1000).chain(1..1000) {
            stalls.record_down(&node(n), [task.clone()].into());
        }
        run(&mut stalls, &paths, 10, &[]);
        stalls.next_round(&Paths::default());
        assert!(stalls.down_tasks().is_empty());
    }

    #[test]
    fn an_earlier_build_never_counts_as_stalled() {
        assert!(run(&mut Stalls::default(), &paths(3, false), 10, &[0]).is_empty());
    }
}
