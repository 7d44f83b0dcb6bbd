//! The versions of volumes and host folders that are not live: new copies that a restore fills, and replaced data.
//!
//! ```text
//! volumes/NAME.untilTIME/          a kept volume, which is locked
//! volumes/.kept/HASH.TIME.json     what a kept copy is, and when it expires; a volume needs none
//! volumes/.kept/NAME.untilTIME     a kept part of a volume, or the kept copy of a folder that is a mount point
//! volumes/.restores/ID.json        a restore's journal
//! volumes/.restores/ID-HASH/       a volume's new copy
//! EXEC-ROOT/restores/ID.json       the journal, until a restore has discarded the live data of a full disk
//! PARENT/.shoal-kept/              a folder's kept and new copies, on its own file system
//! MOUNT-POINT/.shoal-kept/         the same for a folder that is a mount point, and for a disk inside a folder
//! ```
//! Everything blocks, apart from reading a kept copy.

mod carry;
mod discard;
mod fill;
mod inner;
mod journal;
mod kept;
mod own_disk;
mod relocate;
mod spot;
mod switch;

pub use fill::{NewCopy, Wanted};
pub use journal::Restoring;
pub(crate) use spot::FIXTURES;
pub use spot::SQLITE_JOURNALS;

use std::time::{SystemTime, UNIX_EPOCH};

pub(crate) fn seconds() -> i64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH);
    elapsed.unwrap_or_default().as_secs() as i64
}

/// A path may be longer than a file's name.
fn hash(name: &str) -> String {
    let hash = shoal_raft_objects::held_volume(name, shoal_raft_objects::VolumeStorage::Local);
    format!("{hash:016x}")
}
