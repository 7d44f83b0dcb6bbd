//! `/shoal/backups`: scheduled backups.

mod requests;
mod source;
mod target;

pub use requests::*;
pub use source::*;
pub use target::*;
