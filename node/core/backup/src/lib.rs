//! The rules of scheduled backups: what is backed up, where and when, and which snapshots are kept.
//!
//! [`scope`] turns data [`sets`] into [`wanted`] backups, which [`records`] matches with the stored sources. [`timing`] says when one is due, and
//! [`retention`] what to delete after it. [`outcomes`] records it, [`continuity`] keeps other data from superseding it, and [`selection`] finds
//! it for a restore. The time is always an argument. `node/backups/scheduler` does the I/O.

pub mod approval;
pub mod containers;
pub mod continuity;
pub mod coverage;
pub mod dumps;
pub mod history;
pub mod listing;
pub mod machine;
pub mod outcomes;
pub mod protected;
pub mod records;
pub mod restoring;
pub mod retention;
pub mod runs;
pub mod scope;
pub mod selection;
pub mod serials;
pub mod services;
pub mod sets;
pub mod target;
#[cfg(test)]
mod tests;
pub mod timing;
pub mod wanted;

pub use timing::{status, statuses};
