//! `/shoal/backups`: scheduled backups.

mod history;
mod job;
mod layout;
mod list;
mod recover;
mod requests;
pub mod restic;
mod restore;
mod source;
mod target;

pub use history::*;
pub use job::*;
pub use layout::*;
pub use list::*;
pub use recover::*;
pub use requests::*;
pub use restore::*;
pub use source::*;
pub use target::*;
