//! The folders that a virtual machine shares with the user's computer. Elsewhere, a missing bind source most likely exists
//! on that computer, and an empty folder in its place would hide the mistake.

use crate::error::{Result, invalid};
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, Default)]
pub struct SharedFolders {
    /// Empty if the daemon runs on the user's own host.
    pub folders: Vec<PathBuf>,
    /// The folder that holds Windows' drives.
    pub drives: Option<PathBuf>,
}

impl SharedFolders {
    /// Checks that the missing `source` may be created.
    pub(crate) fn check_new_source(&self, source: &Path, data_root: &Path) -> Result<()> {
        if self.folders.is_empty() && self.drives.is_none() {
            return Ok(());
        }
        let real = |path: &Path| path.canonicalize().ok();
        let parent = source.ancestors().find_map(real).unwrap_or_default();
        let contains = |folder: &Path| real(folder).is_some_and(|folder| parent.starts_with(folder));
        let reason = if self.drives.as_deref().and_then(real).as_ref() == Some(&parent) {
            "its drive is not mounted in this machine".to_owned()
        } else if self.folders.is_empty() || contains(data_root) || self.folders.iter().any(|f| contains(f)) {
            return Ok(());
        } else {
            let folders: Vec<_> = self
                .folders
                .iter()
                .map(|folder| folder.to_string_lossy())
                .collect();
            format!(
                "it is outside the folders that are shared with this machine ({})",
                folders.join(", ")
            )
        };
        Err(invalid(format!(
            "bind source path does not exist: {}: {reason}; use a shared folder or a volume, or create the path in the machine",
            source.display()
        )))
    }
}
