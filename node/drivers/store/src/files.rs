//! Small files of the store, and names for those that are written aside.

use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use shoal_node_core_image::{Error, Result};
use shoal_node_os::file::{self, Draft};

use crate::Store;

impl Store {
    /// Replaces a file durably. Several threads may do so at once.
    pub fn write_file(&self, path: &Path, bytes: &[u8]) -> Result<()> {
        let write = || {
            let mut draft = Draft::unique_in(&self.paths.tmp, path, 0o644)?;
            draft.write_all(bytes)?;
            draft.sync()?;
            draft.commit()
        };
        write().map_err(|e| Error::storage("write", path, e))
    }
}

/// Makes the names in a directory survive a power cut.
pub fn sync_directory(path: &Path) -> Result<()> {
    file::sync_directory(path).map_err(|e| Error::storage("sync directory", path, e))
}

/// A name that nothing else uses.
pub(crate) fn unique(what: &str) -> String {
    format!("{what}-{:016x}", rand::random::<u64>())
}

pub fn encode(value: &impl Serialize, path: &Path) -> Result<Vec<u8>> {
    serde_json::to_vec_pretty(value).map_err(|e| Error::storage("encode", path, io::Error::other(e)))
}
