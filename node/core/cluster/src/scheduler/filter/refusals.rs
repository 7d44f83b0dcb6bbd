//! The nodes that one filter refused: all are counted, a few are named with their reasons.

use shoal_raft_objects::Node;
use std::collections::BTreeSet;

/// The text is stored with each pending task, so its size may depend neither on the cluster nor on the spec.
const NAMED_MAX: usize = 3;
const CHARS_MAX: usize = 160;

#[derive(Default)]
pub(super) struct Refusals {
    pub count: u64,
    /// `(node, reason)`, the first by name: the text does not depend on the order in which nodes were asked.
    named: BTreeSet<(String, String)>,
}

impl Refusals {
    pub fn add(&mut self, node: &Node, reason: impl FnOnce() -> String) {
        self.count += 1;
        let name = node.display_name();
        if self.named.len() < NAMED_MAX || self.named.last().is_some_and(|(last, _)| name < last.as_str()) {
            self.named.insert((name.to_owned(), reason()));
        }
        if self.named.len() > NAMED_MAX {
            self.named.pop_last();
        }
    }

    /// `node: reason` for each node that is named.
    pub fn lines(&self) -> impl Iterator<Item = String> {
        self.named
            .iter()
            .map(|(node, reason)| format!("{node}: {reason}").chars().take(CHARS_MAX).collect())
    }
}
