//! Records that a task's container ended with its host or daemon, which its exit code does not show.
//!
//! The record is an empty file, so that it can be written on a full disk and without a daemon.

use crate::state::{Owner, Record};
use std::path::Path;

const FILE: &str = "interrupted";

/// Call it before the exit is recorded.
pub(super) fn mark(record: &Record, dir: &Path) {
    if record.owner() == Owner::Cluster
        && let Err(error) = std::fs::write(dir.join(FILE), "")
    {
        tracing::warn!(id = %record.id, %error, "could not record that a task was interrupted");
    }
}

pub(super) fn is_marked(dir: &Path) -> bool {
    dir.join(FILE).exists()
}

/// Call it before another run.
pub(super) fn clear(dir: &Path) -> std::io::Result<()> {
    match is_marked(dir) {
        true => std::fs::remove_file(dir.join(FILE)),
        false => Ok(()),
    }
}
