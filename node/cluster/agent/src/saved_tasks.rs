//! The tasks of this node and their configs, saved on disk, so that a restarted daemon knows them before it hears from a
//! manager. Secrets are never saved.
//!
//! One file for each, replaced as a whole. They may lag behind by a moment: every act of an executor is idempotent, and the
//! complete set of the next session says what is wanted.

use serde::de::DeserializeOwned;
use shoal_node_os::file;
use shoal_raft_objects::{Config, Task, TaskStatus, codec};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug)]
pub(crate) struct SavedTasks {
    pub path: PathBuf,
    configs: PathBuf,
}

impl SavedTasks {
    pub fn new(dir: &Path) -> Self {
        Self {
            path: dir.join("tasks"),
            configs: dir.join("configs"),
        }
    }

    pub fn load(&self) -> Vec<(Task, TaskStatus)> {
        load(&self.path)
    }

    pub fn load_configs(&self) -> Vec<Config> {
        load(&self.configs)
    }

    pub fn save(&self, tasks: &[(Task, TaskStatus)]) -> io::Result<()> {
        let bytes = codec::encode(&tasks).map_err(io::Error::other)?;
        file::replace(&self.path, &bytes, 0o600)
    }

    pub fn save_configs(&self, configs: &[Config]) -> io::Result<()> {
        let bytes = codec::encode(&configs).map_err(io::Error::other)?;
        file::replace(&self.configs, &bytes, 0o600)
    }
}

/// What was written last. A file that cannot be read is as good as none: a complete set will come.
fn load<T: DeserializeOwned>(path: &Path) -> Vec<T> {
    let read = fs::read(path).and_then(|bytes| codec::decode(&bytes).map_err(io::Error::other));
    read.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            tracing::warn!(%error, path = %path.display(), "could not read the saved tasks of this node");
        }
        Vec::new()
    })
}
