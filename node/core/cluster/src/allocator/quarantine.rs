//! Released addresses, which rest until every node has dropped them.

use shoal_raft_objects::NetworkId;
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

/// Addresses whose holder is gone from the state, with the log index at which it went: nodes may still know them.
#[derive(Clone, Default, Debug)]
pub struct Quarantine {
    pub(super) resting: BTreeMap<(NetworkId, IpAddr), u64>,
    /// The address that was given last, by network: the search goes on behind it.
    pub(super) last: BTreeMap<NetworkId, Ipv4Addr>,
    /// Releases up to this log index are in `resting`, or have left it.
    seen: u64,
}

impl Quarantine {
    /// Takes in the addresses that `view` has released, also under earlier leaders, and frees those that every node has
    /// dropped. Returns whether any was freed.
    pub(crate) fn update(&mut self, view: &State, acknowledged: u64) -> bool {
        let seen = std::mem::replace(&mut self.seen, view.applied());
        for (index, network, address) in view.released_after(seen) {
            self.rest(network, *address, view.applied().min(*index));
        }
        let resting = self.resting.len();
        self.wake(acknowledged);
        self.resting.len() < resting
    }

    pub fn rest(&mut self, network: &NetworkId, address: IpAddr, since: u64) {
        let since_known = self.resting.entry((network.clone(), address)).or_default();
        *since_known = (*since_known).max(since);
    }

    /// Every node knows what happened up to `acknowledged`.
    pub fn wake(&mut self, acknowledged: u64) {
        self.resting.retain(|_, since| *since > acknowledged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_rests_wakes_when_every_node_has_acknowledged() {
        let mut quarantine = Quarantine::default();
        quarantine.rest(&"n".into(), Ipv4Addr::new(10, 0, 0, 5).into(), 7);
        quarantine.wake(6);
        assert_eq!(quarantine.resting.len(), 1);
        quarantine.wake(7);
        assert!(quarantine.resting.is_empty());
    }
}
