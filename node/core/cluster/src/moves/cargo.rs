//! What a move of a data set takes along.

use crate::data::Member;
use crate::task::is_assigned;
use crate::volumes::records;
use shoal_raft_objects::{CopyState, MovedVolume, Node};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// The volumes that a move of `members` copies, and the names of which it moves only the records.
pub(super) fn cargo(
    state: &State,
    members: &[&Member],
    source: &Node,
    target: &Node,
) -> [Vec<MovedVolume>; 2] {
    let (mut copied, mut uncopied) = (BTreeSet::new(), BTreeSet::new());
    for member in members {
        for name in &member.data {
            let volume = MovedVolume {
                source: name.on(source).into_owned(),
                target: name.on(target).into_owned(),
            };
            let record = records::get(state, &volume.source, &source.id);
            let is_reserved = record.is_some_and(|record| record.state == CopyState::Reserved);
            let is_mounted =
                name.mounted && member.is_here && member.wanted.as_deref().is_some_and(is_assigned);
            match name.is_path() || (is_reserved && !is_mounted) {
                true => uncopied.insert(volume),
                false => copied.insert(volume),
            };
        }
    }
    let uncopied = uncopied.difference(&copied).cloned().collect();
    [copied.into_iter().collect(), uncopied]
}
