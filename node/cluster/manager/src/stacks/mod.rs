//! The leader's part of stacks: `submit` checks and stores a revision, and `run` applies those that have not ended.
//!
//! `core/compose` decides, and `node/cluster/stacks` writes through this daemon's API with the role of the revision's author.

mod apply;
mod host;
pub mod record;
pub mod store;
mod submit;

pub use apply::resume;
pub(crate) use apply::run;
pub(crate) use submit::submit;
