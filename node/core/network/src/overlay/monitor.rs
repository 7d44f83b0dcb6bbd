//! Decides which paths a node probes in each round, and which of them are broken.
//!
//! It counts rounds and not time, so a stalled daemon concludes nothing. A round has at most 45 paths, in any cluster.

use super::paths::{Path, Paths};
use super::verdicts::{ROTATING, ROTATING_SUSPECT, Verdicts, rotate};
use shoal_raft_objects::node::Underlay;
use shoal_raft_objects::{Condition, ConditionKind, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Consecutive rounds with a working path that end this node's isolation.
const ROUNDS_TO_RECONNECT: usize = 2;
/// Rounds after a verdict until the managers learn of it. A dead or isolated node is known as such by then.
const ROUNDS_TO_REPORT: usize = 6;
/// Nodes in one warning.
const NAMED_NODES_MAX: usize = 4;

#[derive(Debug, Default)]
pub struct Monitor {
    verdicts: Verdicts<Path>,
    /// The rounds since each broken path's verdict.
    ages: BTreeMap<Path, usize>,
    cursor: Option<Path>,
    broken_cursor: Option<Path>,
    /// A plain path that worked in the last round. It is probed again, so that a run of dead peers does not look like isolation.
    anchor: Option<Path>,
    /// Consecutive rounds in which some plain path worked.
    connected_rounds: usize,
    isolated: bool,
}

impl Monitor {
    /// `isolated` is what this node reported before its daemon was restarted.
    pub fn new(isolated: bool) -> Self {
        Self {
            isolated,
            ..Self::default()
        }
    }

    /// Chooses the paths of the next round.
    pub fn next_round(&mut self, paths: &Paths) -> BTreeSet<Path> {
        let exists = |path: &Path| paths.remotes.contains_key(path);
        let mut round = self.verdicts.begin_round(exists);
        self.isolated &= paths
            .remotes
            .iter()
            .any(|(path, remote)| !path.encrypted && !remote.lost);
        round.extend(self.anchor.clone().filter(exists));
        round.extend(rotate(&paths.remotes, &mut self.cursor, ROTATING));
        round.extend(rotate(
            &self.verdicts.failed,
            &mut self.broken_cursor,
            ROTATING_SUSPECT,
        ));
        round
    }

    /// Records a round. If this node reaches no other, returns nodes for a cross-check: it is at fault only if those reach each
    /// other. `cross_checked` says that they did, just before this round.
    pub fn record(&mut self, results: &[(Path, bool)], cross_checked: bool) -> Vec<NodeId> {
        for (path, works) in results {
            self.verdicts.record(path, *works);
        }
        let age = |path| self.ages.get(path).map_or(0, |age| age.saturating_add(1));
        self.ages = self
            .verdicts
            .failed
            .keys()
            .map(|path| (path.clone(), age(path)))
            .collect();
        let plain = || results.iter().filter(|(path, _)| !path.encrypted);
        self.anchor = plain().find(|(_, works)| *works).map(|(path, _)| path.clone());
        if self.anchor.is_some() {
            self.connected_rounds = self.connected_rounds.saturating_add(1);
            if self.isolated && self.connected_rounds >= ROUNDS_TO_RECONNECT {
                // The fault was here, and the rotation would take long to clear every path.
                self.isolated = false;
                self.verdicts.failed.retain(|path, _| path.encrypted);
                self.verdicts.changing.clear();
            }
            return Vec::new();
        }
        self.connected_rounds = 0;
        let silent = plain().filter(|(path, _)| self.verdicts.failed.contains_key(path));
        let silent: Vec<NodeId> = silent.map(|(path, _)| path.node.clone()).collect();
        if silent.len() < 2 {
            return Vec::new();
        }
        self.isolated |= cross_checked;
        if self.isolated { Vec::new() } else { silent }
    }

    pub fn broken_paths(&self) -> BTreeSet<Path> {
        self.verdicts.failed.keys().cloned().collect()
    }

    /// The broken paths to report to the managers, who move tasks for them.
    pub fn lasting(&self, paths: &Paths) -> Vec<Path> {
        let is_up = |path| {
            paths
                .remotes
                .get(path)
                .is_some_and(|remote| !remote.lost && !remote.silent)
        };
        let is_old = |path| self.ages.get(path).is_some_and(|age| *age >= ROUNDS_TO_REPORT);
        let broken = self.verdicts.failed.keys();
        broken
            .filter(|path| !self.isolated && is_up(*path) && is_old(*path))
            .take(Underlay::ENTRIES_MAX)
            .cloned()
            .collect()
    }

    pub fn condition(&self, paths: &Paths) -> Option<Condition> {
        let port = paths.beacon.filter(|_| self.isolated)?.port;
        Some(Condition {
            kind: ConditionKind::DataPathBroken,
            message: format!(
                "the data path is broken: this node reaches no other node on {port}/udp, although they reach each other; {REMEDY}"
            ),
        })
    }

    /// Describes the broken paths for the user, except those to nodes that are known to be down.
    pub fn warning(&self, paths: &Paths) -> Option<String> {
        if let Some(condition) = self.condition(paths) {
            return Some(condition.message);
        }
        let mut remotes = self
            .verdicts
            .failed
            .keys()
            .filter_map(|path| paths.remotes.get(path))
            .filter(|remote| !remote.lost);
        let named = remotes.by_ref().take(NAMED_NODES_MAX);
        let named: Vec<String> = named
            .map(|r| format!("node {} ({}, {}/udp)", r.name, r.addr, r.port))
            .collect();
        let more = if remotes.next().is_some() {
            " and others"
        } else {
            ""
        };
        let workaround = match named.len() {
            1 => {
                ". Until the repair, stateless replicas that need this path move to a third node; move others with `shoal service move`"
            }
            _ => "",
        };
        (!named.is_empty()).then(|| {
            format!(
                "no reply on the data path from {}{more}: requests avoid the tasks there; {REMEDY}{workaround}",
                named.join(", ")
            )
        })
    }
}

const REMEDY: &str = "check that firewalls let the port pass in both directions (`shoal swarm up` opens the hosts' own), and run `shoal network doctor`";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::overlay::paths::Remote;

    fn path(n: usize) -> Path {
        Path {
            node: format!("{n:04}").as_str().into(),
            encrypted: false,
        }
    }

    fn paths(peers: usize) -> Paths {
        Paths {
            beacon: None,
            remotes: (0..peers).map(|n| (path(n), Remote::default())).collect(),
        }
    }

    /// Runs rounds. `others_connect` is the result of every cross-check.
    fn run(
        monitor: &mut Monitor,
        paths: &Paths,
        rounds: usize,
        others_connect: bool,
        works: impl Fn(&Path) -> bool,
    ) {
        let mut cross_checked = false;
        for _ in 0..rounds {
            let round = monitor.next_round(paths);
            assert!(round.len() <= 45, "{}", round.len());
            let results: Vec<_> = round.iter().map(|path| (path.clone(), works(path))).collect();
            cross_checked = !monitor.record(&results, cross_checked).is_empty() && others_connect;
        }
    }

    #[test]
    fn isolation_is_found_and_cleared_quickly_at_any_size() {
        for peers in [2, 9, 5000] {
            let (mut monitor, paths) = (Monitor::default(), paths(peers));
            run(&mut monitor, &paths, 5, true, |_| false);
            assert!(monitor.isolated, "{peers}");
            run(&mut monitor, &paths, 100, true, |_| false);
            run(&mut monitor, &paths, 2, true, |_| true);
            assert!(!monitor.isolated && monitor.warning(&paths).is_none(), "{peers}");
        }
    }

    #[test]
    fn a_node_is_not_blamed_for_its_peers() {
        for (peers, others_connect, working) in [(1, true, 0), (5, false, 0), (200, true, 1)] {
            let (mut monitor, paths) = (Monitor::default(), paths(peers));
            run(&mut monitor, &paths, 60, others_connect, |p| *p < path(working));
            assert!(!monitor.isolated && monitor.warning(&paths).is_some(), "{peers}");
            assert_eq!(monitor.broken_paths().len(), peers - working);
            let advises_move = monitor
                .warning(&paths)
                .is_some_and(|text| text.contains("service move"));
            assert_eq!(advises_move, peers == 1);
        }
    }

    #[test]
    fn only_a_lasting_fault_between_two_live_nodes_is_reported() {
        let (mut monitor, mut paths) = (Monitor::default(), paths(3));
        paths.remotes.entry(path(2)).or_default().silent = true;
        for (rounds, working, expected) in [
            (9, 1, vec![]),
            (1, 1, vec![path(1)]),
            (2, 3, vec![]),
            (20, 0, vec![]),
        ] {
            run(&mut monitor, &paths, rounds, true, |p| *p < path(working));
            assert_eq!(monitor.lasting(&paths), expected, "{rounds} rounds");
        }
    }

    #[test]
    fn a_path_changes_only_after_consecutive_rounds() {
        let (mut monitor, paths) = (Monitor::default(), paths(2));
        let steps = [
            (3, false, 0),
            (1, true, 0),
            (3, false, 0),
            (1, false, 1),
            (1, true, 1),
            (1, false, 1),
            (2, true, 0),
        ];
        for (rounds, works, broken) in steps {
            run(&mut monitor, &paths, rounds, true, |p| works || *p == path(0));
            assert_eq!(monitor.broken_paths().len(), broken);
        }
    }
}
