//! The fields of each response that a user who is not an admin may read. Text in any other field is removed.

mod engine;
mod own;
mod swarm;
mod system;

pub(crate) use {engine::*, own::*, swarm::*, system::*};
