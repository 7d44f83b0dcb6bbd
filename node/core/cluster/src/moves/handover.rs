//! The volume records that change with a move's phase, in the same proposal.

use crate::volumes::records::{get, hand_over, mark};
use shoal_raft_objects::MovePhase::{self, *};
use shoal_raft_objects::{CopyState, NodeId, ReplicaMove, Write};
use shoal_raft_store::State;

type Location<'a> = (&'a str, &'a NodeId);

/// The writes for `moving` to leave its phase for `next`.
pub(super) fn writes(state: &State, moving: &ReplicaMove, next: MovePhase) -> Vec<Write> {
    let mut writes = Vec::new();
    for volume in &moving.volumes {
        let (source, target) = (
            (&*volume.source, &moving.source),
            (&*volume.target, &moving.target),
        );
        match (moving.phase, next) {
            (_, Starting) => writes.extend(hand_over(state, source, target)),
            (Starting, Resuming) => writes.extend(hand_over(state, target, source)),
            // The original stays, as an outdated copy.
            (_, Done) if super::folders::is_path(volume) => {}
            (_, Done) => writes.extend(mark(state, source.0, source.1, CopyState::Removed)),
            // Past the first phase the volume on the target was this move's. The node's last report may still list it.
            (Discarding, _)
                if moving.epoch > 1
                    && matches!(recorded(state, target), None | Some(CopyState::Reserved)) =>
            {
                writes.extend(mark(state, target.0, target.1, CopyState::Removed))
            }
            _ => {}
        }
    }
    for volume in &moving.uncopied {
        let (source, target) = (
            (&*volume.source, &moving.source),
            (&*volume.target, &moving.target),
        );
        match (moving.phase, next) {
            (_, Starting) => writes.extend(redirect(state, source, target)),
            (Starting, Resuming) => writes.extend(redirect(state, target, source)),
            _ => {}
        }
    }
    writes
}

/// Sends the users of a host path, or of a volume without data, to another node.
fn redirect(state: &State, from: Location<'_>, to: Location<'_>) -> impl Iterator<Item = Write> {
    use CopyState::*;
    let old = match recorded(state, from) {
        Some(Reserved) => Removed,
        _ => Released,
    };
    let new = match recorded(state, to) {
        None | Some(Removed | Reserved) => Reserved,
        Some(External) => External,
        Some(_) => Current,
    };
    mark(state, from.0, from.1, old)
        .into_iter()
        .chain(mark(state, to.0, to.1, new))
}

fn recorded(state: &State, (name, node): Location<'_>) -> Option<CopyState> {
    get(state, name, node).map(|record| record.state)
}
