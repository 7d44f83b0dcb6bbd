//! The tasks of this node, saved on disk, so that a restarted daemon knows them before it hears from a manager.
//!
//! One file, replaced as a whole. It may lag behind by a moment: every act of an executor is idempotent, and the
//! complete set of the next session says what is wanted.

use shoal_node_os::file;
use shoal_raft_objects::{Task, TaskStatus, codec};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug)]
pub(crate) struct SavedTasks {
    pub path: PathBuf,
}

impl SavedTasks {
    pub fn new(dir: &Path) -> Self {
        Self {
            path: dir.join("tasks"),
        }
    }

    /// What was written last. A file that cannot be read is as good as none: a complete set will come.
    pub fn load(&self) -> Vec<(Task, TaskStatus)> {
        match fs::read(&self.path) {
            Ok(bytes) => codec::decode(&bytes).unwrap_or_else(|error| {
                tracing::warn!(%error, path = %self.path.display(), "could not read the saved tasks of this node");
                Vec::new()
            }),
            Err(error) => {
                if error.kind() != io::ErrorKind::NotFound {
                    tracing::warn!(%error, path = %self.path.display(), "could not read the saved tasks of this node");
                }
                Vec::new()
            }
        }
    }

    pub fn save(&self, tasks: &[(Task, TaskStatus)]) -> io::Result<()> {
        let bytes = codec::encode(&tasks).map_err(io::Error::other)?;
        file::replace(&self.path, &bytes, 0o600)
    }
}
