//! The secrets and configs that a service names exist.

use super::{Invalid, invalid};
use crate::secret_versions::Versioned;
use shoal_raft_objects::{Config, Secret, TaskSpec};
use shoal_raft_store::State;

pub fn references(state: &State, spec: &TaskSpec) -> Result<(), Invalid> {
    exist::<Secret>(state, spec)?;
    exist::<Config>(state, spec)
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
