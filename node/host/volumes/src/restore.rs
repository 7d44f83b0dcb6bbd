//! Replaces volumes with directories that were filled beside them.

use crate::error::{Error, Result};
use crate::table::{Volume, VolumeTable, error};
use crate::versions::Wanted;
use shoal_api_backend::Class;
use shoal_api_types::backup::Replace;
use shoal_node_drivers_volumes::Staged;
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

impl VolumeTable {
    /// An empty directory for a volume's new content. `replace` allows an existing volume that has files. Such a volume keeps
    /// its options and labels. Blocks.
    pub fn stage(&self, name: &str, replace: bool) -> Result<Staged> {
        let options = self
            .replaceable(name, replace)?
            .map(|old| old.options)
            .unwrap_or_default();
        // The archive is probably about as large as the volume.
        if !self.retired().is_empty() {
            self.expire_kept(self.driver().usage(name).unwrap_or(0))?;
        }
        self.driver().stage(name, options).map_err(error)
    }

    /// Publishes all or none, also after a crash. What they replace is kept for some days. Blocks.
    pub fn publish_all(&self, volumes: Vec<(Staged, Labels)>, replace: bool) -> Result<()> {
        let restoring = self.restoring(None)?;
        let publish = || {
            for (staged, labels) in volumes {
                self.check_not_pending(staged.name())?;
                let wanted = Wanted {
                    name: staged.name().to_owned(),
                    labels,
                    replace: if replace { Replace::Expire } else { Replace::Refuse },
                    ..Wanted::default()
                };
                restoring.add_staged(wanted, &staged.path())?;
            }
            restoring.lock(Vec::new())?;
            restoring.switch()
        };
        publish().and(restoring.settle()).and(restoring.close())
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
