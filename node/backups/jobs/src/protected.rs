//! Stores which data of this node's plain containers has backups. The file has no key, and outlives the node's membership.

use crate::Jobs;
use crate::error::{Result, blocking, failed};
use shoal_node_core_backup::protected::{Protected, updated};
use shoal_node_os::file;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::{Mutex, watch};

const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(Clone)]
pub(crate) struct ProtectedFile {
    /// Locked during a write.
    path: Arc<Mutex<PathBuf>>,
    cached: watch::Sender<Protected>,
}

impl ProtectedFile {
    /// A leader replaces a damaged file.
    pub fn open(data_root: &Path) -> Self {
        let path = data_root.join("backed-up.json");
        let stored = file::read(&path, FILE_BYTES_MAX).ok().flatten();
        let record: Option<Protected> = stored.and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self {
            path: Arc::new(Mutex::new(path)),
            cached: watch::Sender::new(record.unwrap_or_default()),
        }
    }

    pub async fn update(&self, node_id: String, names: Vec<String>) -> Result<()> {
        const ATTEMPT: &str = "record which data has backups";
        let (path, cached) = (self.path.clone().lock_owned().await, self.cached.clone());
        blocking(move || {
            let old = cached.borrow().clone();
            let new = updated(old.clone(), &node_id, names);
            if new != old {
                let bytes = serde_json::to_vec(&new).map_err(failed(ATTEMPT))?;
                file::replace(path.as_path(), &bytes, 0o600).map_err(failed(ATTEMPT))?;
                cached.send_replace(new);
            }
            Ok(())
        })
        .await
    }
}

impl Jobs {
    pub fn protected(&self) -> Protected {
        self.protected.cached.borrow().clone()
    }
}
