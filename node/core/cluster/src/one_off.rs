//! The temporary services of `shoal stack run`. Each lasts as long as its client renews a lease.

use crate::stack_locks::StackLocks;
use shoal_api_types::event::STACK;
use shoal_raft_objects::{FeatureLevel, Kind, ServiceSpec, Time, Write};
use shoal_raft_store::State;

/// Its value is the service's own name, so a copy of the spec is an ordinary service.
pub const LABEL: &str = "stack.one-off";
/// Begins the token of a run's lease, which locks nothing.
pub(crate) const TOKEN_PREFIX: &str = "one-off:";

pub fn is_one_off(spec: &ServiceSpec) -> bool {
    spec.mode.is_job() && spec.labels.get(LABEL) == Some(&spec.name)
}

/// The token with which a client keeps this service.
pub fn token(service: &str) -> String {
    format!("{TOKEN_PREFIX}{service}")
}

/// An earlier node would start the command without its client, and an earlier leader would never remove the service.
pub fn check(state: &State, spec: &ServiceSpec) -> Result<(), String> {
    if !is_one_off(spec) {
        return Ok(());
    }
    let mut nodes = state.nodes().iter();
    match nodes.find(|node| node.description.feature_level() < FeatureLevel::V8) {
        Some(node) => Err(format!(
            "`stack run` needs a newer version of Shoal on every node: upgrade or remove {}",
            node.display_name()
        )),
        None => Ok(()),
    }
}

/// Removes the services whose clients are gone. This leader's term began at `since`.
pub fn expire(state: &State, locks: &StackLocks, since: Time, now: Time) -> Vec<Write> {
    let runs = state.services().iter().filter(|run| is_one_off(&run.spec));
    let ended = runs.filter(|run| {
        let stack = run.spec.labels.get(STACK).map_or("", String::as_str);
        locks.is_abandoned(stack, &token(&run.spec.name), since, now)
    });
    let delete = ended.map(|run| Write::Delete {
        kind: Kind::Service,
        id: run.id.to_string(),
        touched: None,
    });
    delete.take(crate::PROPOSAL_WRITES_MAX).collect()
}
