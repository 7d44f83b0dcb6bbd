//! Applies a deploy or a rollback of a stack through the API. `node/core/compose` decides; this crate reads, writes and waits.
//!
//! The leader runs it for each stored revision, with the role of the revision's author. The CLI runs it only against a cluster
//! that stores no revisions. Each write follows from the cluster's state and a [`Checkpoint`], so a new leader can continue.

pub mod api;
mod applier;
pub mod changes;
mod deploy;
mod evidence;
mod first_run;
mod pruning;
mod restore;
mod rollback;
mod watch;
mod writes;

pub use applier::{Applier, Checkpoint, Ending, Host};
pub use rollback::Rollback;
pub use writes::Deploy;
