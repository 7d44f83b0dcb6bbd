//! The rules of scheduled backups: what is backed up, where and when, and which snapshots are kept.
//!
//! [`scope`] turns data [`sets`] into [`wanted`] backups, which [`records`] matches with the stored sources. [`timing`] says when one is due, and
//! [`retention`] what to delete after it. The time is always an argument. `node/backups/scheduler` does the I/O.

pub mod approval;
pub mod containers;
pub mod coverage;
pub mod dumps;
pub mod history;
pub mod listing;
pub mod machine;
pub mod protected;
pub mod records;
pub mod restoring;
pub mod retention;
pub mod runs;
pub mod scope;
pub mod serials;
pub mod services;
pub mod sets;
pub mod target;
#[cfg(test)]
mod tests;
pub mod timing;
pub mod wanted;

pub use timing::{status, statuses};
