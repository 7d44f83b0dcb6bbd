//! The one refusal that ends a node's membership: the managers, asked for what is true now, do not know it any more,
//! or know another machine by its key.
//!
//! Told apart from every other refusal by metadata, because much hangs on it: a node that hears it stops its tasks.

use tonic::Status;
use tonic::metadata::MetadataValue;

const KEY: &str = "shoal-removed";

/// Only for a manager that has made sure of it with a majority.
pub fn status(node: &str) -> Status {
    // SwarmKit's words.
    marked(format!("Permission denied: node {node} was removed from swarm"))
}

/// For a second machine with the key of `node`, which has just responded from `addr`.
pub fn duplicate(node: &str, addr: &str) -> Status {
    marked(format!(
        "this machine has a copy of the key of node {node}, which is running at {addr}; to use it as another node, run \"docker swarm leave\" here and join again"
    ))
}

fn marked(message: String) -> Status {
    let mut status = Status::permission_denied(message);
    status
        .metadata_mut()
        .insert(KEY, MetadataValue::from_static("true"));
    status
}

pub fn is(status: &Status) -> bool {
    status.metadata().contains_key(KEY)
}
