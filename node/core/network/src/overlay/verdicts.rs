//! Turns the results of repeated probes into verdicts, which change only after consecutive rounds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

/// Targets per round, taken in turn from all targets, and from the suspect ones.
pub(super) const ROTATING: usize = 8;
pub(super) const ROTATING_SUSPECT: usize = 4;
/// Consecutive rounds after which a target counts as failed, and as recovered.
const ROUNDS_TO_FAIL: usize = 4;
const ROUNDS_TO_RECOVER: usize = 2;

#[derive(Debug)]
pub(super) struct Verdicts<K> {
    pub failed: BTreeMap<K, ()>,
    /// Consecutive rounds whose result contradicts a verdict.
    pub changing: BTreeMap<K, usize>,
}

impl<K> Default for Verdicts<K> {
    fn default() -> Self {
        Self {
            failed: BTreeMap::new(),
            changing: BTreeMap::new(),
        }
    }
}

impl<K: Ord + Clone> Verdicts<K> {
    /// Forgets the targets that are gone, and returns those that the next round must repeat.
    pub fn begin_round(&mut self, exists: impl Fn(&K) -> bool) -> BTreeSet<K> {
        self.failed.retain(|key, _| exists(key));
        self.changing.retain(|key, _| exists(key));
        let repeated = self.changing.keys().take(ROTATING * ROUNDS_TO_FAIL);
        repeated.cloned().collect()
    }

    pub fn record(&mut self, key: &K, works: bool) {
        let rounds = self.changing.remove(key).unwrap_or(0) + 1;
        match (self.failed.contains_key(key), works) {
            (false, true) | (true, false) => {}
            (false, false) if rounds >= ROUNDS_TO_FAIL => {
                self.failed.insert(key.clone(), ());
            }
            (true, true) if rounds >= ROUNDS_TO_RECOVER => {
                self.failed.remove(key);
            }
            _ => {
                self.changing.insert(key.clone(), rounds);
            }
        }
    }
}

/// Returns up to `count` keys after the cursor, wrapping around, and advances it.
pub(super) fn rotate<K: Ord + Clone, V>(
    all: &BTreeMap<K, V>,
    cursor: &mut Option<K>,
    count: usize,
) -> Vec<K> {
    let after = all.range((cursor.take().map_or(Unbounded, Excluded), Unbounded));
    let next: Vec<K> = after
        .chain(all)
        .take(count.min(all.len()))
        .map(|(key, _)| key.clone())
        .collect();
    *cursor = next.last().cloned();
    next
}
