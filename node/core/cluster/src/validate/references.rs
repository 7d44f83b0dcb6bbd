//! The secrets and configs that a service names exist, and so does the ingress network if it needs that.

use super::{Invalid, invalid};
use crate::secret_versions::Versioned;
use shoal_raft_objects::{Config, Secret, ServiceSpec, TaskSpec};
use shoal_raft_store::State;

pub fn references(state: &State, spec: &TaskSpec) -> Result<(), Invalid> {
    exist::<Secret>(state, spec)?;
    exist::<Config>(state, spec)
}

/// A service that is stored with such ports already can still be changed otherwise. The text is Docker's.
pub fn ingress(state: &State, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<(), Invalid> {
    let needed = spec.endpoint_spec.as_ref().is_some_and(|e| e.has_ingress())
        && old.is_none_or(|old| old.endpoint_spec != spec.endpoint_spec);
    if needed && !state.networks().iter().any(|n| n.spec.ingress && !n.is_deleted()) {
        return invalid("service needs ingress network, but no ingress network is present");
    }
    Ok(())
}

fn exist<T: Versioned>(state: &State, spec: &TaskSpec) -> Result<(), Invalid> {
    let missing = T::references(spec).filter(|(id, _)| T::table(state).get(&T::id_from(id)).is_none());
    let names: Vec<&str> = missing.map(|(_, name)| name).collect();
    match names.as_slice() {
        [] => Ok(()),
        [name] => invalid(format!("{} not found: {name}", T::WORD)),
        _ => invalid(format!("{}s not found: {}", T::WORD, names.join(", "))),
    }
}
