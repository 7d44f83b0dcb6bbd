//! The writes by which a revision begins, advances and ends. They do no I/O, so the simulation uses them too.

use super::store;
use shoal_api_backend::{Error, Result};
use shoal_api_types::swarm::{RevisionKind, RevisionOutcome, StackChange};
use shoal_node_core_compose::Live;
use shoal_node_core_compose::history::{self, Target};
use shoal_node_stacks::{Checkpoint, Ending};
use shoal_raft_consensus::State;
use shoal_raft_objects::{Concealed, Revision, Time, Write};

/// The revision of a request that is stored already.
pub(super) fn number(state: &State, stack: &str, change: &StackChange) -> Option<u64> {
    let mut own = state.revisions().named(stack);
    own.find(|it| it.stack == stack && it.token.0 == change.token)
        .map(|it| it.number)
}

/// What a rollback applies, or a failed deploy returns to.
pub fn target(stack: &str, revisions: &[Revision], live: &[Live], change: &StackChange) -> Result<Target> {
    match change.deploy {
        Some(_) => Ok(history::fallback(revisions, live)),
        None if live.is_empty() => Err(Error::not_found(format!("nothing found in stack: {stack}"))),
        None => history::rollback(revisions, live, change.to)
            .map_err(|why| Error::invalid(format!("stack {stack} {why}"))),
    }
}

/// Records the work of other clients. It precedes [`begin`], because each can fill most of an entry of the log.
pub fn found(state: &State, stack: &str, change: &StackChange, now: Time) -> Vec<Write> {
    let (revisions, _) = store::settled(state, stack, now);
    let is_found = revisions.last().is_some_and(|it| it.kind == RevisionKind::Found);
    match is_found && number(state, stack, change).is_none() {
        true => store::replace(state, stack, revisions),
        false => Vec::new(),
    }
}

/// `request` is `change` as JSON. Also returns the revision's number.
pub fn begin(
    state: &State,
    stack: &str,
    change: &StackChange,
    request: &str,
    now: Time,
) -> Result<(Vec<Write>, u64)> {
    if let Some(number) = number(state, stack, change) {
        return Ok((Vec::new(), number));
    }
    let (mut revisions, live) = store::settled(state, stack, now);
    let target = target(stack, &revisions, &live, change)?;
    let number = history::next_number(&revisions);
    let inputs = match change.deploy {
        Some(_) => change.inputs.clone(),
        None => history::inputs(&revisions, target.number),
    };
    revisions.push(Revision {
        number,
        kind: match change.deploy {
            Some(_) => RevisionKind::Deploy,
            None => RevisionKind::Rollback,
        },
        author: change.author.user.clone(),
        commit: change.commit.clone(),
        notes: change.notes.clone(),
        inputs,
        restored: target.number,
        services: target.services,
        token: Concealed(change.token.clone()),
        request: Concealed(request.into()),
        ..Revision::default()
    });
    history::expire(&mut revisions);
    Ok((store::replace(state, stack, revisions), number))
}

pub fn advance(revision: &Revision, checkpoint: &Checkpoint) -> Write {
    store::update(Revision {
        checkpoint: Concealed(serde_json::to_string(checkpoint).unwrap_or_default()),
        changed: checkpoint.changed(),
        differences: checkpoint.differences.clone(),
        ..revision.clone()
    })
}

/// For the newest revision.
pub fn finish(state: &State, stack: &str, ending: &Ending) -> Vec<Write> {
    let mut revisions = store::revisions(state, stack);
    if let Some(own) = revisions.last_mut() {
        (own.changed, own.failed) = (ending.changed.clone(), ending.failed.clone());
        own.result = Some(ending.result.clone().map(Concealed).map_err(Concealed));
    }
    let mut live = store::live(state, stack);
    // The outcome has judged these, also one that needed several attempts.
    for now in &mut live {
        now.is_failing &= !ending.awaited.contains(&now.service.spec.name);
    }
    let is_rollback = revisions
        .last()
        .is_some_and(|own| own.kind == RevisionKind::Rollback);
    history::finish(&mut revisions, ending.outcome, &live);
    let mut writes = store::replace(state, stack, revisions);
    if is_rollback || ending.outcome == RevisionOutcome::Returned {
        writes.extend(shoal_node_core_cluster::secret_versions::restore(state, stack));
    }
    writes
}
