//! Data directories that belong to no volume, such as standby copies, and their way into and out of the volumes' name space.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use shoal_node_os::file;

use super::staging::save;
use super::{Mark, Record, Volumes, delete_later};
use crate::error::{Error, Result};
use crate::name;

impl Volumes {
    /// The directory of all volumes. Every release ignores names in it that begin with a dot.
    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn check_name(name: &str) -> Result<()> {
        name::check(name)
    }

    /// Creates an empty data directory for a later volume. It must be two levels below the root, where quotas are found at start.
    pub fn create_outside(&self, name: &str, options: BTreeMap<String, String>, data: &Path) -> Result<()> {
        let staged = self.stage(name, options)?;
        file::rename(&staged.path(), data).map_err(|e| Error::storage("create", data, e))
    }

    /// Makes `data` a new volume, durably, by way of the directory `draft`. Repeat the call while either exists.
    pub fn adopt(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        options: BTreeMap<String, String>,
        mark: Option<Mark>,
        data: &Path,
        draft: &Path,
    ) -> Result<()> {
        name::check(name)?;
        let options = crate::options::of_copy(name, options);
        let path = self.root.join(name);
        let failed = |e| Error::storage("create volume", &path, e);
        DirBuilder::new()
            .recursive(true)
            .mode(0o701)
            .create(draft)
            .map_err(failed)?;
        let record = Record {
            mark,
            ..Record::filled(labels, options)
        };
        save(draft, &record)?;
        if !draft.join("_data").try_exists().map_err(failed)? {
            file::rename(data, &draft.join("_data")).map_err(failed)?;
        }
        let mut known = self.known.lock();
        let renamed = file::rename(draft, &path);
        // The sync may be what has failed.
        if !draft.exists() {
            known.insert(name.to_owned(), self.volume(name, record));
        }
        renamed.map_err(failed)
    }

    /// Removes a volume, and keeps its files as the directory `data`. After a crash they may be gone.
    pub fn remove_to(&self, name: &str, data: &Path) -> Result<()> {
        let trash = self.unlist(name)?;
        if let Err(error) = file::rename(&trash.join("_data"), data) {
            tracing::warn!(
                "could not keep the files of volume {name} as {}: {error}",
                data.display()
            );
        }
        delete_later(trash);
        Ok(())
    }

    /// Removes a directory atomically and durably. Its files are deleted in the background.
    pub fn remove_outside(&self, path: &Path) -> Result<()> {
        let trash = self.unique_directory();
        match file::rename(path, &trash) {
            Ok(()) => delete_later(trash),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(Error::storage("remove", path, error)),
        }
        Ok(())
    }
}
