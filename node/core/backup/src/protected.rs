//! A node's own record of the plain containers' data that has backups. Targets and sources belong to a swarm, so only this
//! shows that joining or leaving one has ended them.

use crate::records::contents;
use shoal_api_types::backup::{Source, SourceKind, Subject};
use std::collections::BTreeMap;

/// For each volume and host path, the id that the node had while that was backed up. A single host's id is empty.
pub type Protected = BTreeMap<String, String>;

/// What `sources` back up of the node's plain containers.
pub fn names(sources: &[Source], node_id: &str) -> Vec<String> {
    let own = sources.iter().filter(|source| {
        source.active
            && !source.awaits_approval()
            && source.subject.kind == SourceKind::Container
            && source.subject.node_id == node_id
    });
    own.flat_map(|source| contents(&source.subject))
        .cloned()
        .collect()
}

/// What loses its backups under one id was ended by a user, and is forgotten.
pub fn updated(mut record: Protected, node_id: &str, names: Vec<String>) -> Protected {
    record.retain(|_, id| id != node_id);
    record.extend(names.into_iter().map(|name| (name, node_id.to_owned())));
    record
}

/// Whether `data` had backups only under a former id. `swarm init` and the last manager take the `sources` with them.
pub fn has_ended(record: &Protected, node_id: &str, sources: &[Source], data: &Subject) -> bool {
    contents(data).any(|name| {
        let is_saved = |id: &str| names(sources, id).contains(name);
        record
            .get(name)
            .is_some_and(|id| id != node_id && !is_saved(id) && !is_saved(node_id))
    })
}
