//! Replaces volumes with directories that were filled beside them.

use crate::error::{Error, Result, io};
use crate::table::{LOCAL, Volume, VolumeTable, error};
use shoal_api_backend::Class;
use shoal_api_types::labels::PROJECT_FILES;
use shoal_node_core_host::project_files::TOP;
use shoal_node_drivers_volumes::Staged;
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

impl VolumeTable {
    /// An empty directory for a volume's new content. `replace` allows an existing volume that has files. Such a volume keeps
    /// its options and labels. Blocks.
    pub fn stage(&self, name: &str, options: BTreeMap<String, String>, replace: bool) -> Result<Staged> {
        let options = self
            .replaceable(name, replace)?
            .map_or(options, |old| old.options);
        self.driver().stage(name, options).map_err(error)
    }

    /// Syncs the directories, and publishes all or none, also after a crash. Blocks.
    pub fn publish_all(&self, volumes: Vec<(Staged, Labels)>, replace: bool) -> Result<()> {
        let root = self.driver().root();
        shoal_node_os::file::sync_file_system(root).map_err(io("sync", root.display()))?;
        self.publish_synced(volumes, replace)
    }

    pub(super) fn publish_synced(&self, volumes: Vec<(Staged, Labels)>, replace: bool) -> Result<()> {
        let _turn = self.changing.blocking_lock();
        *self.locks.replacing.lock() = volumes
            .iter()
            .map(|(staged, _)| staged.name().to_owned())
            .collect();
        let published = self.publish_locked(volumes, replace);
        self.locks.replacing.lock().clear();
        published
    }

    fn publish_locked(&self, mut volumes: Vec<(Staged, Labels)>, replace: bool) -> Result<()> {
        let mut created = Vec::new();
        for (staged, labels) in &mut volumes {
            let old = self.replaceable(staged.name(), replace)?;
            self.check_not_pending(staged.name())?;
            let Some(old) = old else {
                created.push(staged.name().to_owned());
                continue;
            };
            if old.labels.contains_key(PROJECT_FILES) && staged.path().join(TOP).symlink_metadata().is_err() {
                return Err(Error::invalid(format!(
                    "it holds a project's folder as {TOP:?}, which the archive lacks: pack the folder with \
                     `tar -C FOLDER --transform 's,^\\.,{TOP},S' -cf FILE .`"
                )));
            }
            *labels = old.labels;
        }
        self.driver().publish(volumes, None).map_err(error)?;
        for name in created {
            self.emit("create", &name, LOCAL);
        }
        self.locks.changed.send_replace(());
        Ok(())
    }

    /// Returns the volume that a restore would replace, or refuses.
    pub(super) fn replaceable(&self, name: &str, with_files: bool) -> Result<Option<Volume>> {
        let volume = match self.stored(name) {
            Err(error) if error.class == Class::NotFound => return Ok(None),
            found => found?,
        };
        self.check_complete(name)?;
        self.check_idle(name)?;
        match !with_files && self.has_files(name)? {
            true => Err(Error::conflict(
                "it is not empty: use --force to replace its contents",
            )),
            false => Ok(Some(volume)),
        }
    }
}
