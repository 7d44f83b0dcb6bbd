//! A snapshot's manifest, which has what restic does not restore. `api/types` has the rest of the layout.

use serde::{Deserialize, Serialize};
use shoal_api_types::Timestamp;
use shoal_node_os::xattrs::{self, Xattr};
use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

/// No volume's name begins with a dot.
pub(crate) const MANIFEST: &str = ".volumes.json";

/// By volume name or host path.
pub(crate) type Manifest = BTreeMap<String, SavedVolume>;

#[derive(Serialize, Deserialize)]
pub(crate) struct SavedVolume {
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    pub root: Root,
    /// The host path is a single file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub file: bool,
}

/// A volume's top directory.
#[derive(Serialize, Deserialize)]
pub(crate) struct Root {
    uid: u32,
    gid: u32,
    mode: u32,
    modified: Timestamp,
    xattrs: Vec<Xattr>,
}

impl Root {
    pub fn read(path: &Path) -> io::Result<Self> {
        let directory = File::open(path)?;
        let metadata = directory.metadata()?;
        Ok(Self {
            uid: metadata.uid(),
            gid: metadata.gid(),
            mode: metadata.mode() & 0o7777,
            modified: metadata.modified()?.into(),
            xattrs: xattrs::all(&directory)?,
        })
    }

    /// After the contents, which would inherit a default ACL.
    pub fn apply(&self, path: &Path) -> io::Result<()> {
        let directory = File::open(path)?;
        shoal_node_os::userns::check_ids(self.uid, self.gid)?;
        fchown(&directory, Some(self.uid), Some(self.gid))?;
        xattrs::set(&directory, &self.xattrs)?;
        directory.set_permissions(Permissions::from_mode(self.mode))?;
        self.modified
            .system_time()
            .map_or(Ok(()), |time| directory.set_modified(time))
    }
}
