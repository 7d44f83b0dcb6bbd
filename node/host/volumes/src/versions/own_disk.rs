//! Volumes that a mount or a link has put on a disk of their own.
//!
//! No restore, move or promotion renames or removes their directory: that would detach the disk, and the next boot would mount
//! it over other data. Their files come and go like a host folder's, and an empty volume stays when the data has left.

use super::spot::resolve;
use crate::error::{Error, Result, io};
use crate::host_paths::mount_table;
use crate::table::{LOCAL, VolumeTable, error};
use shoal_api_types::backup::KeptCopy;
use shoal_node_core_host::binds;
use shoal_node_drivers_volumes::{Mark, Volumes as Driver};
use std::collections::BTreeMap;
use std::path::Path;

impl VolumeTable {
    pub(crate) fn has_own_disk(&self, name: &str) -> bool {
        self.has_own_disk_in(name, &mount_table().unwrap_or_default())
    }

    /// `mounts` is the mount table.
    pub(crate) fn has_own_disk_in(&self, name: &str, mounts: &str) -> bool {
        let is_plain = |volume: crate::table::Volume| !volume.options.contains_key("size");
        self.stored(name).is_ok_and(is_plain) && !self.is_retired(name) && self.leads_to_disk(name, mounts)
    }

    fn leads_to_disk(&self, name: &str, mounts: &str) -> bool {
        let data = self.directory().join(name).join("_data");
        let (Ok(all), Ok(real)) = (resolve(self.directory()), resolve(&data)) else {
            return false;
        };
        let own = all.join(name);
        let mount = binds::mounted_at(mounts, &real.to_string_lossy());
        !real.starts_with(&own) || mount.is_some_and(|mount| Path::new(&mount.point).starts_with(&own))
    }

    /// Whether arriving data goes to a disk of its own. That becomes a volume if it is none yet. Needs the lock `changing`.
    pub(crate) fn attach_disk(&self, name: &str) -> Result<bool> {
        Driver::check_name(name).map_err(error)?;
        let mounts = mount_table().map_err(io("read", "the mount table"))?;
        if self.get(name).is_err() && self.leads_to_disk(name, &mounts) {
            self.driver().load(name).map_err(|why| {
                Error::conflict(format!(
                    "could not use the disk of volume {name}: {why}; mount it, or remove the link to it"
                ))
            })?;
            self.emit("create", name, LOCAL);
        }
        Ok(self.has_own_disk_in(name, &mounts))
    }

    /// Makes it another volume, as a new directory would.
    pub(crate) fn renew(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        mark: Option<Mark>,
        filled: bool,
    ) -> Result<()> {
        self.driver().renew(name, labels, mark, filled).map_err(error)?;
        self.forget_version(name)?;
        self.accept(name);
        self.locks.changed.send_replace(());
        Ok(())
    }

    /// Keeps the files of a locked volume as this version, and leaves it empty and unlocked.
    pub(crate) fn vacate(&self, copy: KeptCopy) -> Result<()> {
        let name = copy.name.clone();
        if self.has_files(&name)? {
            let spot = self.spot(&name, "")?;
            let spot = spot.ok_or_else(|| Error::conflict(format!("volume {name} has lost its disk")))?;
            self.set_aside(copy, Some(&spot))?;
            // A linked directory has moved as a whole.
            std::fs::create_dir_all(&spot.live).map_err(io("create", spot.live.display()))?;
        }
        self.unlock_empty(&name)
    }

    /// Deletes what a move has copied, and unlocks the volume.
    pub(crate) fn discard_copy(&self, name: &str) -> Result<()> {
        crate::transfer::clear(&self.path(name)).map_err(io("delete the copy of", name))?;
        self.unlock_empty(name)
    }

    fn unlock_empty(&self, name: &str) -> Result<()> {
        shoal_node_os::file::sync_file_system(&self.path(name)).map_err(io("sync volume", name))?;
        self.renew(name, self.get(name)?.labels, None, false)
    }
}
