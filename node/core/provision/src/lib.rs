//! The decisions of `shoal swarm up` and `shoal swarm upgrade`: from hosts' [`Facts`] and a release's [`Index`] to a plan.
//!
//! This crate reads no file and runs no program. `cli/provision` gathers the facts over ssh and executes the plans.

mod destination;
mod facts;
mod package;
pub mod up;
pub mod upgrade;

pub use destination::{Destination, SSH_LABEL};
pub use facts::{Address, Build, Facts};
pub use package::{Format, Index, Package};
