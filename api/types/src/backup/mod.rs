//! `/shoal/backups`: scheduled backups.

mod job;
mod recover;
mod requests;
pub mod restic;
mod source;
mod target;

pub use job::*;
pub use recover::*;
pub use requests::*;
pub use source::*;
pub use target::*;
