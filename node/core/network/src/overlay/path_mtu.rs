//! Decides from probes of several sizes how large a packet reaches the other nodes.
//!
//! The value falls quickly, because large packets are lost until then. It rises slowly, so that a flapping path changes it rarely.

use super::mtu::PATH_MIN;
use super::probes::Station;
use shoal_raft_objects::NodeId;
use std::collections::BTreeMap;

/// The sizes to try if a packet of the route's MTU gets no reply.
pub const SIZES: [u32; 18] = [
    PATH_MIN, 1000, 1100, 1200, 1280, 1300, 1320, 1340, 1360, 1380, 1400, 1420, 1440, 1450, 1460, 1480, 1492,
    1500,
];
const NODES_PER_CHECK: usize = 8;
const CHECKS_TO_FALL: usize = 2;
const CHECKS_TO_RISE: usize = 12;

#[derive(Clone, Copy, Debug, Default)]
pub struct Measurement {
    /// The kernel's MTU towards the node; `None` without a route.
    pub route: Option<u32>,
    /// The largest probe that got a reply.
    pub replied: Option<u32>,
}

#[derive(Debug, Default)]
pub struct PathMtu {
    peers: BTreeMap<NodeId, Peer>,
    checks: u64,
}

#[derive(Debug, Default)]
struct Peer {
    mtu: Option<u32>,
    /// Consecutive results that are all lower than `mtu`, or all higher.
    deviations: Vec<u32>,
    checked: u64,
}

impl Peer {
    fn is_falling(&self) -> bool {
        self.deviations.first().is_some_and(|size| Some(*size) < self.mtu)
    }
}

impl PathMtu {
    /// Whether the next check should not wait for its interval.
    pub fn is_urgent(&self, beacons: &BTreeMap<NodeId, Station>) -> bool {
        beacons
            .keys()
            .any(|node| self.peers.get(node).is_none_or(Peer::is_falling))
    }

    /// Forgets nodes that are gone, and chooses those of the next check.
    pub fn next_check(&mut self, beacons: BTreeMap<NodeId, Station>) -> Vec<(NodeId, Station)> {
        self.checks += 1;
        self.peers.retain(|node, _| beacons.contains_key(node));
        let mut due = Vec::from_iter(beacons);
        due.sort_by_cached_key(|(node, _)| {
            self.peers
                .get(node)
                .map(|peer| (peer.deviations.is_empty(), peer.checked))
        });
        due.truncate(NODES_PER_CHECK);
        due
    }

    pub fn record(&mut self, node: NodeId, measured: Measurement) {
        let peer = self.peers.entry(node).or_default();
        peer.checked = self.checks;
        peer.mtu = peer
            .mtu
            .or(measured.replied)
            .into_iter()
            .chain(measured.route)
            .min();
        // A node that does not reply at all gives no evidence of the size.
        let Some((mtu, size)) = peer.mtu.zip(measured.replied).filter(|(mtu, size)| mtu != size) else {
            return peer.deviations.clear();
        };
        peer.deviations
            .retain(|earlier| earlier.cmp(&mtu) == size.cmp(&mtu));
        peer.deviations.push(size);
        if peer.deviations.len()
            >= if size < mtu {
                CHECKS_TO_FALL
            } else {
                CHECKS_TO_RISE
            }
        {
            peer.mtu = peer.deviations.drain(..).min_by_key(|size| size.abs_diff(mtu));
        }
    }

    pub fn smallest(&self) -> Option<u32> {
        self.peers.values().filter_map(|peer| peer.mtu).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_falls_quickly_and_rises_slowly() {
        let mut paths = PathMtu::default();
        for (checks, route, replied, expected) in [
            (1, 9000, Some(1500), 1500),
            (1, 9000, Some(1000), 1500),
            (1, 9000, Some(1400), 1400),
            (50, 9000, None, 1400),
            (11, 9000, Some(1500), 1400),
            (1, 9000, Some(1400), 1400),
            (11, 9000, Some(1500), 1400),
            (1, 9000, Some(9000), 1500),
            (1, 1280, None, 1280),
        ] {
            for _ in 0..checks {
                paths.record(
                    "a".into(),
                    Measurement {
                        route: Some(route),
                        replied,
                    },
                );
            }
            assert_eq!(paths.smallest(), Some(expected), "{checks} times {replied:?}");
        }
        paths.next_check(BTreeMap::new());
        assert_eq!(paths.smallest(), None);
    }
}
